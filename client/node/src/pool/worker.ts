// One call's place in a pool.

import type { Choice } from "../choose/choice";
import { CANCELLED, type Outcome } from "../outcome/outcome";
import { isJob } from "../wait-option";
import type { PoolUse, Waiter } from "./pool";
import type { Admission } from "./reserve";
import type { Progress, Scope } from "./scope";
import type { ScopeCalls } from "./scope-calls";
import type { Slot } from "./slot";

/** What the pool and the wait queues need to know about the guard of a call. */
export interface Caller {
  /** The worker of the nearest running guard for an unrelated name. */
  outerWorker(): Worker | undefined;
  /** The slot of the nearest related guard that still runs. */
  readonly lender: Slot | undefined;
  readonly scope: Scope | undefined;
  readonly waitMs: number;
  readonly choice: Choice | undefined;
  /** Whether an outer permit of the same service allows the call. */
  readonly isHonoured: boolean;
  /** What its request has achieved at this name, if the call continues one. */
  progress(name: string): Progress | undefined;
  /** Precedes a wait for a permit, and returns the function that follows it. */
  beginWait(): () => void;
  readonly hasEnded: boolean;
  /** Runs if the call ends while it waits. */
  onLeave: (() => void) | undefined;
}

export class Worker {
  isHeld = false;
  /** The slot that it has borrowed from a guard. */
  slot: Slot | undefined = undefined;
  /** The calls inside this one that wait or are in flight. They replace it in the pool's total. */
  private inner = 0;
  /** Those of them that call the same service. They also replace it in that one's count. */
  private innerSiblings = 0;
  private outer: Worker | undefined = undefined;
  /** The nearest outer worker of the same service. */
  private sibling: Worker | undefined = undefined;
  /** Undefined if it counts as a call without a scope. */
  private request: ScopeCalls | undefined = undefined;

  constructor(readonly use: PoolUse) {}

  /** Whether this process's own limit for the name already counts the call, by its slot. */
  get isInOwnSlot(): boolean {
    return this.slot?.use === this.use;
  }

  /** Adds a plain call, which already holds this worker in an ample pool, to its request. */
  joinRequest(scope: Scope): void {
    if (this.use.pool.source !== "option") return;
    this.request = scope.calls;
    this.use.countRequest(this.request, 1, 0);
  }

  occupy(slot: Slot): void {
    if (this.isHeld && !this.isInOwnSlot) this.use.idleSlots--;
    this.slot = slot;
    slot.isLent = true;
  }

  returnSlot(): void {
    if (!this.slot) return;
    if (this.isHeld && this.isInOwnSlot) this.use.idleSlots++;
    this.slot.takeBack();
    this.slot = undefined;
  }

  /** Returns whether the call gets room in the pool. The promise of a caller that has left never settles. */
  take(caller: Caller): boolean | Promise<boolean> {
    const { use } = this;
    this.beginAdmission(caller);
    const admission = use.admit(this.request, 0);
    // Earlier calls are rejected first. An inner call does not queue for that, or it would lose its outer guard's worker.
    if (admission === "allow" || (admission === "reject" && (use.service.waiting === 0 || this.outer))) {
      if (this.endAdmission(caller, admission === "allow")) use.serveRequest(this.request);
      use.pool.wake();
      return this.isHeld;
    }
    return new Promise((resolve) => {
      const waiter: Waiter = (isAllowed) => {
        resolve(this.endAdmission(caller, isAllowed));
      };
      caller.onLeave = () => {
        if (!use.dequeue(waiter)) return;
        this.endAdmission(caller, false);
        use.pool.wake();
      };
      use.enqueue(waiter, this.request);
      use.pool.wake();
    });
  }

  /** Takes a worker for a call with a wait, if there is room at once. `queued` is 1 if it is in its queue. */
  tryTake(caller: Caller, queued: 0 | 1): Admission {
    this.beginAdmission(caller);
    const admission = this.use.admitAttempt(this.request, queued, isJob(caller.waitMs));
    this.endAdmission(caller, admission === "allow");
    this.use.pool.wake();
    return admission;
  }

