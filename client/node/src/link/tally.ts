// The decision for one service, and what has happened since the last batch.

import { performance } from "node:perf_hooks";

import { ALL_CALLS, type Decision, micros, reportLine, type Terms } from "../base/protocol";
import { sleep } from "../base/timers";
import type { PolicyFallback } from "../cache/fallback";
import { Grant, type Ledger } from "../call/grant";
import type { Balancer } from "../choose/balancer";
import type { State } from "../events";
import { CANCELLED, isFailure, type Outcome, SUCCESS, withStatusKind } from "../outcome/outcome";
import type { PoolUse } from "../pool/pool";
import type { WaitQueue } from "../wait/queue";
import type { History } from "./history";

/** Calls of a batch that are timed, and durations in one line. */
const TIMED_MAX = 32;
/** How long a permit covers inner calls: the lease of a probe, or much less once the breaker is open. */
const LEASE_MS = 30_000;
const LEASE_WHILE_OPEN_MS = 1000;

/** The line of one call, or of a run of successes. */
export interface Report {
  readonly service: string;
  readonly outcome: Outcome;
  readonly calls: number;
  readonly isPermit: boolean;
  readonly line: string;
}

/** Collects the next batch. */
export interface Outbox {
  enlist(tally: Tally): void;
  /** Appends a report, if there is room. */
  append(report: Report): void;
  sendSoon(): void;
}

/** The counts of a `used` line. */
class Counts {
  allowed = 0;
  rejected = 0;
  fallbacks = 0;
  answered = 0;
  usesPolicy = false;
  policyFallbacks = 0;
  policyAnswered = 0;
}

export class Tally implements Ledger {
  decision: Decision | undefined;
  /** The last known timeout, which still applies without an agent. */
  timeoutMs = 0;
  /** From the agent's latest line, also if the service has no subscription. */
  mayRetry = true;
  lastState: State = "unknown";
  /** Whether the last decision was open or half-open. This outlasts the connection. */
  wasOpen = false;
  /** Until when calls that a drill has delayed may hold workers. */
  drilledUntil = 0;
  /** The failures and timeouts in a row since a call last asked the agent. */
  unconfirmedFailures = 0;
  policy: PolicyFallback | undefined;
  balancer: Balancer | undefined;
  shortWaits: WaitQueue | undefined;
  jobs: WaitQueue | undefined;
  usedAt = performance.now();
  private counts = new Counts();
  private inFlight = 0;
  private isListed = false;
  /** The decision may not show the result of a probe yet. */
  private hasEndedPermit = false;
  private credit = 0;
  private lastTimedStart = 0;
  /** The success that has last excused a hedged call. */
  private usedSuccess: History["lastSuccess"];
  // The current run of successes.
  private ticket = "";
  private successes = 0;
  private durations: number[] = [];

  constructor(
    readonly name: string,
    private readonly outbox: Outbox,
    readonly history: History,
    readonly use: PoolUse,
  ) {}

  /** Counts a call that needs no permit. Only a sample is timed, which keeps batches small. */
  allow(terms: Terms, timesAll: boolean): Grant {
    const isTimed = this.changing().allowed++ < TIMED_MAX || timesAll || !this.use.isAmple;
    this.inFlight++;
    if (isTimed) this.lastTimedStart = performance.now();
    return new Grant(this, terms, this.lastTimedStart, isTimed);
  }

  /** Whether a call is within the share, or must ask the agent although the share is zero. */
  selects(share: number): boolean {
    const mustAsk = share === 0 && this.hasEndedPermit;
    this.hasEndedPermit = false;
    this.credit = (this.credit % ALL_CALLS) + share;
    return this.credit >= ALL_CALLS || mustAsk;
  }

  /** Accepts the agent's permit. */
  permit(terms: Terms, began: number): Grant {
    this.mayRetry = terms.mayRetry;
    return new Grant(this, terms, began);
  }

  /** Injects a drill's delay. The call itself follows it. */
  waitForDrill(delayMs: number): Promise<void> {
    this.drilledUntil = performance.now() + delayMs + 1000;
    return sleep(delayMs);
  }

  /** Returns the counts of the next batch. */
  changing(): Counts {
    if (!this.isListed) this.outbox.enlist(this);
    this.isListed = true;
    return this.counts;
  }

