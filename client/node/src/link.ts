// Decides calls by the copies of the agent's decisions, asks the agent for permits, and sends outcomes in batches.

import { performance } from "node:perf_hooks";

import { Connection, type Listener, NOT_RESPONDING } from "./connection";
import type { Log } from "./log";
import { CANCELLED, isFailure } from "./outcome";
import { type Agent, Grant } from "./permit";
import {
  ALL_CALLS,
  type Fields,
  parseDecision,
  parseMs,
  parseRejection,
  parseTerms,
  unguardedTerms,
  wireText,
} from "./protocol";
import { RejectedError } from "./rejected";
import { type Outbox, type Report, Tally } from "./tally";
import { clearInterval, clearTimeout, nextTurn, setImmediate, setInterval, setTimeout, sleep } from "./timers";

const SERVICES_MAX = 16_384;
const LINES_MAX = 16_384;
const QUESTIONS_MAX = 65_536;
const BATCH_MS = 10;
/** Older outcomes no longer describe the service. */
const BACKLOG_MS = 5000;
/** The deadline is measured in turns of a timer, so that a blocked event loop does not count as the agent's silence. */
const SILENT_TURNS = 10;
/** After this many calls without a turn of the event loop, calls wait for one. A failure counts as an eighth of them. */
const UNBROKEN_CALLS_MAX = 4096;

interface Question {
  readonly tally: Tally | undefined;
  /** Undefined once the caller has stopped waiting. */
  resolve: ((answer: Fields) => void) | undefined;
}

export class Link implements Agent, Listener, Outbox {
  readonly counters = { unguarded: 0, outcomesLost: 0 };
  private readonly connection: Connection;
  private readonly tallies = new Map<string, Tally>();
  private batch = emptyBatch();
  private batchTimer: NodeJS.Timeout | undefined;
  private isUrgent = false;
  /** Unanswered, in order. The first `answered` of them are done. */
  private questions: Question[] = [];
  private answered = 0;
  private deadlineTimer: NodeJS.Timeout | undefined;
  private silentTurns = 0;
  /** Why calls do not wait for the agent. Empty if they do. */
  private problem = "";
  private hasWarned = false;
  private unbrokenCalls = 0;
  private turn: Promise<void> | undefined;

  constructor(
    socket: string | undefined,
    { serviceName, namespace }: { serviceName: string; namespace: string },
    private readonly deadlineMs: number,
    readonly log: Log,
  ) {
    this.connection = new Connection(socket, namespace, `caller\t${wireText(serviceName)}\n`, this);
    if (links.size === 0) process.on("exit", sendAll);
    links.add(this);
  }

  acquire(service: string, sampled: number): Grant | Promise<Grant> {
    // A loop of calls that end without I/O would otherwise never let the agent's decisions in.
    if (++this.unbrokenCalls > UNBROKEN_CALLS_MAX) {
      this.turn ??= this.takeTurn();
      return this.turn.then(() => this.decide(this.tally(service), sampled));
    }
    return this.decide(this.tally(service), sampled);
  }

  private async takeTurn(): Promise<void> {
    this.send();
    // Sockets are polled between two immediates.
    await nextTurn();
    await nextTurn();
    [this.turn, this.unbrokenCalls] = [undefined, 0];
  }

  private decide(tally: Tally, sampled: number): Grant | Promise<Grant> {
    const { decision } = tally;
    if (decision && sampled === 0) {
      sampled = decision.terms.share;
      if (sampled < ALL_CALLS && !tally.selects(sampled)) {
        tally.changing().rejected++;
        throw new RejectedError(decision.rejection());
      }
      if (sampled > 0 && decision.permits === "none") return tally.allow(decision.terms, decision.timesAll);
    }
    return this.problem ? this.withoutAnswer(tally) : this.askForPermit(tally, sampled);
  }

  private async askForPermit(tally: Tally, sampled: number): Promise<Grant> {
    const answer = await this.ask(`acquire\t${tally.name}\t${sampled}\n`, tally);
    const [verb, detail = ""] = answer;
    if (verb === "granted" || verb === "rejected") {
      const began = performance.now();
      if (parseMs(detail) > 0) await sleep(parseMs(detail));
      if (verb === "rejected") throw new RejectedError(parseRejection(answer.slice(2)));
      return new Grant(tally, parseTerms(answer), began);
    }
    if (verb === "error")
      this.log.warn(() => `breakerd does not guard ${JSON.stringify(tally.name)}: ${detail}`, "service");
    return this.withoutAnswer(tally);
  }

  /** Rejects a call that needs a permit while the copy of the decision is valid. Any other call is allowed. */
  private withoutAnswer(tally: Tally): Grant {
    const { decision } = tally;
    if (decision && (decision.permits === "required" || decision.terms.share === 0)) {
      tally.changing().rejected++;
      throw new RejectedError({
        ...decision.rejection(),
        code: "unconfirmed",
        reason: "the agent did not grant a permit in time",
      });
    }
    if (this.problem && !this.hasWarned) {
      this.hasWarned = true;
      this.log.warn(() => `the breakerd agent is unavailable, so calls are allowed unguarded: ${this.problem}`);
    }
    this.counters.unguarded++;
    return tally.allow(unguardedTerms(tally.timeoutMs), false);
  }

