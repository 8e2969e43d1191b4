// Tracks whether a transfer waits for the service or for the caller.

import { performance } from "node:perf_hooks";

import type { Permit } from "../call/permit";

/** A transfer has stalled after this much silence, and `STALL_FACTOR` times its longest earlier wait. */
const STALL_MS = 250;
const STALL_FACTOR = 3;

export class Flow {
  private waitingSince: number | undefined;
  private longestWaitMs = 0;

  constructor(private readonly permit: Permit) {}

  get awaitsService(): boolean {
    return this.waitingSince !== undefined;
  }

  get isStalled(): boolean {
    return this.waitedMs() > Math.max(STALL_MS, STALL_FACTOR * this.longestWaitMs);
  }

  /** Records progress, and whose turn it is now. */
  waitFor(side: "service" | "caller"): void {
    if (this.awaitsService) this.permit.hear();
    this.longestWaitMs = Math.max(this.longestWaitMs, this.waitedMs());
    this.waitingSince = side === "service" ? performance.now() : undefined;
    this.permit.setPaused(side === "caller");
  }

  private waitedMs(): number {
    return this.waitingSince === undefined ? 0 : performance.now() - this.waitingSince;
  }
}
