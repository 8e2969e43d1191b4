// Decides calls by the copies of the agent's decisions, asks the agent for permits, and sends outcomes in batches.

import { performance } from "node:perf_hooks";

import { pause } from "../base/abort";
import type { Log } from "../base/log";
import {
  ALL_CALLS,
  type Fields,
  micros,
  parseDecision,
  parseMs,
  parseRejection,
  parseRule,
  parseTerms,
  SERVICES_MAX,
  TOO_OLD,
  unguardedTerms,
  wireText,
} from "../base/protocol";
import { clearTimeout, nextTurn, setImmediate, setTimeout } from "../base/timers";
import { PolicyFallback } from "../cache/fallback";
import type { Decider } from "../call/attempt";
import type { Grant } from "../call/grant";
import { acquireHonoured } from "../call/honour";
import type { Agent } from "../call/permit";
import { Balancer, type Endpoints } from "../choose/balancer";
import type { ChoiceChannel } from "../choose/feed";
import { FULL, GUARDED, REJECTING, type Weight } from "../choose/pick";
import { Events, type State } from "../events";
import { type LocalBreakerOptions, LocalBreakers } from "../local";
import { isFailure } from "../outcome/outcome";
import { RejectedError } from "../outcome/rejected";
import { Pool } from "../pool/pool";
import type { Progress } from "../pool/scope";
import { Slot, type SlotHolder } from "../pool/slot";
import { type Caller, Worker } from "../pool/worker";
import type { Cause } from "../repeat/call";
import { acquireSpare } from "../repeat/spare";
import { acquireWithin } from "../wait/wait";
import { type Batch, emptyBatch } from "./batch";
import { Connection, type Listener, NOT_RESPONDING } from "./connection";
import { History } from "./history";
import { Lookups } from "./lookups";
import { Questions } from "./questions";
import { ServedNames } from "./served";
import { type Outbox, type Report, Tally } from "./tally";

const LINES_MAX = 16_384;
const BATCH_MS = 10;
/** Older outcomes no longer describe the service. */
const BACKLOG_MS = 5000;
/** After this many calls without a turn of the event loop, calls wait for one. A failure counts as an eighth of them. */
const UNBROKEN_CALLS_MAX = 4096;
/** For how long listeners follow a closed service after its last use. Following keeps it in the agent. */
const FOLLOW_MS = 3_600_000;
const NOT_GRANTED = "the agent did not grant a permit in time";
const POOL_WAIT_MS = 50;
const UNCONFIRMED_FAILURES_MAX = 10;

export class Link implements Agent, ChoiceChannel, Decider, Endpoints, Listener, Outbox, SlotHolder {
  readonly counters = { unguarded: 0, outcomesLost: 0 };
  readonly events: Events;
  readonly pool: Pool;
  private readonly local: LocalBreakers | undefined;
  private hasHeartbeat = false;
  private connections = 1;
  private readonly connection: Connection;
  private readonly tallies = new Map<string, Tally>();
  private readonly served = new ServedNames();
  private readonly lookups = new Lookups();
  private batch = emptyBatch();
  private batchTimer: NodeJS.Timeout | undefined;
  private isUrgent = false;
  private readonly questions: Questions;
  private readonly closer = new AbortController();
  readonly closing: AbortSignal = this.closer.signal;
  /** Why calls do not wait for the agent. Empty if they do. */
  private problem = "";
  isLost = false;
  private hasWarned = false;
  private hasClosed = false;
  private unbrokenCalls = 0;
  private turn: Promise<void> | undefined;

  constructor(
    socket: string | undefined,
    { serviceName, namespace }: { serviceName: string; namespace: string },
    deadlineMs: number,
    readonly log: Log,
    localBreaker: LocalBreakerOptions | undefined,
    workers: number | undefined,
  ) {
    this.pool = new Pool(workers, localBreaker !== undefined, log);
    this.questions = new Questions(deadlineMs, () => (this.problem = NOT_RESPONDING));
    this.events = new Events(log);
    this.local = localBreaker && new LocalBreakers(localBreaker, this.events);
    this.connection = new Connection(socket, namespace, `caller\t${wireText(serviceName)}\n`, this);
    if (links.size === 0) process.on("exit", sendAll);
    if (links.add(this).size > MANY_CLIENTS && !hasWarnedOfClients) {
      hasWarnedOfClients = true;
      log.warn(
        () => "many breakerd clients are open, and each has a connection; create one for the process, or close them",
      );
    }
  }

