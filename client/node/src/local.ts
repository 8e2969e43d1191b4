// The breakers that decide calls while no agent answers.

import { performance } from "node:perf_hooks";

import { SERVICES_MAX, unguardedTerms } from "./base/protocol";
import { clearTimeout, setTimeout, TIMER_MAX_MS } from "./base/timers";
import { Grant, type Ledger } from "./call/grant";
import type { Events, State } from "./events";
import type { Tally } from "./link/tally";
import { CANCELLED, type Outcome } from "./outcome/outcome";
import { RejectedError } from "./outcome/rejected";

// An abandoned call is a timeout after twice the latest latency, within these bounds.
const HANG_MIN_MS = 90;
const HANG_MAX_MS = 1000;
/** The widest fan-out that recovers. */
const PROBES_MAX = 1024;

export interface LocalBreakerOptions {
  /** How many consecutive failures or timeouts open a service's in-process breaker. The default is 5. */
  readonly failures?: number;
  /** How long an open breaker rejects calls before it allows a probe. The default is 5000. */
  readonly waitMs?: number;
}

export class LocalBreakers {
  private readonly settings: Required<LocalBreakerOptions>;
  private readonly breakers = new Map<string, Breaker>();

  constructor(
    { failures = 5, waitMs = 5000 }: LocalBreakerOptions,
    private readonly events: Events,
  ) {
    if (!(failures >= 1 && waitMs > 0 && Number.isFinite(waitMs)))
      throw new RangeError(
        `localBreaker needs at least 1 failure and a finite wait above 0, not ${failures} and ${waitMs}`,
      );
    this.settings = { failures, waitMs };
  }

  /** Grants a call or throws a `RejectedError`. The tally gets the outcome too, for the agent's return. */
  admit(tally: Tally): Grant {
    const admitting = this.admitting(tally).map((breaker) => ({ breaker, generation: breaker.generation }));
    const current = (): typeof admitting =>
      admitting.filter(
        ({ breaker, generation }) => breaker.generation === generation && this.breakers.get(breaker.name) === breaker,
      );
    const isProbe = admitting.some(({ breaker }) => breaker.state !== "closed");
    const grant = tally.allow(unguardedTerms(tally.timeoutMs), true);
    const ledger: Ledger = {
      name: tally.name,
      history: tally.history,
      addInFlight: tally.addInFlight.bind(tally),
      isRecovering: () => isProbe,
      isCurrent: () => current().length > 0,
      report: (_, outcome, tookMs, earnsRetry) => {
        const counted = tally.report(grant.terms, outcome, tookMs, earnsRetry);
        for (const { breaker } of current()) {
          breaker.record(performance.now(), admitted.isConfined ? CANCELLED : outcome, tookMs);
          this.events.observe(breaker.name, breaker.state);
          if (breaker.state === "open") this.refresh(breaker);
        }
        return counted;
      },
    };
    const admitted = new Grant(ledger, { ...grant.terms, isPermit: isProbe, mayRetry: !isProbe }, grant.began);
    return admitted;
  }

  state({ name, wasOpen }: Tally): State {
    const breaker = this.breakers.get(name);
    if (breaker) return this.refresh(breaker);
    return wasOpen ? "half_open" : "closed";
  }

  discard(): void {
    if (this.breakers.size > 0) for (const service of this.breakers.keys()) this.remove(service);
  }

  private remove(service: string): void {
    clearTimeout(this.breakers.get(service)?.timer);
    this.breakers.delete(service);
  }

  /** Returns the present state and tells the listeners. A timer does so again at the end of a wait. */
  private refresh(breaker: Breaker): State {
    const now = performance.now();
    breaker.advance(now);
    this.events.observe(breaker.name, breaker.state);
    if (breaker.state === "open" && !breaker.timer) {
      const waitMs = Math.min(Math.ceil(breaker.until - now), TIMER_MAX_MS);
      breaker.timer = setTimeout(() => {
        breaker.timer = undefined;
        this.refresh(breaker);
      }, waitMs).unref();
    }
    return breaker.state;
  }

  private admitting({ name: service, wasOpen }: Tally): Breaker[] {
    const now = performance.now();
    const own = this.breakers.get(service) ?? new Breaker(service, this.settings, wasOpen ? "half_open" : "closed");
    this.breakers.set(service, own);
    if (this.breakers.size > SERVICES_MAX) this.remove(this.breakers.keys().next().value ?? "");
    if (!own.admits(now)) {
      const cause = own.isInherited ? "as the agent's was" : `after ${this.settings.failures} failures in a row`;
      const reason = `the local breaker is open ${cause}, and no agent answers`;
      const retryAfterMs = Math.ceil(own.until - now);
      throw new RejectedError({ service, state: "open", code: "local_breaker", reason, evidence: "own", retryAfterMs });
    }
    this.events.observe(service, own.state);
    const admitting = [own];
    // A parent's guard hands its probe over to the guard of an instance.
    for (let end = service.indexOf("/"); end > 0; end = service.indexOf("/", end + 1)) {
      const parent = this.breakers.get(service.slice(0, end));
      if (parent?.state === "half_open" && parent.admits(now)) admitting.push(parent);
    }
    return admitting;
  }
}

class Breaker {
  timer: NodeJS.Timeout | undefined;
  /** Whether it continues an outage that the agent has found. */
  isInherited: boolean;
  generation = 0;
  /** When the next probe is due. */
  until = 0;
  private failures = 0;
  private probes = 0;
  private probesMax = 1;
  /** Whether a call was rejected since the latest probe began. */
  private hasRejected = false;
  private hangMs = HANG_MIN_MS;
  private answeredAt = -Infinity;

  constructor(
    readonly name: string,
    private readonly settings: Required<LocalBreakerOptions>,
    public state: "closed" | "open" | "half_open",
  ) {
    this.isInherited = state !== "closed";
  }

  advance(now: number): void {
    if (this.state === "open" && now >= this.until) this.enter("half_open", now);
  }

  admits(now: number): boolean {
    if (this.state === "closed") return true;
    this.advance(now);
    if (now >= this.until) this.probes = 0;
    this.hasRejected = this.state === "open" || this.probes >= this.probesMax;
    if (this.hasRejected) return false;
    this.probes++;
    this.until = now + this.settings.waitMs;
    return true;
  }

  record(now: number, { result, kind }: Outcome, tookMs: number): void {
    const hasHung = tookMs >= this.hangMs && now - this.answeredAt >= tookMs;
    const isExcused = kind === "pool_timeout" && now - this.answeredAt < tookMs;
    if (result === "success" || result === "ignored") {
      this.failures = 0;
      this.answeredAt = now;
      this.hangMs = Math.min(Math.max(2 * tookMs, HANG_MIN_MS), HANG_MAX_MS);
      if (this.state !== "closed") this.enter("closed", now);
    } else if (result === "cancelled" || isExcused || (result === "abandoned" && !hasHung)) {
      this.probes = Math.max(this.probes - 1, 0);
      // The probe may have needed the rejected calls, as a fan-out does.
      if (this.hasRejected) this.probesMax = Math.min(2 * this.probesMax, PROBES_MAX);
      this.hasRejected = false;
    } else {
      if (result !== "throttled") this.failures++;
      if (this.state !== "closed" || this.failures >= this.settings.failures) this.enter("open", now);
    }
  }

  private enter(state: Breaker["state"], now: number): void {
    this.state = state;
    this.until = now + this.settings.waitMs;
    this.generation++;
    this.failures = 0;
    this.probes = 0;
    this.probesMax = 1;
    this.isInherited &&= state !== "closed";
  }
}
