// A test double for applications.

import { performance } from "node:perf_hooks";

import { Log } from "./base/log";
import { checkName } from "./base/name";
import { honouredTerms, type Terms, unguardedTerms } from "./base/protocol";
import { NO_RULE, PolicyFallback } from "./cache/fallback";
import { Grant, type Ledger } from "./call/grant";
import { type Agent, isBelow } from "./call/permit";
import { Balancer } from "./choose/balancer";
import { FULL, GUARDED, REJECTING, type Weight } from "./choose/pick";
import { Client } from "./client";
import { Events, type State } from "./events";
import { History } from "./link/history";
import type { Outcome } from "./outcome/outcome";
import { RejectedError } from "./outcome/rejected";
import type { Caller } from "./pool/worker";
import type { Service } from "./service";
import type { WaitOptions } from "./wait-option";

/** A client without an agent, whose breakers the test controls. Every change applies to the very next call. */
export class FakeClient extends Client {
  private readonly fake: FakeAgent;

  /** Creates a fake whose breakers are all closed. Its calls never wait. */
  constructor(options?: WaitOptions) {
    const fake = new FakeAgent();
    super(options, fake);
    this.fake = fake;
  }

  /**
   * Returns the service with this name. Like all methods of the fake, it throws a `RangeError` for an invalid name,
   * which a real agent would refuse.
   */
  override service(name: string, options?: WaitOptions): Service {
    checkName(name);
    return super.service(name, options);
  }

  /** Rejects all calls to a service and its endpoints, with a `retryAfterMs` of 30 seconds. */
  openBreaker(service: string): void {
    Object.assign(this.fake.breaker(service), { isOpen: true, isForced: true });
    this.fake.announce();
  }

  /** Allows the calls to a service again. */
  closeBreaker(service: string): void {
    Object.assign(this.fake.breaker(service), { isOpen: false, isForced: false, failures: 0 });
    this.fake.announce();
  }

  /** Opens a service's breaker after this many failures or timeouts in a row. */
  openAfter(service: string, failures: number): void {
    this.fake.breaker(service).threshold = failures;
  }

  /** Gives a service the fallback `cached_response`. */
  cacheResponses(service: string, maxAgeMs: number, { maxEntries = 1000, maxBytes = 16 << 20 } = {}): void {
    this.fake.usePolicy(service).update({ ...NO_RULE, strategy: "cached_response", maxAgeMs, maxEntries, maxBytes });
  }

  /** Gives a service the fallback `default_value`. */
  defaultValue(service: string, value: unknown): void {
    this.fake.usePolicy(service).update({ ...NO_RULE, strategy: "default_value", json: JSON.stringify(value) });
  }

  /** Returns the outcomes of the calls to a service, in order. */
  outcomes(service: string): Outcome[] {
    return [...this.fake.breaker(service).outcomes];
  }

  /** Returns how many calls to a service were rejected. */
  rejections(service: string): number {
    return this.fake.breaker(service).rejections;
  }
}

class FakeAgent implements Agent {
  readonly counters = { unguarded: 0, outcomesLost: 0 };
  readonly log = new Log(console);
  readonly events = new Events(this.log);
  readonly fellBack = (): undefined => undefined;
  readonly flush = (): Promise<boolean> => Promise.resolve(true);
  readonly close = (): Promise<void> => Promise.resolve();
  private readonly breakers = new Map<string, FakeBreaker>();

  breaker(service: string): FakeBreaker {
    const breaker = this.breakers.get(service) ?? new FakeBreaker(service, this);
    this.breakers.set(service, breaker);
    this.events.observe(service, this.stateOf(service));
    return breaker;
  }

  announce(): void {
    for (const service of this.breakers.keys()) this.events.observe(service, this.stateOf(service));
  }

  usePolicy(service: string): PolicyFallback {
    return this.breaker(service).policy;
  }

  history(service: string): History {
    return this.breaker(service).history;
  }

  takeRetry(service: string, isQuickFailure: boolean): boolean {
    const history = this.history(service);
    return !this.rejecting(service) && (history.spendRetry() || (isQuickFailure && history.retries.earned.spend(true)));
  }

  state(service: string): Promise<State> {
    return Promise.resolve(this.stateOf(this.breaker(service).name));
  }

  private stateOf(service: string): State {
    return this.rejecting(service) ? "open" : "closed";
  }

  private rejecting(service: string): FakeBreaker | undefined {
    return [...this.breakers.values()].find(({ isOpen, name }) => isOpen && isBelow(service, name));
  }

  balancer(service: string): Balancer {
    return (this.breaker(service).balancer ??= new Balancer(service, this));
  }

  weightByBreaker(endpoint: string): Weight {
    const breaker = this.breakers.get(endpoint);
    if (breaker?.isOpen) return REJECTING;
    return breaker && breaker.threshold < Infinity ? GUARDED : FULL;
  }

  isClosed(service: string): boolean {
    return !this.rejecting(service);
  }

  acquireSpare(service: string, caller: Caller): Promise<Grant | undefined> {
    return Promise.resolve(
      this.isClosed(caller.choice?.target() ?? service) ? this.acquire(service, 0, caller) : undefined,
    );
  }

  acquire(called: string, _: number, { isHonoured, choice }: Caller): Grant {
    const service = choice?.target() ?? called;
    const open = this.rejecting(service);
    if (!open) return new Grant(this.breaker(service), unguardedTerms(0), performance.now());
    if (isHonoured && !open.isForced) return new Grant(this.breaker(service), honouredTerms(0), performance.now());
    this.breaker(service).rejections++;
    const reason = "opened by the test";
    throw new RejectedError({
      service: open.name,
      state: "open",
      code: "test",
      reason,
      evidence: "own",
      retryAfterMs: 30_000,
    });
  }
}

class FakeBreaker implements Ledger {
  isOpen = false;
  isForced = false;
  threshold = Infinity;
  failures = 0;
  rejections = 0;
  balancer: Balancer | undefined;
  readonly outcomes: Outcome[] = [];
  readonly history = new History();
  readonly policy: PolicyFallback;
  readonly isRecovering = (): boolean => false;
  readonly isCurrent = (): boolean => !this.isOpen;

  constructor(
    readonly name: string,
    private readonly agent: FakeAgent,
  ) {
    checkName(name);
    this.policy = new PolicyFallback(name, agent.log);
  }

  report(_: Terms, outcome: Outcome, tookMs: number, earnsRetry = true): Outcome {
    const { result } = outcome;
    if (result !== "cancelled") {
      this.outcomes.push(outcome);
      if (earnsRetry) this.history.earnRetry();
      this.history.retries.recordCall(outcome, tookMs);
    }
    if (result === "success") {
      this.failures = 0;
      this.history.lastSuccess = { tookMs, ended: performance.now() };
    }
    if ((result === "failure" || result === "timeout") && ++this.failures >= this.threshold) {
      this.isOpen = true;
      this.agent.announce();
    }
    return outcome;
  }
}
