// Permits, and how nested guards share them.

import { AsyncLocalStorage } from "node:async_hooks";
import { performance } from "node:perf_hooks";

import type { BalancedCall } from "../balance/call";
import type { Log } from "../base/log";
import { clearTimeout, setTimeout } from "../base/timers";
import type { PolicyFallback } from "../cache/fallback";
import type { Balancer } from "../choose/balancer";
import type { Choice } from "../choose/choice";
import type { Events, State } from "../events";
import type { Hops } from "../http/hops";
import type { History } from "../link/history";
import {
  ABANDONED,
  CALLERS_ACT,
  CANCELLED,
  isFailure,
  type Outcome,
  REFUSED,
  SUCCESS,
  TIMEOUT,
} from "../outcome/outcome";
import { RejectedError } from "../outcome/rejected";
import { type Progress, Scope } from "../pool/scope";
import { NO_SLOTS, type Slot } from "../pool/slot";
import type { Caller, Worker } from "../pool/worker";
import type { Cause } from "../repeat/call";
import type { Contender } from "../repeat/contender";
import type { Attempt } from "../repeat/retry-loops";
import type { Ended, Grant } from "./grant";
import { Honour } from "./honour";
import type { InnerCalls } from "./inner";
import { Stalls } from "./stalls";
import { type DeferredCall, EARLY_MS, StreamWatch } from "./stream-watch";

/** How long an open stream or body may hold the permit of a recovering service. */
const STREAM_WAIT_MS = 1000;
/** An earlier abort is never taken for a deadline. */
const DEADLINE_MIN_MS = 90;
/** The agent judges an earlier abort, because it sees what became of the other calls. */
const HANG_MIN_MS = 450;
/** Shorter than a probe's lease, so that quiet streams cannot hold the probes twice. */
const HANG_MEMORY_MS = 25_000;

/** The source of decisions: the link to the real agent, or a fake. */
export interface Agent {
  /** Grants a call or throws a `RejectedError`. `sampled` is the share that has already selected the call, or zero. */
  acquire(service: string, sampled: number, caller: Caller): Grant | Promise<Grant>;
  /** Grants a call if the service is closed, and needs neither a permit nor a timer. */
  allowPlain?(service: string): Grant | undefined;
  /** Grants a second attempt if there is room at once. A refusal is not counted. */
  acquireSpare(service: string, caller: Caller): Promise<Grant | undefined>;
  /** Whether the breaker is closed, as far as this process knows. */
  isClosed(service: string): boolean;
  /** Counts the second attempt of a call that has ended. */
  repeated?(service: string, cause: Cause, hasSaved: boolean): void;
  /** Keeps the slot of a guard whose inner call begins. */
  keepSlot?(grant: Grant): Slot | undefined;
  serves?(name: string): void;
  balancer(service: string): Balancer;
  fellBack(service: string, by: "policy" | "function", answered: boolean): void;
  /** Returns the policy's fallback for a call with this fallback function, and counts that as its use. */
  usePolicy(service: string, fallback: unknown): PolicyFallback;
  history(service: string): History;
  /** Returns whether a call may be retried, and takes that from the budget or the earned retries. */
  takeRetry(service: string, isQuickFailure: boolean): boolean;
  state(service: string): Promise<State>;
  flush(): Promise<boolean>;
  close(): Promise<void>;
  readonly log: Log;
  readonly events: Events;
  readonly counters: { unguarded: number; outcomesLost: number };
}

/** It holds null inside a listener for rejections. */
const running = new AsyncLocalStorage<Permit | PlainCall | null | undefined>();

/** Returns the permit of the guard around the running code. */
export function enclosingPermit(): Permit | null | undefined {
  const store = running.getStore();
  if (store?.hasEnded) return undefined;
  return store instanceof PlainCall ? store.permit() : store;
}

/** Runs a listener outside all permits. If it handles a rejection, announcing those of its own calls could never end. */
export async function runDetached<A>(
  call: (argument: A) => unknown,
  argument: A,
  rejections: "announced" | "silent",
): Promise<void> {
  await running.run(rejections === "silent" ? null : undefined, call, argument);
}

