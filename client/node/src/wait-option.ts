// The option that lets a call wait for its permit.

import { inspect } from "node:util";

const WAIT_MAX_MS = 365 * 86_400_000;

export interface WaitOptions {
  /**
   * How long a call waits for a permit before it is rejected, whatever the cause. An adapter's wait overrides the
   * service's, which overrides the client's. Zero, the default, turns waiting off. `Infinity` is the maximum, a year.
   * An invalid value throws a `RangeError`.
   *
   * Calls wait in the order of their arrival. Jobs, whose wait exceeds 3 s, have a separate queue. A waiting call counts
   * as one of the `workers` and keeps the process alive. At most 100,000 calls of a client wait. The latency and the
   * policy's timeout start after the wait. If the agent is lost, calls are released gradually. `close` rejects them.
   *
   * A call's `signal` ends the wait, and the call is not counted. If it times out after a wait, the call is abandoned.
   *
   * An inner guard that shares the outer permit does not wait. Before any other waits, its related outer guards give
   * up their permits, but keep their slots of `max_concurrent`, which their inner calls use in turn.
   */
  readonly waitMs?: number | undefined;
}

export function checkedWait(waitMs: unknown): number | undefined {
  if (waitMs === undefined) return undefined;
  if (typeof waitMs === "number" && waitMs >= 0) return Math.min(Math.ceil(waitMs), WAIT_MAX_MS);
  throw new RangeError(`waitMs must be a number of at least 0, not ${inspect(waitMs)}`);
}

export function isJob(waitMs: number): boolean {
  return waitMs > 3000;
}
