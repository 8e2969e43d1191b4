// What the streams of one name usually do. tests/data/stream_habits.json has the exact rules.

const PROMPT_MS = 5000;
const PROMPT_RUN = 5;
const RUN_AFTER_LATE = -15;
const ENDS_NEEDED = 5;
const ENDS_MAX = 10;
const FADING = 0.95;
const PATIENCE_MIN_MS = 500;
const SILENCE_MIN_MS = 1000;
const MEMORY_MS = 3_600_000;

export class Habits {
  private run = 0;
  private ends = 0;
  private longestFirstMs = 0;
  private longestPauseMs = 0;
  private forgetsAt = Infinity;

  /** Returns these habits, or new ones if they are outdated. */
  at(now: number): Habits {
    return now < this.forgetsAt ? this : new Habits();
  }

  get isPrompt(): boolean {
    return this.run >= PROMPT_RUN;
  }

  get endsByItself(): boolean {
    return this.ends >= ENDS_NEEDED;
  }

  /** A longer wait for the first data is unusual. */
  get patienceMs(): number {
    return Math.max(2 * this.longestFirstMs, PATIENCE_MIN_MS);
  }

  /** A longer wait for later data is unusual. */
  get silenceMs(): number {
    return Math.max(4 * this.longestPauseMs, SILENCE_MIN_MS);
  }

  recordFirstData(waitedMs: number, now: number): void {
    this.forgetsAt = now + MEMORY_MS;
    this.longestPauseMs *= FADING;
    if (waitedMs > PROMPT_MS) {
      this.run = RUN_AFTER_LATE;
    } else {
      this.run = Math.min(this.run + 1, PROMPT_RUN);
      this.longestFirstMs = Math.max(waitedMs, FADING * this.longestFirstMs);
    }
  }

  /** Records a stream that has ended without data. */
  recordQuiet(waitedMs: number): void {
    if (waitedMs > PROMPT_MS) this.run = RUN_AFTER_LATE;
  }

  recordPause(waitedMs: number): void {
    this.longestPauseMs = Math.max(this.longestPauseMs, waitedMs);
  }

  recordEnd(end: "finished" | "interrupted"): void {
    this.ends = end === "finished" ? Math.min(this.ends + 1, ENDS_MAX) : Math.max(this.ends - 1, 0);
    if (end === "interrupted" && !this.endsByItself) this.run = Math.min(this.run, 0);
  }
}
