// The right to report a call, and the receiver of that report.

import { performance } from "node:perf_hooks";

import { type Terms, unguardedTerms } from "../base/protocol";
import type { History } from "../link/history";
import { ABANDONED, CANCELLED, type Outcome, POOL_TIMEOUT } from "../outcome/outcome";
import type { Worker } from "../pool/worker";
import type { Honour } from "./honour";

/** Receives the outcomes of one service. */
export interface Ledger {
  readonly name: string;
  /** Returns the outcome as it was counted. */
  report(terms: Terms, outcome: Outcome, tookMs: number, earnsRetry?: boolean): Outcome;
  addInFlight?(calls: number): void;
  /** Whether a grant still allows an inner call. */
  isCurrent(grant: Grant): boolean;
  /** Whether these are the terms of a probe or of a call in a ramp. */
  isRecovering(terms: Terms): boolean;
  readonly history: History;
}

/** The right to report one call. */
export class Grant {
  isUsed = false;
  worker: Worker | undefined = undefined;
  /** The caller's signals, if a wait has used part of their time. */
  waitedSignals: readonly AbortSignal[] | undefined = undefined;
  honour: Honour | undefined = undefined;
  /** Whether its failure is that of one instance among usable ones. */
  isConfined = false;
  /** False for a second attempt. */
  earnsRetry = true;
  /** Whether its failure says nothing about the service. It is still a failure for fallbacks, retries and outer guards. */
  isExcused = false;
  private isResting = false;
  /** Where its HTTP request waits, if it has one, and since when. */
  private place: "queued" | "sent" | undefined = undefined;
  private placedAt = 0;
  /** The time that the request has spent in its client's queue. */
  private queuedMs = 0;

  constructor(
    readonly ledger: Ledger,
    public terms: Terms,
    /** If the call is not timed, this is the start of an earlier call of its batch. */
    readonly began: number,
    readonly isTimed = true,
  ) {}

  /**
   * Whether it allows an inner call. After an earlier inner call, only the permit of a recovering service does, because
   * a second one might be rejected halfway through the outer call.
   */
  covers(service: string, earlier: Ended | undefined): boolean {
    const { terms, ledger } = this;
    if (earlier && (!terms.isPermit || terms.mayRetry || earlier.outcome.result === "abandoned")) return false;
    return ledger.name === service && !this.isUsed && ledger.isCurrent(this);
  }

  /** Sets whether the call is open without waiting for the service. The agent would take it for a hang. */
  setResting(isResting: boolean): void {
    if (isResting === this.isResting || this.isUsed) return;
    this.countPlace(-1);
    this.isResting = isResting;
    this.countPlace(1);
    this.worker?.setResting(isResting);
    if (!this.terms.isPermit) this.ledger.addInFlight?.(isResting ? -1 : 1);
  }

  /** Sets whether its request waits for a connection of the client's own pool. It keeps its worker meanwhile. */
  setQueued(isQueued: boolean): void {
    const place = isQueued ? "queued" : "sent";
    if (place === this.place) return;
    const now = performance.now();
    if (this.place === "queued") this.queuedMs += now - this.placedAt;
    this.countPlace(-1);
    this.place = place;
    this.placedAt = now;
    this.countPlace(1);
  }

  /** Forgets the request of an earlier inner call. */
  renew(): void {
    if (!this.place) return;
    this.countPlace(-1);
    this.place = undefined;
    this.queuedMs = 0;
  }

  private countPlace(change: 1 | -1): void {
    if (!this.place || this.isResting || this.isUsed) return;
    // The agent itself counts a call with a permit.
    if (this.place === "sent" || !this.terms.isPermit) this.ledger.history.queue[this.place] += change;
  }

  /** Returns the permit of a closed breaker, which would stay in flight. The call is then reported without one. */
  returnSlot(): void {
    if (this.isUsed || this.ledger.isRecovering(this.terms)) return;
    if (this.terms.isPermit) {
      this.ledger.report(this.terms, CANCELLED, 0);
      this.terms = unguardedTerms(this.terms.timeoutMs);
      if (!this.isResting) this.ledger.addInFlight?.(1);
    }
    this.worker?.returnSlot();
  }

  /** Adds a report without a permit for a call that has ended. */
  reportAgain({ outcome, tookMs }: Ended): void {
    this.ledger.addInFlight?.(1);
    this.ledger.report(unguardedTerms(0), outcome, tookMs, false);
  }

  /** Reports a call, or returns the grant unused. */
  settle(call: Ended | undefined): void {
    this.setResting(false);
    if (!this.isUsed) this.report(call?.outcome ?? CANCELLED, call?.tookMs ?? 0);
  }

  /** Returns how an outcome counts. A deadline that ran during a wait in this process is not the service's timeout. */
  judge(outcome: Outcome): Outcome {
    const { result } = outcome;
    if (result === "success") return outcome;
    const placedMs = this.place ? performance.now() - this.placedAt : Infinity;
    if (this.place === "queued" && result === "timeout")
      return this.ledger.history.queue.stalls(placedMs) ? POOL_TIMEOUT : CANCELLED;
    if (this.isExcused || (this.place === "queued" && result === "abandoned")) return CANCELLED;
    if (result !== "timeout") return outcome;
    return this.queuedMs > placedMs || this.waitedSignals?.some(({ aborted }) => aborted) ? ABANDONED : outcome;
  }

  /** Reports a call that is in flight. */
  report(outcome: Outcome, tookMs: number): void {
    const judged = this.judge(outcome);
    if (this.place) {
      // The agent judges these by their duration, even if the call is not timed.
      if (judged === POOL_TIMEOUT || judged === ABANDONED) tookMs ||= this.queuedMs + performance.now() - this.placedAt;
      if (tookMs) tookMs = Math.max(tookMs - this.queuedMs, Number.EPSILON);
      this.countPlace(-1);
    }
    this.isUsed = true;
    const counted = this.ledger.report(this.terms, judged, tookMs, this.earnsRetry);
    this.worker?.end(counted, tookMs);
    this.honour?.record(this.terms, counted);
  }
}

export interface Ended {
  readonly outcome: Outcome;
  readonly tookMs: number;
}