  acquire(service: string, sampled: number, caller: Caller): Grant | Promise<Grant> {
    const turn = this.dueTurn();
    if (turn) return turn.then(() => this.route(service, sampled, caller));
    return this.route(service, sampled, caller);
  }

  private route(service: string, sampled: number, caller: Caller): Grant | Promise<Grant> {
    // A call with a wait joins the service's queue, and chooses in each attempt.
    if (!caller.choice || (caller.waitMs > 0 && !caller.isHonoured))
      return this.admit(this.tally(service), sampled, caller);
    return caller.choice.admit((name) => this.admit(this.tally(name), sampled, caller));
  }

  acquireSpare(service: string, caller: Caller): Promise<Grant | undefined> {
    return acquireSpare(this, service, caller);
  }

  isClosed(service: string): boolean {
    const tally = this.tally(service);
    return (tally.decision || !this.problem ? tally.lastState : (this.local?.state(tally) ?? "closed")) === "closed";
  }

  repeated(service: string, cause: Cause, hasSaved: boolean): void {
    if (!this.hasHeartbeat) return;
    this.appendChoice(`repeated\t${service}\t${cause}\t${Number(hasSaved)}\n`);
    this.noteChange(service);
  }

  serves(name: string): void {
    if (this.served.add(name)) this.sendServed();
  }

  private sendServed(): void {
    const lines = this.connection.isWritable && this.served.takeLines();
    if (lines) this.connection.write(lines);
  }

  reportLag(delayMs: number): void {
    if (this.connection.isWritable) this.connection.write(`lag\t${micros(delayMs)}\n`);
  }

  balancer(service: string): Balancer {
    return (this.tally(service).balancer ??= new Balancer(service, this, this));
  }

  get isConnecting(): boolean {
    return !this.hasHeartbeat && !this.problem;
  }

  get choiceSession(): number {
    return this.hasHeartbeat ? this.connections : 0;
  }

  subscribeToWeights(line: string): void {
    this.batch.choices.push(line);
    this.schedule();
  }

  appendChoice(line: string): number {
    if (!this.choiceSession || this.batch.choices.length >= LINES_MAX) return 0;
    this.batch.choices.push(line);
    return this.choiceSession;
  }

  announceTest(service: string, instance: string): void {
    if (this.appendChoice(`testing\t${service}\t${instance}\n`)) this.schedule();
  }

  reportLookup(service: string, name: string, instances: readonly string[]): void {
    if (this.lookups.add(service, name, instances)) this.noteChange(service);
  }

  private dueLookups(): string {
    return this.hasHeartbeat ? this.lookups.takeLines() : "";
  }

  noteChange(service: string): void {
    this.tally(service).changing();
  }

  weightByBreaker(endpoint: string): Weight {
    const decision = this.tallies.get(endpoint)?.decision;
    if (!decision) return this.problem ? FULL : GUARDED;
    return decision.terms.share === 0 ? REJECTING : GUARDED;
  }

  noteEndpointCall(service: string): void {
    const { history, decision } = this.tally(service);
    history.earnRetry();
    if (!decision && this.hasHeartbeat) void this.state(service);
  }

  allowPlain(service: string): Grant | undefined {
    const tally = this.tallies.get(service);
    if (!tally?.decision?.isPlain || !tally.use.isAmple || this.unbrokenCalls >= UNBROKEN_CALLS_MAX) return undefined;
    if (this.needsConfirmation(tally)) return undefined;
    this.unbrokenCalls++;
    const grant = tally.allow(tally.decision.terms, tally.decision.timesAll);
    grant.worker = new Worker(tally.use);
    grant.worker.setHeld(true);
    return grant;
  }