/** Tells the enclosing call that a guard inside it has ended with a rejection, which no fallback has answered. */
export function announceRejection(): void {
  enclosingPermit()?.onRejection?.();
}

/** An outermost call to a closed service. It gets a permit only if it fails or has an inner guard, because that is costly. */
export class PlainCall {
  hasEnded = false;
  readonly scope = Scope.here();
  readonly mayContinue: boolean;
  readonly attempt: Attempt | undefined;
  private full: Permit | undefined = undefined;

  private constructor(
    private readonly agent: Agent,
    readonly grant: Grant,
  ) {
    this.mayContinue = this.scope?.countCall(agent, grant.ledger.name) ?? false;
    this.attempt = grant.ledger.history.retries.beginAttempt();
    if (this.scope) grant.worker?.joinRequest(this.scope);
  }

  static begin(agent: Agent, service: string): PlainCall | undefined {
    const grant = enclosingPermit() === undefined ? agent.allowPlain?.(service) : undefined;
    return grant && new PlainCall(agent, grant);
  }

  run<A, T>(call: (argument: A) => T, argument: A): T {
    return running.run(this, call, argument);
  }

  /** Leaves the context. The outcome is still to be reported. */
  end(): this {
    this.hasEnded = true;
    return this;
  }

  permit(): Permit {
    return (this.full ??= Permit.granted(this.agent, this));
  }

  report(outcome: Outcome): void {
    const { grant } = this;
    if (outcome === SUCCESS && !this.full) {
      this.scope?.record(this.agent, grant.ledger.name, outcome);
      this.attempt?.end(outcome, grant.began);
      grant.report(outcome, grant.isTimed ? performance.now() - grant.began : 0);
    } else {
      this.permit().report(outcome);
    }
  }
}

/**
 * Allows one call.
 *
 * A permit that is acquired inside a related one borrows its grant, so that the call takes one probe or slot and counts
 * once. The borrower reports a failure at once. It hands any other outcome back, because the lender may still find that
 * the call has failed.
 */
export class Permit implements Caller {
  /** The policy's timeout for the call, or zero. */
  timeoutMs = 0;
  mayRetry = true;
  hasEnded = false;
  onRejection: (() => void) | undefined;
  onLeave: (() => void) | undefined;
  innerCalls: InnerCalls | undefined;
  choice: Choice | undefined;
  /** The attempt of a repeatable call that this call is, or is a part of. */
  contender: Contender | undefined;
  // These follow the requests of a fetch. They end with the call, because fetch keeps its async context for much longer.
  hops: Hops | undefined;
  balanced: BalancedCall | undefined;
  private hasBegun = false;
  /** Ends the call. Once that runs, it includes the policy's timeout. */
  signal: AbortSignal | undefined;
  private waitedSignals: Grant["waitedSignals"];
  /** The related calls inside this one that wait for a permit. */
  private innerWaiters = 0;
  /** The nearest related permit. */
  private outer: Permit | undefined;
  /** Its own slot, from its first inner call until its end. */
  private slot: Slot | undefined;
  /** Those of the related guards around it, the nearest first. */
  private lenders = NO_SLOTS;
  scope: Scope | undefined;
  /** Whether it is among the calls that may continue its request. */
  private mayContinue = false;
  private attempt: Attempt | undefined;
  private began = 0;
  private isTimed = false;
  /** Since when the call has waited for its caller, or zero. */
  private pausedAt = 0;
  /** Whether it is a known stream whose silence is no sign of a hang. */
  isQuiet = false;
  /** Empty unless it is a gRPC stream. */
  private streamMethod = "";
  /** Shared by a permit and its borrowers of the same name. */
  private honour: Honour | undefined;
  private borrows = false;
  private isLent = false;
  private hasInnerFailure = false;
  private hasFailed = false;
  /** Those of the latest stream that has shared this permit. */
  private innerStalls: Stalls | undefined;
  // What a permit lends: its grant, the unreported outcome of the last inner call, and the share that selected a call
  // whose grant was returned unused.
  private grant: Grant | undefined;
  private pending: Ended | undefined;
  private sampled = 0;
  private watched:
    { readonly call: Ended; readonly since: number; readonly timer: NodeJS.Timeout | undefined } | undefined;

