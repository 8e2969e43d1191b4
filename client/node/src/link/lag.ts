// Measures how late the event loop runs, so that the agent does not blame a service for this process's own delays.

import { performance } from "node:perf_hooks";

import { setTimeout } from "../base/timers";

/** A shorter delay is ordinary scheduling. */
const DELAY_MIN_MS = 20;
const PROBE_MS = 10;
/** The measuring ends after this long without a delay. */
const CALM_MS = 1000;

/** It has no timer until another one is late. */
export class LagMeter {
  private isMeasuring = false;
  private lateAt = -Infinity;

  constructor(private readonly report: (delayMs: number) => void) {}

  /** Notes that a timer fires, which was due at that time. */
  noteTimer(dueAt: number): void {
    if (!this.isMeasuring) this.measure(dueAt);
  }

  private measure(dueAt: number): void {
    const now = performance.now();
    if (now - dueAt >= DELAY_MIN_MS) {
      this.lateAt = now;
      this.report(now - dueAt);
    }
    this.isMeasuring = now - this.lateAt < CALM_MS;
    if (this.isMeasuring) setTimeout(this.measure.bind(this, now + PROBE_MS), PROBE_MS).unref();
  }
}
