// Allows retries beyond the budget while they help. All libraries share this rule.

import { isFailure, type Outcome } from "../outcome/outcome";

const RETRY_COST = 50;
const BALANCE_MAX = 500;
const SUCCESS_SCORE = 4;
const SCORE_MAX = 20;
const RUN_MAX = 10;

export class EarnedRetries {
  private balance = 3 * RETRY_COST;
  /** Positive while retries succeed. */
  private score = 0;
  /** The failures in a row. A service that has never succeeded counts as dead. */
  private run = RUN_MAX;

  recordCall(outcome: Outcome): void {
    if (outcome.result === "success") {
      this.run = 0;
      this.balance = Math.min(this.balance + (this.score > 0 ? RETRY_COST : 1), BALANCE_MAX);
    } else if (isFailure(outcome)) {
      this.run = Math.min(this.run + 1, RUN_MAX);
    }
  }

  /** Records how the retry of a quick failure has ended. */
  recordRetry(hasSucceeded: boolean): void {
    this.score = hasSucceeded ? Math.min(this.score + SUCCESS_SCORE, SCORE_MAX) : Math.max(this.score - 1, 0);
  }

  /** Takes one retry, if it is earned. While the agent allows retries, the budget pays for the trials. */
  spend(mayRetry: boolean): boolean {
    if (this.balance < RETRY_COST || this.run >= RUN_MAX || (this.score === 0 && mayRetry)) return false;
    this.balance -= RETRY_COST;
    return true;
  }

  refund(): void {
    this.balance = Math.min(this.balance + RETRY_COST, BALANCE_MAX);
  }
}