  constructor(
    private readonly agent: Agent,
    private service: string,
    private enclosing: Permit | null | undefined,
    readonly waitMs = 0,
  ) {
    if (enclosing?.contender?.standing === "open") this.contender = enclosing.contender;
  }

  /** The name under which the call counts. */
  get name(): string {
    return this.service;
  }

  /** Creates a permit inside the guards that enclose the running code. */
  static here(agent: Agent, service: string, waitMs: number): Permit {
    return new Permit(agent, service, enclosingPermit(), waitMs);
  }

  /** Creates the permit of an outermost call that has already begun. */
  static granted(agent: Agent, { grant, scope, mayContinue, attempt }: PlainCall): Permit {
    const permit = new Permit(agent, grant.ledger.name, undefined);
    permit.scope = scope;
    permit.mayContinue = mayContinue;
    permit.attempt = attempt;
    permit.accept(grant);
    return permit;
  }

  /** Gets the right to make the call, or throws a `RejectedError`. Returns a promise only if it has to wait. */
  acquire(signal?: AbortSignal): Promise<void> | undefined {
    this.signal = signal;
    const called = this.service;
    this.attempt = this.agent.history(called).retries.beginAttempt();
    this.borrow();
    this.joinRequest();
    if (this.outer) this.findLenders(this.outer);
    const { grant, pending, choice } = this;
    if (choice) choice.guard = this.service;
    this.grant = this.pending = undefined;
    if (
      grant?.covers(this.service, pending) &&
      (!choice || (!choice.awaitWeights() && choice.target() === this.service))
    ) {
      if (pending) grant.setResting(false);
      this.begin(grant, grant.isTimed ? performance.now() : grant.began);
      return undefined;
    }
    if (grant?.terms.isPermit && !grant.isUsed && !pending) this.sampled = grant.terms.share;
    grant?.settle(pending);
    try {
      const granted = this.agent.acquire(this.service, this.sampled, this);
      if (granted instanceof Promise) return granted.then(this.accept.bind(this), this.reject.bind(this, called));
      this.accept(granted);
      return undefined;
    } catch (error) {
      this.reject(called, error);
    }
  }

  /** Gets the right to make a second attempt, or ends. It is neither honoured nor favoured as part of a request. */
  async acquireSpare(first: Permit): Promise<void> {
    this.scope = Scope.here();
    this.outer = this.nearestRelated();
    this.waitedSignals = first.waitedSignals;
    if (this.outer) this.findLenders(this.outer);
    const grant = await this.agent.acquireSpare(this.service, this);
    if (grant) this.accept(grant);
    else this.report(CANCELLED);
  }

  /** Ends an attempt that has lost. No guard around it or inside it can report its grant as anything else. */
  withdraw(): void {
    if (this.hasEnded) return;
    this.grant?.settle(undefined);
    this.report(CANCELLED);
  }

  private joinRequest(): void {
    const scope = (this.scope = Scope.here());
    if (!scope) return;
    // A guard and its first inner call count once.
    const isCounted =
      this.outer?.scope === scope && this.outer.mayContinue && this.grant?.isUsed === false && !this.pending;
    this.mayContinue = isCounted || scope.countCall(this.agent, this.service);
  }

  progress(name: string): Progress | undefined {
    return this.mayContinue ? this.scope?.progress(this.agent, name) : undefined;
  }

  get isHonoured(): boolean {
    // While a parallel call has the slot, this one is parallel too.
    return this.honour?.isSpent === false && !(this.lender?.isScarce && this.lender.isLent);
  }

  /** Whether a related call around this one has chosen its instance. */
  get isInsideChoice(): boolean {
    return this.outer !== undefined && (this.outer.choice !== undefined || this.outer.isInsideChoice);
  }

  get lender(): Slot | undefined {
    return this.lenders.find(({ hasEnded }) => !hasEnded);
  }

  /** Whether only this permit, or one around it, has allowed the latest inner call to a service. */
  hasHonoured(agent: Agent, service: string): boolean {
    if (agent === this.agent && isBelow(this.service, service) && this.honour?.isInUse) return true;
    return this.enclosing?.hasHonoured(agent, service) ?? false;
  }