  get isAway(): boolean {
    return this.problem !== "";
  }

  get hasWaiters(): boolean {
    return this.pool.permitWaiters + this.pool.waiting > 0;
  }

  keepSlot(grant: Grant): Slot | undefined {
    return Slot.keep(grant, this);
  }

  hold(service: string, ticket: string): boolean {
    if (!this.hasHeartbeat) return false;
    this.batch.holds += `hold\t${service}\t${ticket}\n`;
    return true;
  }

  release(service: string, ticket: string): void {
    if (!this.hasHeartbeat) return;
    this.batch.questions += `release\t${service}\t${ticket}\n`;
    this.schedule();
  }

  /** Whether the latest failures may have tripped the breaker, which the copy would not show yet. */
  needsConfirmation(tally: Tally): boolean {
    return tally.unconfirmedFailures >= UNCONFIRMED_FAILURES_MAX && !this.problem;
  }

  /** A loop of calls that end without I/O would otherwise never let the agent's decisions in. */
  dueTurn(): Promise<void> | undefined {
    return ++this.unbrokenCalls > UNBROKEN_CALLS_MAX ? (this.turn ??= this.takeTurn()) : undefined;
  }

  private async takeTurn(): Promise<void> {
    this.send();
    // Sockets are polled between two immediates.
    await nextTurn();
    await nextTurn();
    [this.turn, this.unbrokenCalls] = [undefined, 0];
  }

  /** Applies the pool's rule, and then the breaker's decision. */
  private admit(tally: Tally, sampled: number, caller: Caller): Grant | Promise<Grant> {
    if (caller.isHonoured && tally.decision?.state !== "forced_open") {
      if (!this.needsConfirmation(tally)) return acquireHonoured(this, tally, caller);
      // Unlike an `acquire`, this updates the copy without counting a rejection.
      tally.unconfirmedFailures = 0;
      return this.flush().then(() => this.admit(tally, sampled, caller));
    }
    if (caller.waitMs > 0) return acquireWithin(this, tally, caller);
    const worker = new Worker(tally.use);
    const hasRoom = worker.take(caller);
    if (typeof hasRoom === "boolean")
      return hasRoom ? this.grant(tally, sampled, worker, caller) : this.rejectForPool(tally);
    return hasRoom.then((isAllowed) =>
      isAllowed ? this.grant(tally, sampled, worker, caller) : this.rejectForPool(tally),
    );
  }

  private rejectForPool(tally: Tally): never {
    tally.use.rejected++;
    tally.changing();
    throw this.poolRejection(tally);
  }

  poolRejection(tally: Tally): RejectedError {
    const reason = `slow calls hold ${tally.use.fullness}, and the rest are reserved`;
    return performance.now() < tally.drilledUntil
      ? this.localRejection(tally, "drill", `drill in progress: ${reason}`)
      : this.localRejection(tally, "pool_full", reason);
  }

  unconfirmedRejection(tally: Tally): RejectedError {
    return this.localRejection(tally, "unconfirmed", NOT_GRANTED);
  }

  private localRejection(tally: Tally, code: string, reason: string): RejectedError {
    const state = tally.decision?.state ?? (this.problem && this.local ? this.local.state(tally) : "closed");
    return new RejectedError({ service: tally.name, state, code, reason, evidence: "own", retryAfterMs: undefined });
  }

  private grant(tally: Tally, sampled: number, worker: Worker, caller: Caller): Grant | Promise<Grant> {
    try {
      const granted = this.decide(tally, sampled, worker, caller);
      return granted instanceof Promise ? granted.catch(worker.giveBack.bind(worker)) : worker.send(granted);
    } catch (error) {
      return worker.giveBack(error);
    }
  }

  /** Whether only the agent may refuse a call, because its request has begun. */
  continuesRequest(tally: Tally, caller: Caller): boolean {
    return !tally.decision?.allowsAll && this.progress(tally, caller) !== undefined;
  }

  private progress({ name }: Tally, caller: Caller): Progress | undefined {
    return this.problem ? undefined : caller.progress(name);
  }

