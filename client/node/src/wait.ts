// Gets the permit of a call with a wait.

import { performance } from "node:perf_hooks";

import type { Grant } from "./grant";
import type { Tally } from "./tally";
import { type Allowed, attempt, type Decider, Refusal, type Verdict } from "./wait-attempt";
import { isJob } from "./wait-option";
import { type Place, WaitQueue } from "./wait-queue";
import { type Caller, Worker } from "./worker";

const WAITERS_MAX = 100_000;

export function acquireWithin(link: Decider, tally: Tally, caller: Caller): Grant | Promise<Grant> {
  const queue = (tally[isJob(caller.waitMs) ? "jobs" : "shortWaits"] ??= new WaitQueue(tally));
  queue.arrive(caller.waitMs);
  const first = queue.latest ?? attempt(link, tally, caller, 0);
  return "grant" in first ? first.grant : new WaitingCall(link, queue, caller).acquire(first);
}

class WaitingCall {
  private readonly expiry: number;

  constructor(
    private readonly link: Decider,
    private readonly queue: WaitQueue,
    private readonly caller: Caller,
  ) {
    this.expiry = performance.now() + caller.waitMs;
  }

  async acquire(first: Refusal | Promise<Verdict>): Promise<Grant> {
    const { queue, caller } = this;
    let verdict = first instanceof Refusal ? first : await first;
    if (verdict instanceof Refusal && !caller.hasEnded && queue.tally.use.pool.permitWaiters < WAITERS_MAX)
      verdict = await this.waitInQueue(verdict);
    if (verdict instanceof Refusal) throw caller.hasEnded ? new Error("the caller has left") : queue.reject(verdict);
    if (verdict.drillDelayMs) await queue.tally.waitForDrill(verdict.drillDelayMs);
    return verdict.grant;
  }

  private async waitInQueue(refusal: Refusal): Promise<Verdict> {
    const { queue, caller } = this;
    const endWait = caller.beginWait();
    const freeWorker = new Worker(queue.tally.use).countAsWaiter(caller);
    const place = queue.join(refusal);
    caller.onLeave = () => place.wake?.();
    queue.tally.use.pool.warnOfWaiters();
    try {
      return (await this.poll(place)) ?? queue.latest ?? refusal;
    } finally {
      caller.onLeave = undefined;
      queue.leave(place);
      freeWorker();
      endWait();
    }
  }

  /** Repeats the attempt once the call is the first of its queue. */
  private async poll(place: Place): Promise<Allowed | undefined> {
    const { link, queue, caller, expiry } = this;
    for (let now = performance.now(); now < expiry && !caller.hasEnded; now = performance.now()) {
      const pauseMs = Math.min(queue.nextAttempt(place), expiry) - now;
      const pause = pauseMs > 0 ? place.sleep(pauseMs) : link.dueTurn();
      if (pause) {
        await pause;
        continue;
      }
      const verdict = await attempt(link, queue.tally, caller, 1);
      if ("grant" in verdict) {
        queue.advance(verdict);
        return verdict;
      }
      queue.postpone(verdict);
    }
    return undefined;
  }
}
