// Ends a call at the policy's timeout, or when its caller's signal is aborted.

import { offAbort, onAbort, untilAborted } from "../base/abort";
import { follow } from "../base/follow";
import { clearTimeout, setTimeout } from "../base/timers";
import { attributeToCaller, outcomeOfAbort } from "../outcome/errors";
import { ABANDONED, CALLERS_ACT, CANCELLED, type Outcome } from "../outcome/outcome";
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

/** Reports a call as soon as it is cut short. */
export class Limit {
  /**
   * The signal for the call, unless nothing can cut it short. The caller's signal still reaches it after `release`, while
   * a response is being read.
   */
  readonly signal: AbortSignal | undefined;
  /** Corrects the outcome of an abort by the state of a transfer. */
  interrupted: ((outcome: Outcome) => Outcome) | undefined;
  onEnd: ((outcome: Outcome) => void) | undefined;
  private readonly own: AbortController | undefined;
  private onCutShort: ((reason: Error) => void) | undefined;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly permit: Permit,
    readonly caller: AbortSignal | undefined,
  ) {
    const own = (this.own = permit.timeoutMs ? new AbortController() : undefined);
    this.signal = permit.signal = own?.signal ?? caller;
    if (own && caller) follow(caller, own);
    if (this.signal) onAbort(this.signal, this.onAbort);
    this.startTimer();
  }

  /** Runs the work, and then releases the limit. Settles like the work, or rejects with the signal's reason. */
  race<T>(work: () => T | PromiseLike<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const fail = (error: Error): void => {
        this.release();
        reject(error);
      };
      try {
        Promise.resolve(work()).then((value) => {
          this.release();
          resolve(value);
        }, fail);
        this.onCutShort = fail;
        if (this.signal?.aborted) fail(this.signal.reason as Error);
      } catch (error) {
        fail(error as Error);
      }
    });
  }

  startTimer(): void {
    const { timeoutMs } = this.permit;
    if (!timeoutMs) return;
    this.timer = setTimeout(() => {
      this.own?.abort(new DOMException(`the call exceeded the policy's timeout of ${timeoutMs} ms`, "TimeoutError"));
    }, timeoutMs);
  }

  stopTimer(): void {
    clearTimeout(this.timer);
  }

  release(): void {
    this.stopTimer();
    if (this.signal) offAbort(this.signal, this.onAbort);
  }

  end(outcome: Outcome): void {
    this.release();
    this.onEnd?.(outcome);
    this.permit.report(outcome);
  }

  private readonly onAbort = (): void => {
    const reason: unknown = this.signal?.reason;
    const ofReason = outcomeOfAbort(reason);
    const outcome = this.interrupted?.(ofReason) ?? ofReason;
    // Any other reason may be the failure of a concurrent call, which must still count.
    const isPlainAbort = ofReason === ABANDONED && reason instanceof DOMException;
    if (outcome === CALLERS_ACT && isPlainAbort) attributeToCaller(reason);
    this.end(outcome);
    this.onCutShort?.(reason as Error);
  };
}
