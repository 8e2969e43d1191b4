// A predicate for a retry library.

import { outcomeOfError } from "./errors";
import { isUnserved, type Outcome } from "./outcome";
import type { Agent } from "./permit";
import { isObject, property } from "./shape";
import { sleep } from "./timers";

/** A longer timer would fire at once. */
const TIMER_MAX_MS = 2 ** 31 - 2;

export interface RetryOptions {
  /** A longer `Retry-After` ends the retries. The default is 10000. */
  readonly maxWaitMs?: number;
  /** The time, as of `Date.now()`, beyond which the predicate neither waits nor allows a retry. */
  readonly deadline?: number;
  /** Ends the wait, and the retries. */
  readonly signal?: AbortSignal | undefined;
}

const outcomes = new WeakMap<object, Outcome>();

/** Remembers what a guard has made of an error, with its `classify` and `signal`. */
export function rememberOutcome(error: unknown, outcome: Outcome): void {
  if (isObject(error)) outcomes.set(error, outcome);
}

export function retryPredicate(
  agent: Agent,
  service: string,
  { maxWaitMs = 10_000, deadline = Infinity, signal }: RetryOptions,
): (attempt: unknown) => Promise<boolean> {
  return async (attempt) => {
    // p-retry passes the error itself before version 7.
    const error = attempt instanceof Error ? attempt : (property(attempt, "error") ?? attempt);
    const outcome = (isObject(error) ? outcomes.get(error) : undefined) ?? outcomeOfError(error);
    const waitMs = Math.ceil(outcome.retryAfterMs ?? 0);
    const isInTime = waitMs <= Math.min(maxWaitMs, deadline - Date.now(), TIMER_MAX_MS) && !signal?.aborted;
    if (!isUnserved(outcome) || !isInTime || !agent.takeRetry(service)) return false;
    // A timer can fire a millisecond early.
    return waitMs <= 0 || sleep(waitMs + 1, true, { signal }).catch(() => false);
  };
}
