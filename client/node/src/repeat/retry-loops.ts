// Finds out how retries end. p-retry tells its predicate neither of a success nor of the last failure.
//
// The predicate and the next attempt inherit the async context of their loop, so they meet at a mark in it. Creating the
// predicate sets that mark. If several loops turn out to share one, each call sets a new mark instead.

import { AsyncLocalStorage } from "node:async_hooks";
import { performance } from "node:perf_hooks";

import { clearTimeout, setTimeout } from "../base/timers";
import { isFailure, type Outcome } from "../outcome/outcome";
import { EarnedRetries } from "./earned-retries";

const QUICK_MS = 250;
const QUICK_FACTOR = 3;
const LATENCY_WEIGHT = 1 / 16;
/** The names that have a mark in one context. */
const MARKS_MAX = 8;
const CONFIRMATION_MAX_MS = 10_000;
const CONFIRMATION_DECAY = 0.9;

const marks = new AsyncLocalStorage<readonly Mark[]>();

/** Whether an outcome is a failure that does not ask for less load. */
export function isPlainFailure({ result, kind, retryAfterMs }: Outcome): boolean {
  return result === "failure" && kind !== "http_503" && kind !== "grpc_14" && !retryAfterMs;
}

/** The retry loops of one name. */
export class RetryLoops {
  readonly earned = new EarnedRetries();
  /** For how long after a retry was allowed a failure may still contradict its success. */
  confirmationMs = 0;
  private usualMs = 0;
  private hasPredicate = false;
  private marksCalls = false;

  /** Counts any call. `tookMs` is zero if it was not timed. */
  recordCall(outcome: Outcome, tookMs: number): void {
    this.earned.recordCall(outcome);
    if (tookMs && outcome.result === "success")
      this.usualMs += (tookMs - this.usualMs) * (this.usualMs ? LATENCY_WEIGHT : 1);
  }

  isQuick(tookMs: number): boolean {
    return tookMs <= Math.max(QUICK_MS, QUICK_FACTOR * this.usualMs);
  }

  beginLoop(): void {
    this.hasPredicate = true;
    this.enter("loop");
  }

  /** Follows a call that begins, if it may belong to a loop. */
  beginAttempt(): Attempt | undefined {
    if (!this.hasPredicate) return undefined;
    const inherited = this.here();
    const mark = this.marksCalls && inherited?.owner !== "loop" ? this.enter("call") : inherited;
    return mark && new Attempt(mark, inherited?.retry);
  }

  /** Returns the mark of the running loop, if its attempt has failed quickly and a retry can be followed. */
  takeQuickFailure(attemptNumber: number): Mark | undefined {
    const mark = this.here();
    if (mark) mark.retry = undefined;
    if (mark && attemptNumber <= mark.attemptNumber) mark.owner = "several";
    if (!mark || mark.owner === "several") {
      this.hasPredicate = this.marksCalls = true;
      return undefined;
    }
    const { hasQuickFailure } = mark;
    [mark.attemptNumber, mark.hasQuickFailure] = [attemptNumber, false];
    return hasQuickFailure ? mark : undefined;
  }

  private here(): Mark | undefined {
    return marks.getStore()?.find(({ loops }) => loops === this);
  }

  private enter(owner: Mark["owner"]): Mark {
    const mark: Mark = { loops: this, owner, attemptNumber: 0, hasQuickFailure: false, retry: undefined };
    const others = (marks.getStore() ?? []).filter(({ loops }) => loops !== this);
    // Unlike `run`, this reaches the loop.
    marks.enterWith([mark, ...others.slice(0, MARKS_MAX - 1)]);
    return mark;
  }
}

interface Mark {
  readonly loops: RetryLoops;
  owner: "loop" | "call" | "several";
  /** Of the latest failure that a predicate has seen. It only grows within one loop. */
  attemptNumber: number;
  hasQuickFailure: boolean;
  retry: Retry | undefined;
}

/** One call under a mark. */
export class Attempt {
  constructor(
    private readonly mark: Mark,
    private readonly retry: Retry | undefined,
  ) {}

  end(outcome: Outcome, began: number): void {
    if (outcome.result === "success") this.retry?.succeed();
    if (!isFailure(outcome)) return;
    this.retry?.fail();
    this.mark.hasQuickFailure = isPlainFailure(outcome) && this.mark.loops.isQuick(performance.now() - began);
  }
}

/**
 * The allowed retry of a quick failure. It may make several calls, and the code that started the loop has its mark too.
 * So it fails if any of those calls does. Where a failure has followed a success, later successes await confirmation.
 */
export class Retry {
  private readonly allowedAt = performance.now();
  private state: "pending" | "unconfirmed" | "succeeded" | "failed" = "pending";
  private timer: NodeJS.Timeout | undefined;

  constructor(private readonly loops: RetryLoops) {}

  succeed(): void {
    if (this.state !== "pending") return;
    this.state = "unconfirmed";
    const waitMs = this.allowedAt + this.loops.confirmationMs - performance.now();
    if (waitMs > 0) this.timer = setTimeout(this.confirm.bind(this), waitMs).unref();
    else this.confirm();
  }

  fail(): void {
    const { loops, state } = this;
    if (state === "failed") return;
    this.state = "failed";
    clearTimeout(this.timer);
    if (state !== "succeeded") loops.earned.recordRetry(false);
    const ageMs = performance.now() - this.allowedAt;
    if (state !== "pending" && ageMs < CONFIRMATION_MAX_MS)
      loops.confirmationMs = Math.min(Math.max(loops.confirmationMs, 2 * ageMs), CONFIRMATION_MAX_MS);
  }

  private confirm(): void {
    this.state = "succeeded";
    this.loops.confirmationMs *= CONFIRMATION_DECAY;
    this.loops.earned.recordRetry(true);
  }
}
