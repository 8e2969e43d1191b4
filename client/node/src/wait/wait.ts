// Gets the permit of a call with a wait.

import { performance } from "node:perf_hooks";

import { pause } from "../base/abort";
import { type Allowed, attempt, type Decider, Refusal, type Verdict } from "../call/attempt";
import type { Grant } from "../call/grant";
import type { Tally } from "../link/tally";
import { PATIENCE_MIN_MS } from "../pool/reserve";
import { type Caller, Worker } from "../pool/worker";
import { isJob } from "../wait-option";
import { type Lane, Place, WaitQueue } from "./queue";

const WAITERS_MAX = 100_000;

export function acquireWithin(link: Decider, tally: Tally, caller: Caller): Grant | Promise<Grant> {
  const queue = (tally[isJob(caller.waitMs) ? "jobs" : "shortWaits"] ??= new WaitQueue(tally));
  queue.arrive(caller.waitMs);
  const ahead = link.continuesRequest(tally, caller) ? undefined : queue.refusalAhead(caller);
  const first = ahead ?? attempt(link, queue, caller, 0);
  return "grant" in first ? first.grant : new WaitingCall(link, queue, caller).acquire(first);
}

class WaitingCall {
  private readonly arrivedAt = performance.now();

  constructor(
    private readonly link: Decider,
    private readonly queue: WaitQueue,
    private readonly caller: Caller,
  ) {}

  async acquire(first: Refusal | Promise<Verdict>): Promise<Grant> {
    const { queue, caller } = this;
    let verdict = first instanceof Refusal ? first : await first;
    const hasPlace = queue.tally.use.pool.permitWaiters < WAITERS_MAX;
    if (verdict instanceof Refusal && this.mayWait() && hasPlace && !this.givesUp(verdict))
      verdict = await this.waitInQueue(verdict);
    if (verdict instanceof Refusal) throw caller.hasEnded ? new Error("the caller has left") : queue.reject(verdict);
    if (verdict.drillDelayMs) await queue.tally.waitForDrill(verdict.drillDelayMs);
    return verdict.grant;
  }

  private mayWait(): boolean {
    return !this.caller.hasEnded && !this.link.closing.aborted;
  }

  private givesUp(refusal: Refusal): boolean {
    return refusal.isHang && !isJob(this.caller.waitMs);
  }

  private async waitInQueue(refusal: Refusal): Promise<Verdict> {
    const { queue, caller } = this;
    const endWait = caller.beginWait();
    const freeWorker = new Worker(queue.tally.use).countAsWaiter(caller);
    const place = new Place();
    const lane = queue.join(caller, place, refusal);
    caller.onLeave = () => place.wake?.();
    queue.tally.use.pool.warnOfWaiters();
    try {
      const waitMs = Math.max(caller.waitMs, refusal.isPause ? PATIENCE_MIN_MS : 0);
      return (await this.poll(lane, place, this.arrivedAt + waitMs)) ?? lane.latest;
    } finally {
      caller.onLeave = undefined;
      queue.leave(lane, place);
      freeWorker();
      endWait();
    }
  }

  /** Repeats the attempt once the call is the first of its lane. */
  private async poll(lane: Lane, place: Place, expiry: number): Promise<Allowed | undefined> {
    const { link, queue, caller } = this;
    for (let now = performance.now(); now < expiry && this.mayWait(); now = performance.now()) {
      const pauseMs = Math.min(lane.nextAttempt(place), expiry) - now;
      const delay = pauseMs > 0 ? pause(pauseMs, link.closing, (end) => (place.wake = end)) : link.dueTurn();
      if (delay) {
        await delay;
        continue;
      }
      const verdict = await attempt(link, queue, caller, 1);
      if (!this.mayWait()) {
        if ("grant" in verdict) verdict.grant.settle(undefined);
        break;
      }
      if ("grant" in verdict) {
        lane.advance(verdict);
        return verdict;
      }
      if (this.givesUp(verdict)) {
        lane.dismiss(verdict);
        break;
      }
      lane.postpone(verdict);
    }
    return undefined;
  }
}
