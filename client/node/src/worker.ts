// One call's place in a pool.

import { performance } from "node:perf_hooks";

import { CANCELLED, type Outcome } from "./outcome";
import type { PoolUse, Waiter } from "./pool";

/** What the pool needs to know about the guard of a call. */
export interface Caller {
  /** The worker of the nearest running guard for another service. */
  outerWorker(): Worker | undefined;
  /** Runs if the call ends while it waits. */
  onLeave: (() => void) | undefined;
}

export class Worker {
  isHeld = false;
  /** The calls inside this one that wait or are in flight. They replace it in the pool's total. */
  private inner = 0;
  private outer: Worker | undefined = undefined;

  constructor(readonly use: PoolUse) {}

  /** Returns whether the call gets room in the pool. The promise of a caller that has left never settles. */
  take(caller: Caller): boolean | Promise<boolean> {
    const { use } = this;
    this.outer = caller.outerWorker();
    this.outer?.addInner(1);
    const admission = use.admit();
    if (typeof admission === "string") return this.endAdmission(admission === "allow");
    return new Promise((resolve) => {
      const waiter: Waiter = (isAllowed) => {
        resolve(this.endAdmission(isAllowed));
      };
      caller.onLeave = () => {
        if (!use.waiters.delete(waiter)) return;
        this.endAdmission(false);
        use.serve();
      };
      use.waiters.add(waiter);
      use.serve();
    });
  }

  /** Hands the worker to the grant with which the breaker has allowed the call. */
  send<Grant extends { worker: Worker | undefined }>(grant: Grant): Grant {
    this.use.undecided--;
    if (this.use.reserve.shortage) this.use.reserve.recordSent(performance.now());
    grant.worker = this;
    return grant;
  }

  /** Frees the worker of a call that the breaker has rejected, and passes the error on. */
  giveBack(error: unknown): never {
    this.use.undecided--;
    this.end(CANCELLED, 0);
    throw error;
  }

  /** Frees the worker while its call is open without waiting for the service. */
  setResting(isResting: boolean): void {
    this.setHeld(!isResting);
    if (isResting) this.use.pool.wake();
  }

  /** Frees the worker for good. The pool learns from a timed call, unless it was cancelled. */
  end(outcome: Outcome, tookMs: number): void {
    // The rule must not see the outer guard as another call.
    this.outer?.addInner(1);
    this.setHeld(false);
    if (tookMs && outcome.result !== "cancelled") this.use.recordEnd(outcome, tookMs);
    this.outer?.addInner(-1);
    this.outer = undefined;
    this.use.pool.wake();
  }

  setHeld(isHeld: boolean): void {
    if (isHeld === this.isHeld) return;
    const change = isHeld ? 1 : -1;
    this.isHeld = isHeld;
    this.use.held += change;
    if (this.inner === 0) this.use.pool.total += change;
    this.outer?.addInner(change);
  }

  private endAdmission(isAllowed: boolean): boolean {
    if (isAllowed) this.use.undecided++;
    this.setHeld(isAllowed);
    this.outer?.addInner(-1);
    return isAllowed;
  }

  private addInner(change: 1 | -1): void {
    if (this.isHeld && Math.min(this.inner, this.inner + change) === 0) this.use.pool.total -= change;
    this.inner += change;
  }
}
