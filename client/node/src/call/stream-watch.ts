// Finds the services whose streams break early, as "Streams" in agent/docs/lines.md specifies.

import { performance } from "node:perf_hooks";

import { clearTimeout, setTimeout } from "../base/timers";
import { type Outcome, SUCCESS } from "../outcome/outcome";

const EARLY_MS = 5000;
const IDLE_MS = 2000;
const STRIKES_TO_DEFER = 2;
/** An SDK that closes each response after its last event never shows a clean end. */
const CLOSES_TO_CLEAR = 2;
const BROKEN: Outcome = { result: "failure", kind: "stream_broken" };

/** `closed` is the caller's act, and `idle` a break after a silence. */
type Ending = "complete" | "lasted" | "closed" | "broken" | "idle";

export class Strikes {
  count = 0;
  private lastAt = -Infinity;
  private closes = 0;

  get defersStreams(): boolean {
    return this.count >= STRIKES_TO_DEFER;
  }

  record(ending: Ending, began: number): void {
    if (ending === "broken") this.closes = 0;
    if (began <= this.lastAt || ending === "idle") return;
    if (ending === "broken") {
      this.count++;
      this.lastAt = performance.now();
    } else if (ending !== "closed" || (this.defersStreams && ++this.closes >= CLOSES_TO_CLEAR)) {
      this.count = 0;
    }
  }
}

/** Follows one stream from its headers. */
export class StreamWatch {
  private readonly began = performance.now();
  private dataAt = this.began;
  private hasEnded = false;
  private readonly timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly strikes: Strikes,
    private readonly report?: (outcome: Outcome, isOpen: boolean) => void,
  ) {
    if (strikes.count > 0) this.timer = setTimeout(this.end.bind(this, "lasted"), EARLY_MS).unref();
  }

  noteData(): void {
    this.dataAt = performance.now();
  }

  /** Only the first end counts. */
  end(ending: Ending): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    clearTimeout(this.timer);
    const now = performance.now();
    if (now - this.began >= EARLY_MS) ending = "lasted";
    else if (ending === "broken" && now - this.dataAt > IDLE_MS) ending = "idle";
    this.strikes.record(ending, this.began);
    this.report?.(ending === "broken" ? BROKEN : SUCCESS, ending === "lasted");
  }
}