  /** Returns whether a second attempt gets room at once. */
  takeSpare(caller: Caller): boolean {
    this.beginAdmission(caller);
    this.endAdmission(caller, this.use.admitSpare(this.request));
    this.use.pool.wake();
    return this.isHeld;
  }

  /** Takes a worker even if it is reserved. */
  takeRegardless(caller: Caller): void {
    this.beginAdmission(caller);
    this.endAdmission(caller, true);
  }

  /** Counts a call that waits for its permit, until the returned function runs. */
  countAsWaiter(caller: Caller): () => void {
    this.beginAdmission(caller);
    this.use.addPermitWaiters(1);
    return () => {
      this.endAdmission(caller, false);
      this.use.addPermitWaiters(-1);
    };
  }

  /** Hands the worker to the grant with which the breaker has allowed the call. */
  send<Grant extends { worker: Worker | undefined }>(grant: Grant): Grant {
    if (!this.isInOwnSlot) this.use.undecided--;
    this.use.recordSent();
    grant.worker = this;
    return grant;
  }

  /** Frees the worker of a call that the breaker has rejected, and passes the error on. */
  giveBack(error: unknown): never {
    this.cancel();
    throw error;
  }

  cancel(): void {
    if (!this.isInOwnSlot) this.use.undecided--;
    this.end(CANCELLED, 0);
  }

  /** Frees the worker while its call is open without waiting for the service. */
  setResting(isResting: boolean): void {
    this.setHeld(!isResting);
    if (isResting) this.use.pool.wake();
  }

  /** Frees the worker for good. The pool learns from a timed call, unless it was cancelled. */
  end(outcome: Outcome, tookMs: number): void {
    // The rule must not see the outer guard as another call.
    this.replaceOuter(1);
    this.setHeld(false);
    if (tookMs && outcome.result !== "cancelled") this.use.recordEnd(this.request, outcome, tookMs);
    this.replaceOuter(-1);
    this.returnSlot();
    this.outer = this.sibling = undefined;
    this.use.pool.wake();
  }

  setHeld(isHeld: boolean): void {
    if (isHeld === this.isHeld) return;
    const change = isHeld ? 1 : -1;
    this.isHeld = isHeld;
    this.use.held += change;
    if (this.isInOwnSlot) this.use.idleSlots -= change;
    this.request?.count(this.use.scopes, change, 0);
    if (this.inner === 0) this.countInPool(change);
    if (this.innerSiblings === 0) this.countInService(change);
    this.replaceOuter(change);
  }

  private countInPool(change: number): void {
    this.use.pool.total += change;
    this.request?.count(this.use.pool.scopes, change, 0);
  }

  private countInService(change: number): void {
    this.use.service.held += change;
    this.request?.count(this.use.service.scopes, change, 0);
  }

  private beginAdmission(caller: Caller): void {
    if (caller.scope && this.use.countsRequests) this.request = caller.scope.calls;
    this.sibling = this.outer = caller.outerWorker();
    while (this.sibling && this.sibling.use.service !== this.use.service) this.sibling = this.sibling.outer;
    this.replaceOuter(1);
  }

  private endAdmission({ lender }: Caller, isAllowed: boolean): boolean {
    if (isAllowed && lender && !lender.isLent) this.occupy(lender);
    if (isAllowed && !this.isInOwnSlot) this.use.undecided++;
    this.setHeld(isAllowed);
    this.replaceOuter(-1);
    return isAllowed;
  }

  /** Adds this call to the inner ones of the guards around it, or removes it. */
  private replaceOuter(change: 1 | -1): void {
    const { outer, sibling } = this;
    if (!outer) return;
    if (outer.isHeld && Math.min(outer.inner, outer.inner + change) === 0) outer.countInPool(-change);
    outer.inner += change;
    if (!sibling) return;
    if (sibling.isHeld && Math.min(sibling.innerSiblings, sibling.innerSiblings + change) === 0)
      sibling.countInService(-change);
    sibling.innerSiblings += change;
  }
}
