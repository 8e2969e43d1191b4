// The instance of one call, from its first pick to its outcome. Its permit drives it.

import { performance } from "node:perf_hooks";

import { isFailure, type Outcome } from "../outcome/outcome";
import { RejectedError, type Rejection } from "../outcome/rejected";
import type { Balancer } from "./balancer";
import type { Instance } from "./instances";
import { followCaller } from "./last-failure";
import { Offer, type Picked } from "./offer";
import { pickAny, pickInOrder } from "./pick";
import type { InstanceCall } from "./reports";

/** A call that took longer to get its permit picks again. */
const FRESH_MS = 1;
/** These rejections name the endpoint, but its siblings share the pool. */
const POOL_CODES = ["pool_full", "calls_overdue"];

/**
 * `any` and `ordered` pick from the application's lists, and `any` makes tests. So does the adapter that picks an
 * `address`. The others ignore that an instance is out: `untested` is for a balancer that cannot test, such as gRPC's.
 */
export type PickRule = "any" | "ordered" | "address" | "untested";

export function heedsOut(rule: PickRule): boolean {
  return rule === "any" || rule === "address";
}

export class Choice {
  /** The name of the guard, unless the instance needs its own. An outer guard can make it deeper than the service's. */
  guard: string;
  /** Whether the call began on a failing entry of an ordered list. */
  isTrial = false;
  private failedForProcess: Instance | undefined;
  private rejecting: Set<string> | undefined;
  private wasRejected = false;
  private picked: Picked | undefined;
  private call: InstanceCall | undefined;
  /** The instance of the first attempt, if this is the second. */
  private tried: Instance | undefined;
  private alternative: Instance | undefined;
  /** The end of its latency, once it is no longer in flight. */
  private restedAt: number | undefined;
  private isRecorded = false;
  private hasEnded = false;

  constructor(
    private readonly balancer: Balancer,
    private entries: readonly string[],
    private readonly rule: PickRule,
    private readonly caller = rule === "ordered" ? undefined : followCaller(balancer.service, performance.now()),
  ) {
    this.guard = balancer.service;
  }

  private get isOrdered(): boolean {
    return this.rule === "ordered";
  }

  /** Lets the caller change its list, although the function may start later. */
  releaseList(): void {
    if (!this.call && !this.hasEnded) this.entries = [...this.entries];
  }

  /** Returns the choice of a second attempt, if another instance is usable. */
  another(): Choice | undefined {
    const other = new Choice(this.balancer, this.entries, this.rule, this.caller);
    other.guard = this.guard;
    other.tried = this.call?.instance;
    other.picked = other.pick(performance.now());
    return other.picked && other;
  }

  /** Returns a promise if the call must await the weights before it picks. */
  awaitWeights(): Promise<void> | undefined {
    return this.balancer.feed?.request(this.entries.length);
  }

  get entry(): string {
    return this.current().entry;
  }

  /** Picks an instance unless it has one, and returns the name under which the call is guarded. */
  target(): string {
    return this.current().endpoint ?? this.guard;
  }

  /**
   * Requests a grant, and skips the instances that reject it. `request` throws a rejection, or returns a result in which
   * `refusalIn` finds one.
   */
  admit<T>(
    request: (name: string) => T | Promise<T>,
    refusalIn?: (result: T) => Rejection | undefined,
  ): T | Promise<T> {
    // The promise keeps the stack shallow, however many instances reject.
    const next = (): Promise<T> => Promise.resolve().then(() => this.admit(request, refusalIn));
    const onResult = (result: T): T | Promise<T> => {
      const refusal = refusalIn?.(result);
      return refusal && this.skip(refusal) ? next() : result;
    };
    const onError = (error: unknown): Promise<T> => {
      if (error instanceof RejectedError && this.skip(error)) return next();
      throw error;
    };
    const ask = (): T | Promise<T> => {
      try {
        const result = request(this.target());
        return result instanceof Promise ? result.then(onResult, onError) : onResult(result);
      } catch (error) {
        return onError(error);
      }
    };
    return this.awaitWeights()?.then(ask) ?? ask();
  }

  /** Starts the call, and returns its entry of the list. */
  begin(): string {
    const { balancer } = this;
    const first = this.current();
    if (this.hasEnded) return first.entry;
    const now = performance.now();
    const { entry, instance } = first.endpoint
      ? first
      : (this.takeTest(now, true) ?? (now - first.at < FRESH_MS ? first : this.pick(now, true)) ?? first);
    this.start(instance, now);
    this.isTrial = this.isOrdered && balancer.weightOf(instance, now).isFailing;
    if (first.endpoint && !this.tried) balancer.endpoints.noteEndpointCall?.(balancer.service);
    return entry;
  }

  /** Starts an attempt of a call that has its permit. If all weights are zero, only a permitted entry can take it. */
  beginAttempt(permitted: string | undefined): Picked | undefined {
    const { balancer, entries } = this;
    const now = performance.now();
    const index = permitted === undefined ? -1 : entries.indexOf(permitted);
    const picked = index < 0 ? this.pick(now) : new Offer(balancer, entries, now).at(index);
    if (picked) this.start(picked.instance, now);
    return picked;
  }

