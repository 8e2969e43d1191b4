// Ends a call at the policy's timeout, or when its caller's signal is aborted.

import { setMaxListeners } from "node:events";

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
  /** The signal for the call. The caller's signal still reaches it after `release`, while a response is being read. */
  readonly signal: AbortSignal;
  /** Corrects the outcome of an abort by the state of a transfer. */
  interrupted: ((outcome: Outcome) => Outcome) | undefined;
  onEnd: ((outcome: Outcome) => void) | undefined;
  private readonly own = new AbortController();
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly permit: Permit,
    readonly caller: AbortSignal | undefined,
  ) {
    this.signal = permit.signal = caller && !permit.timeoutMs ? caller : this.own.signal;
    if (caller && permit.timeoutMs) follow(caller, this.own);
    // The call may pass our signal to any number of requests. With a limit of 0, Node 20's `getMaxListeners` throws.
    if (this.signal !== caller) setMaxListeners(Number.MAX_SAFE_INTEGER, this.signal);
    onAbort(this.signal, this.onAbort);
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
    offAbort(this.signal, this.onAbort);
  }

  end(outcome: Outcome): void {
    this.release();
    this.onEnd?.(outcome);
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
