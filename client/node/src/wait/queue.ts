// One name's waiting calls, by the rules in agent/docs/internals/lines.md.

import { performance } from "node:perf_hooks";

import { micros } from "../base/protocol";
import type { Allowed, Refusal } from "../call/attempt";
import type { Tally } from "../link/tally";
import { RejectedError } from "../outcome/rejected";
import { COUNT_MAX, REPORT_MS } from "../pool/pool";
import type { Slot } from "../pool/slot";
import type { Caller } from "../pool/worker";

const PAUSE_MIN_MS = 1;
const PAUSE_MAX_MS = 100;

/** A call's place in a circular list. */
export class Place {
  previous: Place = this;
  next: Place = this;
  wake: (() => void) | undefined;
}

/** Orders calls of a queue. Those inside a guard with a scarce slot have their own, because the others may wait for its end. */
export class Lane {
  readonly ends = new Place();
  /** When it ceased to be empty, or a call of it was allowed. */
  private progressedAt = performance.now();
  private due = this.progressedAt + PAUSE_MIN_MS;
  /** The calls in a row that have left it unguarded. */
  private unguarded = 0;
  private firstUnguardedAt = 0;

  constructor(
    readonly slot: Slot | undefined,
    public latest: Refusal,
  ) {}

  nextAttempt(place: Place): number {
    return place === this.ends.next ? this.due : Infinity;
  }

  /** Schedules the attempt after a refused one. */
  postpone(refusal: Refusal): void {
    const {
      at,
      rejection: { code, retryAfterMs = 0 },
    } = refusal;
    if (code !== "max_concurrent" && code !== "pool_full") this.unguarded = 0;
    const pauseMs = Math.min((at - this.progressedAt) / 4, PAUSE_MAX_MS) * (1 - Math.random() / 4);
    this.due = at + Math.max(Math.min(pauseMs, retryAfterMs || Infinity), PAUSE_MIN_MS);
    this.latest = refusal;
  }

  /** Takes a refusal that has ended a wait. The calls behind that one attempt at once, because they hold workers too. */
  dismiss(refusal: Refusal): void {
    this.latest = refusal;
  }

  /** Schedules the attempt after an allowed one. */
  advance({ isUnguarded }: Allowed): void {
    this.progressedAt = performance.now();
    this.unguarded = isUnguarded ? this.unguarded + 1 : 0;
    if (this.unguarded === 1) this.firstUnguardedAt = this.progressedAt;
    if (isUnguarded) this.due = this.firstUnguardedAt + 500 * Math.log1p(this.unguarded / 10);
  }
}

function scarceSlotOf({ lender }: Caller): Slot | undefined {
  return lender?.isScarce ? lender : undefined;
}

export class WaitQueue {
  reportedAt = -Infinity;
  /** None is empty. */
  private readonly lanes = new Map<Slot | undefined, Lane>();
  private calls = 0;
  private waitMs = 0;
  private hasArrivals = false;
  private reportedCalls = 0;
  private rejected = 0;

  constructor(readonly tally: Tally) {}

  arrive(waitMs: number): void {
    this.waitMs = waitMs;
    this.hasArrivals = true;
  }

  /** The latest refusal of the calls that a new one would queue behind, if there are any. */
  refusalAhead(caller: Caller): Refusal | undefined {
    return this.lanes.get(scarceSlotOf(caller))?.latest;
  }

  join(caller: Caller, place: Place, refusal: Refusal): Lane {
    const slot = scarceSlotOf(caller);
    const lane = this.lanes.get(slot) ?? new Lane(slot, refusal);
    this.lanes.set(slot, lane);
    [place.previous, place.next] = [lane.ends.previous, lane.ends];
    place.previous.next = place.next.previous = place;
    this.calls++;
    this.tally.changing();
    return lane;
  }

  leave({ ends, slot }: Lane, { previous, next }: Place): void {
    [previous.next, next.previous] = [next, previous];
    if (previous === ends) next.wake?.();
    if (ends.next === ends) this.lanes.delete(slot);
    this.calls--;
    this.tally.changing();
  }

  /** Counts a call that ends with a refusal, and returns its error. */
  reject({ rejection, at, countedIn }: Refusal): RejectedError {
    const counters = { used: this.tally.changing(), pool: this.tally.use };
    if (countedIn === "waiting") this.rejected++;
    else if (countedIn) counters[countedIn].rejected++;
    const hintMs = rejection.retryAfterMs;
    return new RejectedError({
      ...rejection,
      retryAfterMs: hintMs && Math.max(Math.ceil(at + hintMs - performance.now()), 0),
    });
  }

  /** Returns the `waiting` line if it is due, and otherwise an empty text. */
  takeReport(): string {
    const [{ calls, rejected }, now] = [this, performance.now()];
    const isRepeated = (this.hasArrivals || calls > 0) && now - this.reportedAt >= REPORT_MS;
    if (!isRepeated && rejected === 0 && calls === this.reportedCalls) return "";
    [this.reportedAt, this.reportedCalls, this.rejected, this.hasArrivals] = [now, calls, 0, false];
    return `waiting\t${this.tally.name}\t${micros(this.waitMs)}\t${calls}\t${Math.min(rejected, COUNT_MAX)}\n`;
  }
}