  private start(instance: Instance, now: number): void {
    const { balancer } = this;
    if (!balancer.feed?.weights)
      this.alternative = new Offer(balancer, this.entries, now).findOther(
        instance,
        (other) => !other.hasJustFailed(now),
      );
    this.call = { instance, began: now, overdueIn: 0 };
    instance.begin(now);
    balancer.reports?.watch(this.call);
  }

  /** Marks a call that is neither in flight nor overdue, such as an open stream. A quiet one has no latency. */
  rest(latency: "timed" | "untimed"): void {
    if (!this.call || this.hasEnded || this.restedAt !== undefined) return;
    this.restedAt = latency === "timed" ? performance.now() : this.call.began;
    this.call.instance.inFlight--;
    this.balancer.reports?.unwatch(this.call);
  }

  /** Records the call's first outcome. Returns whether this is a failure that the local breaker must not count. */
  record(outcome: Outcome): boolean {
    const now = performance.now();
    if (this.call && !this.isRecorded) {
      this.isRecorded = true;
      this.balancer.reports?.unwatch(this.call);
      if (outcome.result !== "cancelled" && outcome.result !== "abandoned") this.count(this.call, outcome, now);
    }
    return isFailure(outcome) && this.alternative?.hasJustFailed(now) === false;
  }

  /** Like `record`, for a call that has failed after its success. */
  recordAgain(outcome: Outcome): boolean {
    if (this.call) this.call.overdueIn = 0;
    this.isRecorded = false;
    return this.record(outcome);
  }

  /** Records that the call's other attempt has ended this one. */
  recordLoss(isOvertaken: boolean): void {
    if (!this.call || this.isRecorded) return;
    const now = performance.now();
    this.isRecorded = true;
    if (isOvertaken) this.call.instance.record(true, now);
    this.balancer.reports?.reportLoss(this.call, isOvertaken, now);
  }

  end(): void {
    this.hasEnded = true;
    if (this.call && this.restedAt === undefined) this.call.instance.inFlight--;
  }

  private count(call: InstanceCall, outcome: Outcome, now: number): void {
    call.instance.record(isFailure(outcome), now);
    this.balancer.reports?.report(call, outcome, this.restedAt ?? now);
    if (this.picked?.endpoint)
      this.balancer.endpoints.history(this.balancer.service).retries.recordCall(outcome, now - call.began);
    if (!isFailure(outcome)) return;
    this.caller?.next.set(call.instance, now);
    this.balancer.lastFailure.set(call.instance, now);
  }

  private current(): Picked {
    if (this.picked) return this.picked;
    const now = performance.now();
    // If none is usable, the breaker of any instance provides the rejection.
    const any = this.isOrdered ? 0 : Math.floor(Math.random() * this.entries.length);
    return (this.picked =
      this.takeTest(now, false) ?? this.pick(now) ?? new Offer(this.balancer, this.entries, now).at(any));
  }

  /** Returns whether another instance may avoid the rejection. If not, a later attempt starts afresh. */
  private skip({ service, code }: Rejection): boolean {
    const refused = this.picked;
    this.picked = undefined;
    if (refused?.endpoint === service && !POOL_CODES.includes(code) && !this.hasEnded) {
      this.wasRejected = true;
      (this.rejecting ??= new Set()).add(refused.instance.name);
      this.picked = this.pick(performance.now());
    }
    if (!this.picked) this.rejecting = undefined;
    return this.picked !== undefined;
  }

  /** Waits for the service's permit, so that a rejection wastes no test, unless the instance needs its own. */
  private takeTest(now: number, hasPermit: boolean): Picked | undefined {
    const { balancer, entries } = this;
    if (!balancer.isAskedToTest || this.rule !== "any" || this.tried || this.wasRejected) return undefined;
    // A retry has already lost one attempt.
    if (this.caller?.failed || this.failedForProcess || balancer.lastFailure.isValid(now)) return undefined;
    const index = balancer.tests?.findDue(entries, false, now);
    const tested = index === undefined ? undefined : new Offer(balancer, entries, now).at(index);
    if (!tested || hasPermit === (tested.endpoint !== undefined)) return undefined;
    balancer.tests?.begin(tested.instance.name, now);
    return tested;
  }

  private pick(now: number, hasPermit = false): Picked | undefined {
    const { balancer, caller } = this;
    const offer = new Offer(balancer, this.entries, now, heedsOut(this.rule), this.rejecting, hasPermit);
    if (this.tried) {
      const others = offer.alternativesTo(this.tried);
      const other = this.isOrdered ? pickInOrder(others) : pickAny(others, false);
      return other === undefined ? undefined : offer.at(other);
    }
    if (!this.isOrdered) this.failedForProcess = balancer.lastFailure.take(now) ?? this.failedForProcess;
    // Avoiding a failed instance would overload the healthy ones too.
    const isSpread = !this.isOrdered && Math.random() < (balancer.feed?.weights?.spread ?? 0);
    if (caller?.failed && !isSpread) offer.avoid(caller.failed);
    if (this.failedForProcess && !isSpread) offer.avoid(this.failedForProcess);
    const index = this.isOrdered ? pickInOrder(offer) : pickAny(offer, isSpread);
    return index === undefined ? undefined : offer.at(index);
  }
}
