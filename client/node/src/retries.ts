// A predicate for a retry library.

import { pause } from "./base/abort";
import { isObject, property } from "./base/shape";
import { TIMER_MAX_MS } from "./base/timers";
import { type Agent, enclosingPermit } from "./call/permit";
import { outcomeOfError } from "./outcome/errors";
import { isUnserved, type Outcome } from "./outcome/outcome";
import { isPlainFailure, Retry } from "./repeat/retry-loops";

export interface RetryOptions {
  /** The longest `Retry-After` to wait for. A longer one ends the retries. The default is 10000. */
  readonly maxWaitMs?: number;
  /** A timestamp like those of `Date.now()`. The predicate neither waits beyond it, nor allows a retry after it. */
  readonly deadline?: number;
  /** When it is aborted, the wait for a `Retry-After` ends, and no further retry is allowed. */
  readonly signal?: AbortSignal | undefined;
}

const outcomes = new WeakMap<object, Outcome>();

/** Remembers what a guard has made of an error, with its `classify` and `signal`. */
export function rememberOutcome(error: unknown, outcome: Outcome): void {
  if (isObject(error)) outcomes.set(error, outcome);
}

const resultsOfJobs = new WeakSet<object>();

/** Remembers that a response or an error is that of a job, because the predicate's service may have no wait. */
export function rememberJob(result: unknown): void {
  if (isObject(result)) resultsOfJobs.add(result);
}

function isOfJob(error: unknown): boolean {
  return [error, property(error, "response"), property(error, "cause")].some(
    (each) => isObject(each) && resultsOfJobs.has(each),
  );
}

export function retryPredicate(
  agent: Agent,
  service: string,
  isJob: boolean,
  { maxWaitMs = 10_000, deadline = Infinity, signal }: RetryOptions,
): (attempt: unknown) => Promise<boolean> {
  agent.history(service).retries.beginLoop();
  return async (attempt) => {
    if (enclosingPermit()?.hasHonoured(agent, service)) return false;
    // p-retry passes the error itself before version 7.
    const error = attempt instanceof Error ? attempt : (property(attempt, "error") ?? attempt);
    const outcome = (isObject(error) ? outcomes.get(error) : undefined) ?? outcomeOfError(error);
    const waitMs = Math.ceil(outcome.retryAfterMs ?? 0);
    const isInTime = waitMs <= Math.min(maxWaitMs, deadline - Date.now(), TIMER_MAX_MS) && !signal?.aborted;
    const { retries } = agent.history(service);
    const number = property(attempt, "attemptNumber");
    const mark = retries.takeQuickFailure(typeof number === "number" ? number : 1);
    const isQuickFailure = mark !== undefined && isPlainFailure(outcome);
    if (!isUnserved(outcome) || !isInTime) return false;
    if (!isJob && !isOfJob(error) && !agent.takeRetry(service, isQuickFailure)) return false;
    if (isQuickFailure) mark.retry = new Retry(retries);
    // A timer can fire a millisecond early.
    if (waitMs > 0) await pause(waitMs + 1, signal);
    return !signal?.aborted;
  };
}