  outerWorker(): Worker | undefined {
    for (let outer = this.enclosing; outer; outer = outer.enclosing) {
      const { agent, grant, service } = outer;
      if (
        agent !== this.agent ||
        !grant?.worker?.isHeld ||
        isBelow(service, this.service) ||
        isBelow(this.service, service)
      )
        continue;
      return grant.worker;
    }
    return undefined;
  }

  beginWait(): () => void {
    const outers: Permit[] = [];
    for (let outer = this.outer; outer; outer = outer.outer) outers.push(outer);
    this.waitedSignals = [this, ...outers].flatMap(({ signal }) => signal ?? []);
    for (const outer of outers) {
      outer.innerWaiters++;
      outer.yieldToWaiters();
    }
    return () => {
      for (const outer of outers) outer.innerWaiters--;
    };
  }

  /** Gives up a probe, or frees the slot, that an inner call may be waiting for. */
  private yieldToWaiters(): void {
    if (this.innerWaiters > 0 && !this.isLent && !this.hasEnded) this.grant?.settle(this.pending);
  }

  /** Runs the call. Guards inside it share this permit. */
  run<A, T>(call: (argument: A) => T, argument: A): T {
    if (this.hasEnded) return call(argument);
    return running.run(this, call, argument);
  }

  /** Marks a known stream, which may stay without a response for long. */
  expectStream(method = ""): void {
    this.streamMethod = method;
    this.watch(CANCELLED);
  }

  /** Marks the start of a successful response. */
  responded(): void {
    this.recordResponse();
    this.watch(SUCCESS);
  }

  private recordResponse(): void {
    // The next call of the request may begin before this body ends.
    if (!this.hasEnded && !this.hasInnerFailure) this.scope?.record(this.agent, this.service, SUCCESS);
    this.recordStream();
  }

  /** Sets whether the call waits for its caller. That time is no latency, and the call is not in flight. */
  setPaused(isPaused: boolean): void {
    if (this.hasEnded || isPaused === this.pausedAt > 0) return;
    if (!isPaused) this.began += performance.now() - this.pausedAt;
    this.pausedAt = isPaused ? performance.now() : 0;
    this.updateResting();
  }

  /** Sets whether its request waits for a connection of the client's own pool, rather than for the service. */
  setQueued(isQueued: boolean): void {
    if (!this.hasEnded) this.grant?.setQueued(isQueued);
  }

  /** Notes a sign of life from the service. An event stream gives none, because it can flow through a hang. */
  hear(): void {
    this.grant?.ledger.history.queue.hear();
  }

  /** Keeps the failure that is about to be reported from being counted. */
  excuse(): void {
    if (this.grant && !this.hasEnded) this.grant.isExcused = true;
  }

  /**
   * Judges an abort that came from inside the call. It was a deadline if the call has taken longer than the latest
   * success; otherwise this returns undefined. It is a timeout if a service that was much faster has fallen silent.
   */
  missedDeadline(): Outcome | undefined {
    if (this.contender?.hasLost) return undefined;
    const success = this.grant?.ledger.history.lastSuccess;
    const waitedMs = performance.now() - this.began;
    if (waitedMs < Math.max(DEADLINE_MIN_MS, success?.tookMs ?? 0)) return undefined;
    const hangs = success && success.ended < this.began && waitedMs >= Math.max(HANG_MIN_MS, 2 * success.tookMs);
    return hangs ? TIMEOUT : ABANDONED;
  }

  private updateResting(): void {
    if (!this.isLent) this.grant?.setResting(this.isQuiet || this.pausedAt > 0 || this.pending !== undefined);
  }

  private recordStream(): void {
    if (!this.hasEnded && this.watched?.call.outcome === CANCELLED)
      this.grant?.ledger.history.recordStream(this.streamMethod, performance.now() - this.watched.since);
  }

