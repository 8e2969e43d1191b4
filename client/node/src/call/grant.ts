// The right to report a call, and the receiver of that report.

import { type Terms, unguardedTerms } from "../base/protocol";
import type { History } from "../link/history";
import { ABANDONED, CANCELLED, type Outcome } from "../outcome/outcome";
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
  private isResting = false;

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
    this.isResting = isResting;
    this.worker?.setResting(isResting);
    if (!this.terms.isPermit) this.ledger.addInFlight?.(isResting ? -1 : 1);
  }

  /** Returns the permit of a closed breaker, which would stay in flight. The call is then reported without one. */
  returnSlot(): void {
    if (this.isUsed || !this.terms.isPermit || this.ledger.isRecovering(this.terms)) return;
    this.ledger.report(this.terms, CANCELLED, 0);
    this.worker?.returnSlot();
    this.terms = unguardedTerms(this.terms.timeoutMs);
    if (!this.isResting) this.ledger.addInFlight?.(1);
  }

  /** Reports a call, or returns the grant unused. */
  settle(call: Ended | undefined): void {
    this.setResting(false);
    if (!this.isUsed) this.report(call?.outcome ?? CANCELLED, call?.tookMs ?? 0);
  }

  /** A deadline that ran during the wait is not the service's timeout. */
  judge(outcome: Outcome): Outcome {
    return outcome.result === "timeout" && this.waitedSignals?.some(({ aborted }) => aborted) ? ABANDONED : outcome;
  }

  /** Reports a call that is in flight. */
  report(outcome: Outcome, tookMs: number): void {
    this.isUsed = true;
    const counted = this.ledger.report(this.terms, this.judge(outcome), tookMs, this.earnsRetry);
    this.worker?.end(counted, tookMs);
    this.honour?.record(this.terms, counted);
  }
}

export interface Ended {
  readonly outcome: Outcome;
  readonly tookMs: number;
}