  private decide(tally: Tally, sampled: number, worker: Worker, caller: Caller): Grant | Promise<Grant> {
    const { decision } = tally;
    if (decision && sampled === 0 && !this.continuesRequest(tally, caller)) {
      sampled = decision.terms.share;
      if (sampled < ALL_CALLS && !tally.selects(sampled) && !(sampled === 0 && decision.claimRetry())) {
        tally.changing().rejected++;
        throw new RejectedError(decision.rejection());
      }
      if (sampled > 0 && decision.permits === "none" && !this.needsConfirmation(tally))
        return tally.allow(decision.terms, decision.timesAll);
    }
    return this.problem ? this.withoutAnswer(tally, worker) : this.askForPermit(tally, sampled, worker, caller);
  }

  private async askForPermit(tally: Tally, sampled: number, worker: Worker, caller: Caller): Promise<Grant> {
    let answer = await this.sendAcquire(tally, worker, caller, sampled);
    while (answer[0] === "rejected" && answer[4] === "pool_wait") {
      if (!caller.hasEnded) await pause(parseMs(answer[6]) || POOL_WAIT_MS, undefined, (end) => (caller.onLeave = end));
      if (caller.hasEnded) throw new Error("the caller has left");
      answer = await this.sendAcquire(tally, worker, caller, sampled);
    }
    const [verb, detail = ""] = answer;
    if (verb === "granted" || verb === "rejected") {
      const began = performance.now();
      if (parseMs(detail) > 0) await tally.waitForDrill(parseMs(detail));
      if (verb === "rejected") throw new RejectedError(parseRejection(answer.slice(2)));
      return worker.send(tally.permit(parseTerms(answer), began));
    }
    return worker.send(this.withoutAnswer(tally, worker, answer));
  }

  sendAcquire(tally: Tally, worker: Worker, caller: Caller, sampled: number, waitMs = 0): Promise<Fields> {
    tally.unconfirmedFailures = 0;
    tally.use.noteCalls();
    this.batch.questions += this.dueReports(tally);
    const progress = this.progress(tally, caller);
    const continued = progress ? `${progress.levels}\t${Math.ceil(progress.agoMs * 1000)}` : "";
    const line = `acquire\t${tally.name}\t${progress ? 0 : sampled}\t${micros(waitMs)}\t\t${worker.slot?.ticket ?? ""}\t${continued}`;
    return this.ask(`${line.trimEnd()}\n`, tally);
  }

  private withoutAnswer(tally: Tally, worker: Worker, answer: Fields = []): Grant {
    try {
      return this.decideLocally(tally, worker, answer);
    } catch (error) {
      if (error instanceof RejectedError && error.code === "unconfirmed") tally.changing().rejected++;
      throw error;
    }
  }

  /** Rejects a call that needs a permit while the copy of the decision is valid. Others have only local limits. */
  decideLocally(tally: Tally, worker: Worker, [verb, detail = ""]: Fields): Grant {
    if (verb === "error")
      this.log.warn(() => `breakerd does not guard ${JSON.stringify(tally.name)}: ${detail}`, "service");
    const { decision } = tally;
    if (decision && (decision.permits === "required" || decision.terms.share === 0)) {
      throw new RejectedError({
        ...decision.rejection(),
        code: "unconfirmed",
        reason: NOT_GRANTED,
      });
    }
    if (decision?.permits === "none") return tally.allow(decision.terms, decision.timesAll);
    if (this.problem && !this.hasWarned) {
      this.hasWarned = true;
      const effect = this.local ? "local breakers decide calls" : "calls are allowed unguarded";
      this.log.warn(() => `the breakerd agent is unavailable, so ${effect}: ${this.problem}`);
    }
    const { maxConcurrent: most, held, undecided, idleSlots } = tally.use;
    if (most > 0 && !worker.isInOwnSlot && held - undecided + idleSlots >= most)
      throw this.localRejection(
        tally,
        "max_concurrent",
        `${most} call${most === 1 ? "" : "s"} in flight (max_concurrent)`,
      );
    const grant = this.problem && !decision ? this.local?.admit(tally) : undefined;
    this.counters.unguarded++;
    return grant ?? tally.allow(unguardedTerms(tally.timeoutMs), false);
  }

