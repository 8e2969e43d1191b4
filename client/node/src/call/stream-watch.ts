// Follows one stream from its headers to its outcome, as "Streams" in agent/docs/internals/lines.md specifies.

import { performance } from "node:perf_hooks";

import { clearTimeout, setTimeout } from "../base/timers";
import { type Outcome, SUCCESS, TIMEOUT } from "../outcome/outcome";
import type { Stalls } from "./stalls";
import type { Strikes } from "./strikes";

export const EARLY_MS = 5000;
const IDLE_MS = 2000;
/** Data this long after the first shows that a stream keeps flowing. */
const FLOWING_MS = 1000;
/** A pipe asks for more data at once, before its reader can close the stream after the last event. */
const READ_AHEAD_MS = 20;
const BROKEN: Outcome = { result: "failure", kind: "stream_broken" };

/** `closed` and `expired` are the caller's acts, and the latter is its timeout. */
export type Ending = "complete" | "closed" | "expired" | "broken";

/** The call of a stream that was not reported at its headers. */
export interface DeferredCall {
  /** Whether it stays unreported while the stream is young, even if that cannot stall. */
  readonly isHeld: boolean;
  /** Whether it keeps the permit of a recovering service, because its name stalls or is troubled. */
  readonly isDistrusted: boolean;
  setInFlight(isInFlight: boolean): void;
  report(outcome: Outcome, isOpen: boolean): void;
}

export class StreamWatch {
  private readonly began = performance.now();
  private firstDataAt: number | undefined;
  private dataAt = this.began;
  private waitingSince: number | undefined;
  private hasEnded = false;
  private readonly failsByBreak: boolean;
  private hasLasted = false;
  private readonly timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly strikes: Strikes,
    private readonly stalls: Stalls,
    private call: DeferredCall | undefined,
    /** Reports a stall that follows the call's success. */
    private readonly reportLateStall: () => void,
  ) {
    this.failsByBreak = strikes.defersStreams;
    if (strikes.count > 0) this.timer = setTimeout(this.noteLasted.bind(this), EARLY_MS).unref();
    if (call) stalls.add(this);
  }

  /** Sets whether the program wants data that has not arrived. */
  setWaiting(isWaiting: boolean): void {
    this.waitingSince = isWaiting ? (this.waitingSince ?? performance.now()) : undefined;
    this.review();
  }

  /** Ends the wait, if any. */
  noteData(): void {
    if (this.hasEnded) return;
    const { stalls, waitedMs } = this;
    this.dataAt = performance.now();
    if (this.firstDataAt === undefined) {
      this.firstDataAt = this.dataAt;
      // A stream that is expected to break shows no habit.
      if (!this.failsByBreak) stalls.habits.recordFirstData(waitedMs, this.dataAt);
      stalls.latestAnswered = Math.max(stalls.latestAnswered, this.began);
    } else {
      stalls.habits.recordPause(waitedMs);
      if (this.dataAt - this.firstDataAt >= FLOWING_MS) this.noteFlowing();
    }
    this.setWaiting(false);
  }

  /** Reports a deferred stream that has no reason left to be, or else decides whether it is in flight. */
  review(): void {
    const { call, stalls } = this;
    if (!call) return;
    const { mayStallNow } = this;
    if (!mayStallNow && !(this.isYoung && (call.isHeld || this.canStall))) {
      this.report(SUCCESS);
      return;
    }
    const isOvertaken = (this.hasData ? stalls.latestFlowing : stalls.latestAnswered) > this.began;
    const isOverdue = mayStallNow && this.hasWaitedLong;
    stalls.setOverdue(this, isOverdue && !isOvertaken);
    const hangs = isOverdue || (mayStallNow && !this.hasData && stalls.isStalling);
    call.setInFlight(hangs && (!isOvertaken || stalls.isTroubled));
  }

  /** Returns whether the stream has stalled. Only the first end counts. */
  end(ending: Ending): boolean {
    if (this.hasEnded) return false;
    this.hasEnded = true;
    const hasBrokenEarly = this.judgeBreak(ending);
    const hasGivenUp = ending === "closed" || ending === "expired";
    if (hasGivenUp && this.mayStallNow && (this.hasWaitedLong || (ending === "expired" && !this.hasData))) {
      this.stalls.noteTrouble();
      if (this.call) this.report(TIMEOUT);
      else this.reportLateStall();
      return true;
    }
    this.learn(ending);
    this.report(hasBrokenEarly && this.failsByBreak ? BROKEN : SUCCESS);
    return false;
  }

  private get hasData(): boolean {
    return this.firstDataAt !== undefined;
  }

  private get isYoung(): boolean {
    return !this.hasLasted && performance.now() - this.began < EARLY_MS;
  }

  private get waitedMs(): number {
    return this.waitingSince === undefined ? 0 : performance.now() - this.waitingSince;
  }

  private get canStall(): boolean {
    const { habits } = this.stalls;
    return this.hasData ? habits.endsByItself : habits.isPrompt;
  }

  private get mayStallNow(): boolean {
    return this.waitingSince !== undefined && this.canStall;
  }

  private get hasWaitedLong(): boolean {
    const { habits } = this.stalls;
    return this.waitedMs > (this.hasData ? habits.silenceMs : habits.patienceMs);
  }

  private noteFlowing(): void {
    this.stalls.latestFlowing = Math.max(this.stalls.latestFlowing, this.began);
  }

  private noteLasted(): void {
    if (!this.hasLasted) this.strikes.record("lasted", this.began);
    this.hasLasted = true;
    this.review();
  }

  /** Tells the strikes how the stream has ended, and returns whether it has broken early. */
  private judgeBreak(ending: Ending): boolean {
    clearTimeout(this.timer);
    if (!this.isYoung) {
      if (!this.hasLasted) this.strikes.record("lasted", this.began);
      return false;
    }
    if (ending === "broken" && performance.now() - this.dataAt > IDLE_MS) return false;
    this.strikes.record(ending === "expired" ? "closed" : ending, this.began);
    return ending === "broken";
  }

  private learn(ending: Ending): void {
    const { hasData, waitedMs } = this;
    const { habits } = this.stalls;
    if (!hasData) habits.recordQuiet(waitedMs);
    if (ending === "expired" || (ending === "closed" && waitedMs > (hasData ? READ_AHEAD_MS : 0))) {
      habits.recordEnd("interrupted");
    } else if (hasData && ending !== "broken") {
      habits.recordPause(waitedMs);
      habits.recordEnd("finished");
      this.noteFlowing();
    }
  }

  private report(outcome: Outcome): void {
    const { call } = this;
    if (!call) return;
    this.call = undefined;
    this.stalls.remove(this);
    if (call.isDistrusted && outcome === SUCCESS && this.hasData) this.stalls.noteProven();
    call.report(outcome, !this.hasEnded);
  }
}
