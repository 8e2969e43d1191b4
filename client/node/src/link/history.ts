// What this process has seen of a service's responses.

import { OwnQueue } from "../call/own-queue";
import { Stalls } from "../call/stalls";
import { Strikes } from "../call/strikes";
import type { Lateness } from "../repeat/lateness";
import { RetryLoops } from "../repeat/retry-loops";

/** Streams are expected to respond once this many in a row have done so within `PROMPT_MS`. */
const PROMPT_STREAMS = 10;
const PROMPT_MS = 5000;
const METHODS_MAX = 256;
/** The retry budget, in calls: ten retries at most, and ten calls pay for one. */
const RETRY_COST = 10;
const BUDGET_MAX = 100;

export class History {
  /** Until when silence is no sign of a healthy stream, because a caller has waited in vain for a stream or a body. */
  streamsHangUntil = 0;
  /** The latest success that was timed. */
  lastSuccess: { readonly tookMs: number; readonly ended: number } | undefined;
  readonly queue = new OwnQueue();
  readonly strikes = new Strikes();
  readonly stalls = new Stalls();
  readonly retries = new RetryLoops();
  /** Created by the first repeatable call. */
  lateness: Lateness | undefined;
  /** By gRPC method. Other streams have an empty one. */
  private promptStreams: Map<string, number> | undefined;
  private budget = BUDGET_MAX;

  /** Whether a known stream without a response is a call in flight, rather than a quiet subscription. */
  streamsRespond(method: string): boolean {
    return (this.promptStreams?.get(method) ?? 0) >= PROMPT_STREAMS;
  }

  earnRetry(): void {
    if (this.budget < BUDGET_MAX) this.budget++;
  }

  /** Takes one retry, if the budget covers it. */
  spendRetry(): boolean {
    if (this.budget < RETRY_COST) return false;
    this.budget -= RETRY_COST;
    return true;
  }

  refundRetry(): void {
    this.budget = Math.min(this.budget + RETRY_COST, BUDGET_MAX);
  }

  recordStream(method: string, respondedAfterMs: number): void {
    const runs = (this.promptStreams ??= new Map<string, number>());
    if (respondedAfterMs > PROMPT_MS) runs.delete(method);
    else if (runs.has(method) || runs.size < METHODS_MAX) runs.set(method, (runs.get(method) ?? 0) + 1);
  }
}