  addInFlight(calls: number): void {
    this.changing();
    this.inFlight += calls;
  }

  /** Repeats the count of calls in flight. They age only while the agent knows that this process runs. */
  confirmInFlight(): void {
    if (this.inFlight > 0) this.changing();
  }

  isCurrent({ terms, began }: Grant): boolean {
    const { decision } = this;
    if (terms.isHonoured) return decision?.state !== "forced_open";
    if (!terms.isPermit)
      return decision?.terms.ticket === terms.ticket || (!decision && performance.now() - began < LEASE_MS);
    const rejection = decision?.terms.share === 0 ? decision.rejection() : undefined;
    if (rejection?.evidence === "operator") return false;
    return performance.now() - began < (rejection?.state === "open" ? LEASE_WHILE_OPEN_MS : LEASE_MS);
  }

  isRecovering({ isPermit, mayRetry }: Terms): boolean {
    return isPermit && (!mayRetry || ["half_open", "ramping"].includes(this.decision?.rejection().state ?? ""));
  }

  report(terms: Terms, outcome: Outcome, tookMs: number, earnsRetry = true): Outcome {
    this.changing();
    if (terms.isPermit) this.hasEndedPermit = true;
    else this.inFlight--;
    const { result } = outcome;
    if (result === "success") this.unconfirmedFailures = 0;
    else if (result === "failure" || result === "timeout") this.unconfirmedFailures++;
    if (result !== "cancelled" && earnsRetry) this.history.earnRetry();
    this.history.retries.recordCall(outcome, tookMs);
    if (result === "failure" || (terms.isPermit && result === "success")) this.history.streamsHangUntil = 0;
    if (result === "success" && tookMs) this.history.lastSuccess = { tookMs, ended: performance.now() };
    if (result === "success" && !terms.isPermit) {
      if (terms.ticket !== this.ticket || (tookMs && this.durations.length === TIMED_MAX)) this.endRun();
      this.ticket = terms.ticket;
      this.successes++;
      if (tookMs) this.durations.push(tookMs);
      return outcome;
    }
    const reported = result === "abandoned" && this.isHedged(tookMs) ? CANCELLED : outcome;
    // Outcomes keep their order, because consecutive failures matter.
    this.endRun();
    const line = reportLine(this.name, terms.ticket, withStatusKind(reported), tookMs);
    this.outbox.append({ service: this.name, outcome: reported, calls: 1, isPermit: terms.isPermit, line });
    // A burst at a process's start gets many permits, although no call will wait for them.
    const isAwaited = terms.isPermit && !(result === "success" && this.decision?.allowsAll);
    if (isAwaited || isFailure(outcome) || result === "abandoned") this.outbox.sendSoon();
    return reported;
  }

  /** Ends the batch, and returns the line with its counts. */
  drain(): string {
    const { allowed, rejected, fallbacks, answered, usesPolicy, policyFallbacks, policyAnswered } = this.counts;
    const policy = usesPolicy ? `\t1\t${policyFallbacks}\t${policyAnswered}` : "";
    this.usedAt = performance.now();
    if (allowed + rejected > 0) this.use.noteCalls();
    this.endRun();
    this.balancer?.reports?.appendSuccesses();
    this.counts = new Counts();
    this.isListed = false;
    const inFlight = this.inFlight - this.history.queue.excluded;
    return `used\t${this.name}\t${allowed}\t${rejected}\t${inFlight}\t${fallbacks}\t${answered}${policy}\n`;
  }

  /** Whether a call was dropped right after its start, or right after a later call was answered. Each answer excuses one. */
  private isHedged(tookMs: number): boolean {
    if (tookMs < 5) return true;
    const success = this.history.lastSuccess;
    if (!success || success === this.usedSuccess) return false;
    this.usedSuccess = success;
    return performance.now() - success.ended < 1 && success.tookMs < tookMs;
  }

  private endRun(): void {
    if (this.successes === 0) return;
    const line = `succeeded\t${this.name}\t${this.ticket}\t${this.successes}\t${this.durations.map(micros).join()}\n`;
    this.outbox.append({ service: this.name, outcome: SUCCESS, calls: this.successes, isPermit: false, line });
    this.successes = 0;
    this.durations = [];
  }
}
