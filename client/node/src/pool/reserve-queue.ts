// A port of client/src/reserve/queue.rs, which explains the fields and constants.

import { unscopedWaiting, type Usage } from "./reserve-usage";

const BURST_MIN_MS = 20;
const QUIET_GAPS = 20;
const GAPS_PER_CALL = 3;

/** Estimates whether the waiting calls without a scope are a fan-out, whose number settles. */
export class Queue {
  peak = 0;
  settlesAt = 0;
  private gapMin = Infinity;

  constructor(readonly since: number) {}

  follow(now: number, usage: Usage): void {
    const waiting = unscopedWaiting(usage);
    const width = usage.own + waiting;
    if (waiting <= 0 || width < usage.workers || width <= this.peak) return;
    const gap = (now - this.since + BURST_MIN_MS) / waiting;
    this.gapMin = Math.min(this.gapMin, gap);
    const delayed = this.peak > 0 ? this.settlesAt + this.gapMin * GAPS_PER_CALL * (width - this.peak) : Infinity;
    this.settlesAt = Math.min(now + gap * QUIET_GAPS, delayed);
    this.peak = width;
  }

  /** A queue also stops growing once its calls are allowed or rejected, so some must still wait. */
  hasSettled(now: number, usage: Usage, patience: number): boolean {
    return this.peak > 0 && unscopedWaiting(usage) > 0 && this.settlesAt <= Math.min(now, this.since + patience);
  }
}
