// The calls of one service that wait for a connection of their HTTP client's pool.
//
// They do not wait for the service, so the agent must not take them for a hang. But a small pool would then hide a real
// one. So they are in flight while the service stalls: a call has left the queue, and the service has been silent.

import { performance } from "node:perf_hooks";

/** Well below the three seconds after which the agent rejects calls, and above the gaps of a service that works. */
const STALL_MS = 1000;

export class OwnQueue {
  /** Those that the library would otherwise report as in flight. */
  queued = 0;
  /** The calls that have left the queue, or never needed it, and wait for the service. */
  sent = 0;
  private heardAt = -Infinity;

  /** Notes a response's headers, or progress of a body in either direction. */
  hear(): void {
    this.heardAt = performance.now();
  }

  /** The queued calls that are not in flight. */
  get excluded(): number {
    return this.queued > 0 && !this.stalls(STALL_MS) ? this.queued : 0;
  }

  /** Whether a call that has waited for this long has waited for the service. */
  stalls(waitedMs: number): boolean {
    return this.sent > 0 && performance.now() - this.heardAt >= Math.min(waitedMs, STALL_MS);
  }
}