  /** Sends a line and waits for its answer, which is empty if there is none. */
  private ask(line: string, tally?: Tally): Promise<Fields> {
    if (this.problem || this.questions.length - this.answered >= QUESTIONS_MAX) return Promise.resolve([]);
    if (!this.deadlineTimer) this.silentTurns = 0;
    // This timer keeps the process alive, because a call is waiting.
    this.deadlineTimer ??= setInterval(() => {
      if (++this.silentTurns >= SILENT_TURNS) this.giveUp(NOT_RESPONDING);
    }, this.deadlineMs / SILENT_TURNS);
    this.batch.questions += line;
    this.schedule();
    return new Promise((resolve) => this.questions.push({ tally, resolve }));
  }

  private giveUp(problem: string): void {
    this.problem = problem;
    for (const question of this.questions) {
      question.resolve?.([]);
      question.resolve = undefined;
    }
    clearInterval(this.deadlineTimer);
    this.deadlineTimer = undefined;
  }

  receive(line: Fields): void {
    const [verb = "", service = ""] = line;
    const tally = this.tallies.get(service);
    if (verb === "decision" && tally) {
      tally.decision = parseDecision(line);
      tally.timeoutMs = tally.decision.terms.timeoutMs;
    } else if (verb === "forget" && tally) {
      tally.decision = undefined;
    } else if (verb === "heartbeat") {
      for (const each of this.tallies.values()) each.confirmInFlight();
    } else if (["granted", "rejected", "error", "synced"].includes(verb)) {
      const question = this.questions[this.answered++];
      if (question?.resolve) question.resolve(line);
      else if (verb === "granted") question?.tally?.report(parseTerms(line), CANCELLED, 0);
      if (2 * this.answered >= this.questions.length)
        [this.questions, this.answered] = [this.questions.slice(this.answered), 0];
      if (this.questions.length === 0) this.giveUp("");
    }
    [this.problem, this.silentTurns] = ["", 0];
    if (this.hasWarned) this.log.warn(() => "the breakerd agent is available again");
    this.hasWarned = false;
  }

  lose(problem: string): void {
    this.giveUp(problem);
    [this.questions, this.answered, this.batch.questions] = [[], 0, ""];
    for (const tally of this.tallies.values()) tally.decision = undefined;
    if (performance.now() - this.batch.began > BACKLOG_MS) {
      for (const { calls } of this.takeBatch().reports) this.counters.outcomesLost += calls;
    }
    this.batch.isBacklog = true;
  }

  private tally(name: string): Tally {
    let tally = this.tallies.get(name);
    if (!tally) {
      if (this.tallies.size >= SERVICES_MAX) this.tallies.delete(this.tallies.keys().next().value ?? "");
      this.tallies.set(name, (tally = new Tally(name, this)));
    }
    return tally;
  }

  enlist(tally: Tally): void {
    if (this.batch.tallies.push(tally) === 1) this.batch.began = performance.now();
    this.batchTimer ??= setTimeout(this.sendInTurn.bind(this), BATCH_MS).unref();
  }

  append(report: Report): void {
    const { reports, lastSuccesses } = this.batch;
    if (report.outcome.result === "success") lastSuccesses.set(report.service, reports.length);
    // A permit always has room, because the agent limits permits.
    if (reports.length < LINES_MAX || report.isPermit) reports.push(report);
    else this.counters.outcomesLost += report.calls;
  }

  sendSoon(): void {
    this.unbrokenCalls += UNBROKEN_CALLS_MAX / 8;
    this.schedule();
  }

  private schedule(): void {
    if (!this.isUrgent) setImmediate(this.sendInTurn.bind(this));
    this.isUrgent = true;
  }

  private sendInTurn(): void {
    clearTimeout(this.batchTimer);
    [this.batchTimer, this.isUrgent, this.unbrokenCalls] = [undefined, false, 0];
    this.send();
  }

  writable(): void {
    if (!this.batchTimer || this.batch.questions) this.send();
  }

  /** Writes the batch. Outcomes come before questions, which may depend on them. */
  send(): void {
    if (!this.connection.isWritable) return;
    const { counts, reports, lastSuccesses, isBacklog, questions } = this.takeBatch();
    let lines = counts;
    for (const [index, { service, outcome, line, isPermit }] of reports.entries()) {
      // Failures from the agent's absence would trip a service that has recovered since.
      const isOutdated = isBacklog && !isPermit && index < (lastSuccesses.get(service) ?? 0);
      if (isOutdated && (isFailure(outcome) || outcome.result === "abandoned")) this.counters.outcomesLost++;
      else lines += line;
    }
    if (lines || questions) this.connection.write(lines + questions);
  }

  private takeBatch(): Batch & { counts: string } {
    const counts = this.batch.tallies.map((tally) => tally.drain()).join("");
    const { batch } = this;
    this.batch = emptyBatch();
    return { ...batch, counts };
  }

  fellBack(service: string, answered: boolean): void {
    const counts = this.tally(service).changing();
    counts.fallbacks++;
    counts.answered += Number(answered);
  }

  async flush(): Promise<boolean> {
    return (await this.ask("sync\n")).length > 0;
  }

  async close(): Promise<void> {
    await this.flush();
    this.connection.close();
    if (links.delete(this) && links.size === 0) process.off("exit", sendAll);
  }
}

interface Batch {
  readonly tallies: Tally[];
  readonly reports: Report[];
  /** For each service, how many reports precede its latest success. */
  readonly lastSuccesses: Map<string, number>;
  /** Whether it was collected without an agent. */
  isBacklog: boolean;
  questions: string;
  began: number;
}

function emptyBatch(): Batch {
  return { tallies: [], reports: [], lastSuccesses: new Map(), isBacklog: false, questions: "", began: Infinity };
}

const links = new Set<Link>();

/** A write to a Unix socket with room is synchronous, so this works while the process exits. */
function sendAll(): void {
  for (const link of links) link.send();
}
