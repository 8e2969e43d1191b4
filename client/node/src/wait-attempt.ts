// One attempt of a call with a wait.

import { performance } from "node:perf_hooks";

import type { Grant } from "./grant";
import { type Fields, parseMs, parseRejection, parseTerms } from "./protocol";
import { RejectedError, type Rejection } from "./rejected";
import type { Tally } from "./tally";
import { type Caller, Worker } from "./worker";

/** What a call with a wait needs from the link. Nothing here counts a rejection. */
export interface Decider {
  /** False for an older agent, which counts each refused attempt. */
  readonly knowsWaits: boolean;
  dueTurn(): Promise<void> | undefined;
  needsConfirmation(tally: Tally): boolean;
  poolRejection(tally: Tally): Rejection;
  sendAcquire(tally: Tally, sampled: number, waitMs: number): Promise<Fields>;
  decideLocally(tally: Tally, answer: Fields): Grant;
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
  ) {}
}

export type Verdict = Allowed | Refusal;

/** `queued` is 1 for a call that is in its queue. Returns a promise only if it needs the agent. */
export function attempt(link: Decider, tally: Tally, caller: Caller, queued: 0 | 1): Verdict | Promise<Verdict> {
  const worker = new Worker(tally.use);
  if (!worker.tryTake(caller, queued)) return new Refusal(link.poolRejection(tally), "pool");
  const { decision } = tally;
  if (decision?.allowsAll && !link.needsConfirmation(tally))
    return { grant: worker.send(tally.allow(decision.terms, decision.timesAll || queued > 0)) };
  return link.sendAcquire(tally, 0, caller.waitMs).then((answer) => {
    const verdict = verdictOf(link, tally, answer);
    if (verdict instanceof Refusal) worker.cancel();
    else worker.send(verdict.grant);
    return verdict;
  });
}

export function verdictOf(link: Decider, tally: Tally, answer: Fields): Verdict {
  if (answer[0] === "granted")
    return { grant: tally.permit(parseTerms(answer), performance.now()), drillDelayMs: parseMs(answer[1]) };
  if (answer[0] === "rejected") {
    const rejection = parseRejection(answer.slice(2));
    if (rejection.code === "pool_wait") return new Refusal({ ...rejection, code: "pool_full" }, "pool");
    return new Refusal(rejection, link.knowsWaits ? "waiting" : undefined);
  }
  try {
    return { grant: link.decideLocally(tally, answer), isUnguarded: true };
  } catch (error) {
    if (!(error instanceof RejectedError)) throw error;
    return new Refusal(error, error.code === "unconfirmed" ? "used" : undefined);
  }
}
