// Ends a call at the policy's timeout, or when its caller's signal is aborted.

import { setMaxListeners } from "node:events";
import { clearTimeout, setTimeout } from "node:timers";

import { ABANDONED, CANCELLED, outcomeOfError } from "./outcome";
import type { Permit } from "./permit";

/** Waits for a permit. An aborted signal ends the wait, and the call does not count. */
export async function waitForPermit(
  permit: Permit,
  acquiring: Promise<void>,
  signal: AbortSignal | undefined,
): Promise<void> {
  try {
    await (signal ? untilAborted(acquiring, signal) : acquiring);
  } catch (error) {
    permit.report(CANCELLED);
    throw error;
  }
}

/** Settles like the promise, or rejects with the signal's reason. */
export function untilAborted<T>(promise: T | PromiseLike<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      reject(signal.reason as Error);
    };
    if (signal.aborted) abort();
    allowListeners(signal);
    signal.addEventListener("abort", abort);
    void Promise.resolve(promise)
      .then(resolve, reject)
      .finally(() => {
        signal.removeEventListener("abort", abort);
      });
  });
}

/** Any number of calls may share a signal, which Node would take for a leak. */
function allowListeners(signal: AbortSignal): void {
  setMaxListeners(0, signal);
}

/** Reports a call as soon as it is cut short. */
export class Limit {
  /** The signal for the call. The caller's signal still reaches it after `release`, while a response is being read. */
  readonly signal: AbortSignal;
  private readonly timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly permit: Permit,
    /** It is kept, because `AbortSignal.any` lets an `AbortSignal.timeout` be collected before it fires. */
    private readonly caller: AbortSignal | undefined,
  ) {
    const own = new AbortController();
    this.signal = caller && permit.timeoutMs ? AbortSignal.any([caller, own.signal]) : (caller ?? own.signal);
    allowListeners(this.signal);
    this.signal.addEventListener("abort", this.report);
    if (permit.timeoutMs) {
      this.timer = setTimeout(() => {
        own.abort(new DOMException(`the call exceeded the policy's timeout of ${permit.timeoutMs} ms`, "TimeoutError"));
      }, permit.timeoutMs);
    }
  }

  release(): void {
    clearTimeout(this.timer);
    this.signal.removeEventListener("abort", this.report);
  }

  private readonly report = (): void => {
    this.release();
    const { result } = outcomeOfError(this.signal.reason);
    // The reason may be the rejection of a concurrent call.
    this.permit.report(result === "timeout" || result === "cancelled" ? { result } : ABANDONED);
  };
}
