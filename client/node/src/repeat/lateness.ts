// When a service's repeatable call is late, and whether repeating late calls helps. All libraries share this rule.

const ANSWERS_MAX = 100;
const ANSWERS_PER_UPDATE = 10;
const LATE_FACTOR = 1.5;
const LATE_MIN_MS = 10;
// The credit is in fiftieths of a second attempt.
const CREDIT_MAX = 250;
const ATTEMPT_COST = 50;
const WIN_CREDIT = 150;
const SUCCESS_CREDIT = 1;

export class Lateness {
  lateMs = Infinity;
  private readonly durations: number[] = [];
  private next = 0;
  private credit = CREDIT_MAX;

  get hasCredit(): boolean {
    return this.credit >= ATTEMPT_COST;
  }

  recordSuccess(tookMs: number): void {
    this.earn(SUCCESS_CREDIT);
    this.durations[this.next] = tookMs;
    this.next = (this.next + 1) % ANSWERS_MAX;
    if (this.next % ANSWERS_PER_UPDATE > 0) return;
    const sorted = Float64Array.from(this.durations).sort();
    const p90 = sorted[Math.floor(((sorted.length - 1) * 9) / 10)] ?? 0;
    this.lateMs = Math.max(LATE_FACTOR * p90, LATE_MIN_MS);
  }

  spend(): void {
    this.credit -= ATTEMPT_COST;
  }

  refund(): void {
    this.earn(ATTEMPT_COST);
  }

  recordWin(): void {
    this.earn(WIN_CREDIT);
  }

  private earn(credit: number): void {
    this.credit = Math.min(this.credit + credit, CREDIT_MAX);
  }
}