  /**
   * Sets the outcome so far of a call that may stay open. If the service is recovering, that outcome is reported after a
   * second, so that the call does not hold a probe.
   */
  private watch(outcome: Outcome): void {
    const { grant } = this;
    if (this.hasEnded || !grant) return;
    const call = this.endedNow(outcome);
    this.isQuiet = outcome === CANCELLED && !grant.ledger.history.streamsRespond(this.streamMethod);
    this.updateResting();
    const release = (): void => {
      if (performance.now() >= grant.ledger.history.streamsHangUntil) grant.settle(call);
    };
    clearTimeout(this.watched?.timer);
    const timer = grant.ledger.isRecovering(grant.terms) ? setTimeout(release, STREAM_WAIT_MS).unref() : undefined;
    this.watched = { call, since: performance.now(), timer };
  }

  /** Ends the call of a stream. A probe does not wait for an enclosing guard, which may run for as long as the stream. */
  established(): void {
    this.recordStream();
    const { grant } = this;
    if (!this.hasEnded && grant?.ledger.isRecovering(grant.terms)) grant.settle(this.endedNow(SUCCESS));
    this.report(SUCCESS);
  }

  /**
   * Like `established`, for a stream whose end can be seen. While it may yet break or stall, it is reported later. A
   * stream that this process serves has no reads, so it shares no habits with those of its name.
   */
  watchStream(role: "read" | "served"): StreamWatch | undefined {
    const { grant, choice } = this;
    if (this.hasEnded || !grant || grant.isUsed) {
      this.established();
      return undefined;
    }
    const { strikes } = grant.ledger.history;
    const stalls = role === "read" ? grant.ledger.history.stalls : new Stalls();
    const guards = this.sharingGuards();
    for (const guard of guards) guard.innerStalls = stalls;
    const isRecovering = grant.ledger.isRecovering(grant.terms);
    const isDistrusted = isRecovering && (stalls.isTroubled || stalls.isStalling);
    const isHeld = isDistrusted || strikes.defersStreams;
    const call =
      isHeld || (!isRecovering && stalls.habits.isPrompt) ? this.defer(grant, isHeld, isDistrusted) : undefined;
    if (!call) this.established();
    if (isDistrusted) for (const guard of guards) setTimeout(guard.releaseProbe.bind(guard, grant), EARLY_MS).unref();
    return new StreamWatch(strikes, stalls, call, () => {
      grant.isConfined = choice?.recordAgain(TIMEOUT) ?? false;
      if (guards.every(({ hasEnded, hasFailed }) => hasEnded && !hasFailed)) grant.reportAgain(this.endedNow(TIMEOUT));
    });
  }

  private sharingGuards(): Permit[] {
    return this.borrows && this.outer ? [this.outer, ...this.outer.sharingGuards()] : [];
  }

  /** Reports the probe of a stream that has ended, without waiting any longer for this guard. */
  private releaseProbe(grant: Grant): void {
    if (!this.hasEnded && !this.isLent && this.grant === grant && this.pending) grant.settle(this.pending);
  }

  /** Keeps the call of a stream open. If a distrusted probe's stream ends, a guard around it decides. */
  private defer(grant: Grant, isHeld: boolean, isDistrusted: boolean): DeferredCall {
    const { tookMs } = this.endedNow(SUCCESS);
    const setInFlight = (isInFlight: boolean): void => {
      this.isQuiet = !isInFlight;
      if (!this.hasEnded) this.updateResting();
    };
    this.recordResponse();
    clearTimeout(this.watched?.timer);
    setInFlight(false);
    grant.returnSlot();
    const report = (outcome: Outcome, isOpen: boolean): void => {
      const call = outcome === TIMEOUT ? this.endedNow(outcome) : { outcome, tookMs };
      // An enclosing guard may run for as long as the stream.
      const endsProbe = outcome === SUCCESS && (isOpen || !isDistrusted) && grant.ledger.isRecovering(grant.terms);
      if (endsProbe) grant.settle(call);
      this.end(outcome, call);
    };
    return { isHeld, isDistrusted, setInFlight, report };
  }

  /** Counts the call as a success, because another service continues it. Fallbacks still learn how it ends. */
  redirected(): void {
    if (!this.hasEnded) this.grant?.settle(this.endedNow(SUCCESS));
  }

