// One attempt of a call with a wait.

import { performance } from "node:perf_hooks";

import { type Fields, parseMs, parseRejection, parseTerms } from "../base/protocol";
import type { Tally } from "../link/tally";
import { RejectedError, type Rejection } from "../outcome/rejected";
import { type Caller, Worker } from "../pool/worker";
import { isJob } from "../wait-option";
import type { WaitQueue } from "../wait/queue";
import type { Grant } from "./grant";

/** What a call with a wait needs from the link. Nothing here counts a rejection. */
export interface Decider {
  /** Whether the agent is lost, or has been silent for the deadline. */
  readonly isAway: boolean;
  /** Whether a connection has ended since the agent's last line. */
  readonly isLost: boolean;
  /** Aborted when the client begins to close. */
  readonly closing: AbortSignal;
  tally(name: string): Tally;
  unconfirmedRejection(tally: Tally): Rejection;
  dueTurn(): Promise<void> | undefined;
  needsConfirmation(tally: Tally): boolean;
  poolRejection(tally: Tally): Rejection;
  continuesRequest(tally: Tally, caller: Caller): boolean;
  sendAcquire(tally: Tally, worker: Worker, caller: Caller, sampled: number, waitMs: number): Promise<Fields>;
  decideLocally(tally: Tally, worker: Worker, answer: Fields): Grant;
}

export interface Allowed {
  readonly grant: Grant;
  readonly isUnguarded?: boolean;
  readonly drillDelayMs?: number;
}

export class Refusal {
  readonly at = performance.now();

  constructor(
    readonly rejection: Rejection,
    /** The line that counts a call which ends with it. */
    readonly countedIn: "used" | "pool" | "waiting" | undefined,
    /** Whether the pool would make an ordinary call wait, instead of rejecting it. */
    private readonly wouldWait = false,
  ) {}

  /** Whether a hang has outlasted the patience, so that only jobs wait. */
  get isHang(): boolean {
    return !this.wouldWait && (this.countedIn === "pool" || this.rejection.code === "pool_full");
  }

  /** Whether even a call without a wait would wait through this. */
  get isPause(): boolean {
    return this.wouldWait || this.rejection.code === "calls_overdue";
  }
}

export type Verdict = Allowed | Refusal;

/** `queued` is 1 for a call that is in its queue. Returns a promise only if it needs the agent. */
export function attempt(link: Decider, queue: WaitQueue, caller: Caller, queued: 0 | 1): Verdict | Promise<Verdict> {
  if (!caller.choice) return attemptAt(queue.tally, link, queue, caller, queued);
  return caller.choice.admit<Verdict>(
    (name) => attemptAt(link.tally(name), link, queue, caller, queued),
    (verdict) => (verdict instanceof Refusal ? verdict.rejection : undefined),
  );
}

function attemptAt(
  tally: Tally,
  link: Decider,
  queue: WaitQueue,
  caller: Caller,
  queued: 0 | 1,
): Verdict | Promise<Verdict> {
  const worker = new Worker(tally.use);
  const admission = worker.tryTake(caller, queued);
  if (admission !== "allow") return new Refusal(link.poolRejection(tally), "pool", admission !== "reject");
  const { decision } = tally;
  if (decision?.allowsAll && !link.needsConfirmation(tally))
    return { grant: worker.send(tally.allow(decision.terms, decision.timesAll || queued > 0)) };
  const hadAgent = !link.isAway;
  return link.sendAcquire(tally, worker, caller, 0, caller.waitMs).then((answer) => {
    // A job that knows nothing about its service outwaits a short silence.
    const isGone = link.isLost || (link.isAway && (!isJob(caller.waitMs) || tally.decision !== undefined));
    // An unanswered call goes unguarded only if the agent is gone, the client is open, and no call is ahead of it.
    const isHeld =
      answer.length === 0 &&
      (!isGone || (hadAgent && link.closing.aborted) || (!queued && queue.refusalAhead(caller) !== undefined));
    const verdict = isHeld
      ? new Refusal(link.unconfirmedRejection(tally), "used")
      : verdictOf(link, tally, worker, answer);
    if (verdict instanceof Refusal) worker.cancel();
    else worker.send(verdict.grant);
    return verdict;
  });
}

export function verdictOf(link: Decider, tally: Tally, worker: Worker, answer: Fields): Verdict {
  if (answer[0] === "granted")
    return { grant: tally.permit(parseTerms(answer), performance.now()), drillDelayMs: parseMs(answer[1]) };
  if (answer[0] === "rejected") {
    const rejection = parseRejection(answer.slice(2));
    if (rejection.code === "pool_wait") return new Refusal({ ...rejection, code: "pool_full" }, "pool", true);
    return new Refusal(rejection, "waiting");
  }
  try {
    return { grant: link.decideLocally(tally, worker, answer), isUnguarded: true };
  } catch (error) {
    if (!(error instanceof RejectedError)) throw error;
    return new Refusal(error, error.code === "unconfirmed" ? "used" : undefined);
  }
}