  /** Sends a line and waits for its answer, which is empty if there is none. */
  private ask(line: string, tally?: Tally): Promise<Fields> {
    if (this.problem || this.questions.isFull) return Promise.resolve([]);
    this.batch.questions += line;
    this.schedule();
    return this.questions.add(line, tally);
  }

  receive(line: Fields): void {
    const [verb = "", service = ""] = line;
    const tally = this.tallies.get(service);
    if (verb === "decision" && tally) {
      tally.decision = parseDecision(line);
      tally.timeoutMs = tally.decision.terms.timeoutMs;
      tally.mayRetry = tally.decision.terms.mayRetry;
      tally.lastState = tally.decision.state;
      tally.wasOpen = tally.lastState === "open" || tally.lastState === "half_open";
      this.events.observe(service, tally.lastState);
    } else if (verb === "fallback" && tally) {
      this.policy(tally).update(parseRule(line));
    } else if (verb === "limits" && tally) {
      [tally.use.mode, tally.use.maxConcurrent] = [line[2], Number(line[3] ?? 0)];
      tally.use.service.reserve.adopt([Number(line[4] ?? 0), Number(line[5] ?? 0), Number(line[6] ?? 0)]);
      this.pool.wake();
    } else if (verb === "weight" || verb === "out" || verb === "test" || verb === "weights") {
      tally?.balancer?.receive(line);
    } else if (verb === "forget" && tally) {
      tally.decision = undefined;
    } else if (verb === "heartbeat") {
      for (const each of this.tallies.values()) each.confirmInFlight();
      this.hasHeartbeat = true;
      if (this.events.hasListeners) this.resubscribe();
      const reports =
        this.connection.isWritable &&
        [...this.tallies.values()].map(this.dueReports.bind(this)).join("") + this.dueLookups();
      if (reports) this.connection.write(reports);
      this.sendServed();
    } else if (["granted", "rejected", "error", "synced"].includes(verb)) {
      this.questions.answer(line);
    }
    [this.problem, this.isLost, this.questions.silentTurns] = ["", false, 0];
    this.local?.discard();
    if (this.hasWarned) this.log.warn(() => "the breakerd agent is available again");
    this.hasWarned = false;
  }

  private dueReports({ name, use, shortWaits, jobs }: Tally): string {
    if (!this.hasHeartbeat) return "";
    return use.takeReport(name) + (shortWaits?.takeReport() ?? "") + (jobs?.takeReport() ?? "");
  }

  /** Renews the subscriptions that have ended with an idle minute or a connection. */
  private resubscribe(): void {
    const since = performance.now() - FOLLOW_MS;
    // An agent that does not read must not make the batch grow.
    if (this.batch.questions) return;
    for (const { name, decision, usedAt } of this.tallies.values())
      if (!decision && (usedAt > since || this.events.isAwaited(name))) this.batch.questions += `watch\t${name}\n`;
    if (this.batch.questions) this.schedule();
  }

  async state(service: string): Promise<State> {
    const tally = this.tally(service);
    tally.usedAt = performance.now();
    if (tally.decision) return tally.decision.state;
    if ((await this.ask(`watch\t${service}\nsync\n`)).length > 0) return tally.lastState;
    return this.problem && this.local ? this.local.state(tally) : "unknown";
  }

  history(service: string): History {
    return this.tally(service).history;
  }

  takeRetry(service: string, isQuickFailure: boolean): boolean {
    const tally = this.tally(service);
    const { decision, mayRetry, history } = tally;
    const isAllowed = decision || !this.problem ? mayRetry : (this.local?.state(tally) ?? "closed") === "closed";
    if (isAllowed && history.spendRetry()) return true;
    return isQuickFailure && decision?.state === "closed" && !this.problem && history.retries.earned.spend(mayRetry);
  }