  /** Ends the call. Only the first report counts. */
  report(outcome: Outcome): void {
    this.end(outcome, (outcome === CALLERS_ACT ? this.watched?.call : undefined) ?? this.endedNow(outcome));
  }

  private end(outcome: Outcome, call: Ended): void {
    if (this.hasEnded) return;
    const { outer, contender, grant: held } = this;
    if (contender?.hasLost) {
      outcome = CANCELLED;
      call = { outcome, tookMs: 0 };
      this.pending = undefined;
      this.choice?.recordLoss(contender.isOvertaken && contender.permit === this);
    }
    contender?.noteEnd(this, outcome);
    this.hasFailed = isFailure(outcome);
    if (this.hasFailed) this.innerStalls?.noteTrouble();
    let grant = held;
    this.onLeave?.();
    this.endWatch(outcome);
    if (call.outcome.result !== "success")
      this.tellFallbacks(outcome === CANCELLED && !this.hasBegun ? REFUSED : call.outcome);
    const own = call.outcome;
    // A rejection has cut the inner call short.
    if (outcome.result === "cancelled" && this.pending?.outcome.result === "abandoned") this.pending = undefined;
    if (!this.hasFailed || this.hasInnerFailure) {
      // An inner call that outlives this one, as a response body does, reports when it ends.
      if (this.isLent) grant = undefined;
      else call = this.pending ?? (this.hasInnerFailure ? { outcome: CANCELLED, tookMs: 0 } : call);
    }
    // An inner call has recorded its own answer, at the right time.
    if (call !== this.pending) this.scope?.record(this.agent, this.service, call.outcome);
    if (this.began > 0) this.attempt?.end(isFailure(own) ? own : call.outcome, this.began);
    if (this.choice || isFailure(call.outcome)) this.tellChoice(call.outcome, grant);
    this.choice?.end();
    this.slot?.end();
    // Otherwise each call that schedules the next one would keep all earlier ones in memory.
    this.enclosing = this.outer = this.onRejection = this.onLeave = this.signal = this.slot = undefined;
    this.hops = this.balanced = undefined;
    this.lenders = NO_SLOTS;
    this.hasEnded = true;
    if (!outer?.takeBack(this, grant, call)) grant?.settle(call);
  }

  /** Reports the instance of this call, or of the nearest related one around it. That must precede the service's report. */
  private tellChoice(outcome: Outcome, grant: Grant | undefined): void {
    if (!this.choice) this.outer?.tellChoice(outcome, grant);
    else if (this.choice.record(grant?.judge(outcome) ?? outcome) && grant) grant.isConfined = true;
  }

  /** Tells the enclosing calls with a policy's fallback that this one has begun, or has not succeeded. */
  private tellFallbacks(outcome?: Outcome): void {
    const { contender, service } = this;
    for (let outer = this.enclosing; outer; outer = outer.enclosing) {
      const calls = outer.innerCalls;
      if (calls && contender && outer.contender !== contender)
        contender.ifChosen(calls.note.bind(calls, service, outcome));
      else calls?.note(service, outcome);
    }
  }

  private endedNow(outcome: Outcome): Ended {
    // The agent judges these by their duration, so an estimate is better than none.
    const needsDuration = outcome.result === "abandoned" || outcome.kind === "pool_timeout";
    const hasDuration = this.isTimed || (needsDuration && this.began > 0);
    const tookMs = hasDuration ? (this.pausedAt || performance.now()) - this.began : 0;
    // The agent counts a longer success as a timeout, which a gRPC stream does not have.
    const isCapped = this.streamMethod && this.timeoutMs > 0 && outcome === SUCCESS;
    return { outcome, tookMs: isCapped ? Math.min(tookMs, this.timeoutMs) : tookMs };
  }

  /** Remembers if the outcome so far would have hidden a hanging service. */
  private endWatch({ result }: Outcome): void {
    if (!this.watched) return;
    clearTimeout(this.watched.timer);
    const hasWaited = performance.now() - this.watched.since >= STREAM_WAIT_MS;
    if (this.grant && hasWaited && (result === "timeout" || result === "abandoned"))
      this.grant.ledger.history.streamsHangUntil = performance.now() + HANG_MEMORY_MS;
  }

