// Ends a call at the policy's timeout, or when its caller's signal is aborted.

import { setMaxListeners } from "node:events";

import { attributeToCaller, outcomeOfAbort } from "./errors";
import { follow } from "./follow";
import { ABANDONED, CALLERS_ACT, CANCELLED, type Outcome } from "./outcome";
import type { Permit } from "./permit";
import { clearTimeout, setTimeout } from "./timers";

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
  /** Corrects the outcome of an abort by the state of a transfer. */
  interrupted: ((outcome: Outcome) => Outcome) | undefined;
  private readonly own = new AbortController();
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly permit: Permit,
    readonly caller: AbortSignal | undefined,
  ) {
    this.signal = permit.signal = caller && !permit.timeoutMs ? caller : this.own.signal;
    if (caller && permit.timeoutMs) {
      allowListeners(caller);
      follow(caller, this.own);
    }
    allowListeners(this.signal);
    this.signal.addEventListener("abort", this.onAbort);
    this.startTimer();
  }

  startTimer(): void {
    const { timeoutMs } = this.permit;
    if (!timeoutMs) return;
    this.timer = setTimeout(() => {
      this.own.abort(new DOMException(`the call exceeded the policy's timeout of ${timeoutMs} ms`, "TimeoutError"));
    }, timeoutMs);
  }

  stopTimer(): void {
    clearTimeout(this.timer);
  }

  release(): void {
    this.stopTimer();
    this.signal.removeEventListener("abort", this.onAbort);
  }

  end(outcome: Outcome): void {
    this.release();
    this.permit.report(outcome);
  }

  private readonly onAbort = (): void => {
    const ofReason = outcomeOfAbort(this.signal.reason);
    const outcome = this.interrupted?.(ofReason) ?? ofReason;
    // Any other reason may be the failure of a concurrent call, which must still count.
    const isPlainAbort = ofReason === ABANDONED && this.signal.reason instanceof DOMException;
    if (outcome === CALLERS_ACT && isPlainAbort) attributeToCaller(this.signal.reason);
    this.end(outcome);
  };
}
