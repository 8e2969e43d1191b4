// What the streams of one name know about each other, as "Stalled streams" in agent/docs/internals/lines.md specifies.

import { performance } from "node:perf_hooks";

import { clearInterval, setInterval } from "../base/timers";
import { Habits } from "./habits";

const TROUBLED_MS = 600_000;
const PROVEN_TO_CLEAR = 3;
/** Well below the shortest patience. */
const REVIEW_MS = 100;

interface Deferred {
  review(): void;
}

export class Stalls {
  /** The latest start of a stream that has got its first data. */
  latestAnswered = -Infinity;
  /** The latest start of a stream that has finished, or kept flowing. */
  latestFlowing = -Infinity;
  private learned = new Habits();
  private troubledUntil = 0;
  private provenRun = 0;
  private readonly deferred = new Set<Deferred>();
  /** Those that have waited unusually long, and that no later stream has overtaken. */
  private readonly overdue = new Set<Deferred>();
  private timer: NodeJS.Timeout | undefined;

  get habits(): Habits {
    return (this.learned = this.learned.at(performance.now()));
  }

  get isStalling(): boolean {
    return this.overdue.size > 0;
  }

  get isTroubled(): boolean {
    return performance.now() < this.troubledUntil;
  }

  /** Follows a stall, or the failure of a guard around a stream. */
  noteTrouble(): void {
    this.troubledUntil = performance.now() + TROUBLED_MS;
    this.provenRun = 0;
  }

  /** Follows a stream with data that has kept its permit and succeeded. A ramp takes kept permits for slow calls. */
  noteProven(): void {
    if (++this.provenRun >= PROVEN_TO_CLEAR) this.troubledUntil = 0;
  }

  /** Reviews a stream at intervals, until it is removed. */
  add(stream: Deferred): void {
    this.deferred.add(stream);
    this.timer ??= setInterval(() => {
      for (const each of this.deferred) each.review();
    }, REVIEW_MS).unref();
  }

  setOverdue(stream: Deferred, isOverdue: boolean): void {
    if (isOverdue) this.overdue.add(stream);
    else this.overdue.delete(stream);
  }

  remove(stream: Deferred): void {
    this.overdue.delete(stream);
    this.deferred.delete(stream);
    if (this.deferred.size > 0) return;
    clearInterval(this.timer);
    this.timer = undefined;
  }
}