  /** Finds the nearest related permit, and takes what it holds unless a concurrent call has done so. */
  private borrow(): void {
    const outer = (this.outer = this.nearestRelated());
    if (!outer) return;
    this.waitedSignals = outer.waitedSignals;
    if (outer.isLent) return;
    if (outer.grant?.ledger.name === outer.service) outer.slot ??= this.agent.keepSlot?.(outer.grant);
    this.borrows = outer.isLent = true;
    this.hold(outer.grant, outer.pending, outer.sampled);
    if (!isBelow(outer.service, this.service)) return;
    // An outcome counts for a service and its ancestors.
    this.service = outer.service;
    this.honour = outer.honour ??= new Honour();
  }

  private nearestRelated(): Permit | undefined {
    for (let outer = this.enclosing; outer; outer = outer.enclosing) {
      const isRelated = isBelow(outer.service, this.service) || isBelow(this.service, outer.service);
      if (isRelated && !outer.hasEnded && outer.agent === this.agent) return outer;
    }
    return undefined;
  }

  private findLenders({ slot, lenders }: Permit): void {
    const slots = (slot ? [slot, ...lenders] : lenders).filter(({ hasEnded }) => !hasEnded);
    // A slot is not lent to a call of a parent's name, which would therefore wait for its own outer guard.
    if (this.waitMs > 0)
      this.service =
        slots.find(({ isScarce, service }) => isScarce && isBelow(service, this.service))?.service ?? this.service;
    this.lenders = slots.filter(({ service }) => isBelow(this.service, service));
  }

  /** Records the end of an inner call, and returns whether this permit will report it. */
  private takeBack(inner: Permit, grant: Grant | undefined, call: Ended): boolean {
    const hasFailed = isFailure(call.outcome);
    this.hasInnerFailure ||= inner.hasInnerFailure || hasFailed;
    if (!inner.borrows || this.hasEnded) return false;
    this.isLent = false;
    if (hasFailed) this.hold(undefined, undefined, 0);
    else if (call.outcome.result !== "cancelled") this.hold(grant, call, 0);
    else if (grant !== this.grant) this.hold(grant, undefined, inner.sampled);
    this.updateResting();
    this.yieldToWaiters();
    return !hasFailed;
  }

  private hold(grant: Grant | undefined, pending: Ended | undefined, sampled: number): void {
    this.grant = grant;
    this.pending = pending;
    this.sampled = sampled;
  }

  private accept(grant: Grant): void {
    if (this.choice) this.service = grant.ledger.name;
    grant.waitedSignals = this.waitedSignals;
    grant.honour = this.honour;
    if (this.honour) this.honour.isInUse = grant.terms.isHonoured === true;
    // The caller has left while the agent was asked.
    if (this.hasEnded) grant.settle(undefined);
    else if (this.borrows) this.outer?.hold(grant, undefined, 0);
    this.begin(grant, grant.began);
  }

  private begin(grant: Grant, began: number): void {
    this.hold(grant, undefined, 0);
    grant.renew();
    this.hasBegun = true;
    this.tellFallbacks();
    this.contender?.noteBegin(this);
    if (this.contender?.isSecond && this.contender.isRelated(this)) grant.earnsRetry = false;
    this.began = began;
    this.isTimed = grant.isTimed;
    this.timeoutMs = grant.terms.timeoutMs;
    this.mayRetry = grant.terms.mayRetry;
  }

  private reject(service: string, error: unknown): never {
    let outermost = this.enclosing;
    while (outermost) outermost = outermost.enclosing;
    const isAnnounced = outermost !== null && !this.hasEnded && error instanceof RejectedError;
    this.hasInnerFailure = true;
    this.report(CANCELLED);
    if (isAnnounced) this.agent.events.deliver({ type: "rejected", service, error });
    throw error;
  }
}

/** Whether a name is the ancestor itself or one of its descendants. */
export function isBelow(name: string, ancestor: string): boolean {
  return name.startsWith(ancestor) && (name.length === ancestor.length || name[ancestor.length] === "/");
}