  restart(): void {
    [this.batch.holds, this.batch.questions] = ["", this.questions.restart()];
    [this.hasHeartbeat, this.batch.choices] = [false, []];
    this.connections++;
    this.served.restart();
    this.lookups.restart();
    for (const tally of this.tallies.values()) {
      tally.decision = undefined;
      tally.lastState = "unknown";
      for (const each of [tally.use, tally.shortWaits, tally.jobs]) if (each) each.reportedAt = -Infinity;
    }
  }

  lose(problem: string): void {
    // A warning about the agent's absence has not named this cause.
    if (problem === TOO_OLD && this.problem !== TOO_OLD) this.hasWarned = false;
    [this.problem, this.isLost] = [problem, true];
    this.questions.giveUp();
    for (const tally of this.tallies.values()) {
      if (this.local && !this.hasClosed && this.events.isAwaited(tally.name))
        this.events.observe(tally.name, this.local.state(tally));
    }
    this.restart();
    if (performance.now() - this.batch.began > BACKLOG_MS) {
      for (const { calls } of this.takeBatch().reports) this.counters.outcomesLost += calls;
    }
    this.batch.isBacklog = true;
  }

  tally(name: string): Tally {
    let tally = this.tallies.get(name);
    if (!tally) {
      if (this.tallies.size >= SERVICES_MAX) {
        const [oldest = ""] = this.tallies.keys();
        this.tallies.delete(oldest);
        this.pool.removeName(oldest);
      }
      this.tallies.set(name, (tally = new Tally(name, this, new History(), this.pool.addName(name))));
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
    const { counts, reports, lastSuccesses, isBacklog, holds, choices, questions } = this.takeBatch();
    let lines = holds + counts + this.dueLookups() + choices.join("");
    for (const [index, { service, outcome, line, isPermit }] of reports.entries()) {
      // Failures from the agent's absence would trip a service that has recovered since.
      const isOutdated = isBacklog && !isPermit && index < (lastSuccesses.get(service) ?? 0);
      if (isOutdated && (isFailure(outcome) || outcome.result === "abandoned")) this.counters.outcomesLost++;
      else lines += line;
    }
    if (lines || questions) this.connection.write(lines + questions);
  }

  private takeBatch(): Batch & { counts: string } {
    const counts = this.batch.tallies.map((tally) => tally.drain() + this.dueReports(tally)).join("");
    const { batch } = this;
    this.batch = emptyBatch();
    return { ...batch, counts };
  }

  fellBack(service: string, by: "policy" | "function", answered: boolean): void {
    const counts = this.tally(service).changing();
    counts.fallbacks++;
    counts.answered += Number(answered);
    if (by === "function") return;
    counts.policyFallbacks++;
    counts.policyAnswered += Number(answered);
  }

  usePolicy(service: string, fallback: unknown): PolicyFallback {
    const tally = this.tally(service);
    const policy = this.policy(tally);
    if (policy.isFollowed(fallback)) tally.changing().usesPolicy = true;
    return policy;
  }

  private policy(tally: Tally): PolicyFallback {
    return (tally.policy ??= new PolicyFallback(tally.name, this.log));
  }

  async flush(): Promise<boolean> {
    return (await this.ask("sync\n")).length > 0;
  }

  async close(): Promise<void> {
    // The agent must still decide the calls that wait for a turn of the event loop.
    if (this.turn) await this.turn;
    const hasWaiters = this.pool.permitWaiters > 0;
    this.closer.abort();
    // The attempts in progress end first, so that the agent learns of all rejections.
    if (hasWaiters && (await this.flush())) await nextTurn();
    await this.flush();
    this.hasClosed = true;
    this.local?.discard();
    this.connection.close();
    if (links.delete(this) && links.size === 0) process.off("exit", sendAll);
  }
}

/** Well below the usual limit of 1,024 open files. */
const MANY_CLIENTS = 100;
const links = new Set<Link>();
let hasWarnedOfClients = false;

/** A write to a Unix socket with room is synchronous, so this works while the process exits. */
function sendAll(): void {
  for (const link of links) link.send();
}
