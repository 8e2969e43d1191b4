// Finds the services whose streams break early, as "Streams" in agent/docs/internals/lines.md specifies.

import { performance } from "node:perf_hooks";

const STRIKES_TO_DEFER = 2;
/** An SDK that closes each response after its last event never shows a clean end. */
const CLOSES_TO_CLEAR = 2;

export class Strikes {
  count = 0;
  private lastAt = -Infinity;
  private closes = 0;

  get defersStreams(): boolean {
    return this.count >= STRIKES_TO_DEFER;
  }

  /** `closed` is the caller's act. */
  record(ending: "complete" | "lasted" | "closed" | "broken", began: number): void {
    if (ending === "broken") this.closes = 0;
    if (began <= this.lastAt) return;
    if (ending === "broken") {
      this.count++;
      this.lastAt = performance.now();
    } else if (ending !== "closed" || (this.defersStreams && ++this.closes >= CLOSES_TO_CLEAR)) {
      this.count = 0;
    }
  }
}
