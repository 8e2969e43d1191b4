// The option that lets a call wait for its permit.

import { inspect } from "node:util";

const WAIT_MAX_MS = 365 * 86_400_000;

export interface WaitOptions {
  /**
   * How long a call waits for a permit before it is rejected. It waits whatever the reason is, such as an open breaker,
   * `max_concurrent` or `rate_limit`. An adapter's wait overrides the service's, which overrides the client's. Zero,
   * the default, turns waiting off. The maximum is a year, which `Infinity` also selects. An invalid value throws a
   * `RangeError`.
   *
   * Calls wait in the order of their arrival. Calls with a wait of over 3 s are jobs, which have a separate queue. A
   * waiting call counts as one of the `workers`, and keeps the process alive. At most 100,000 calls of a client can
   * wait. The latency and the policy's timeout start after the wait. If the agent becomes unavailable, the waiting
   * calls are released gradually. `Client.close` rejects them. A wait of up to 3 s lasts through a pause of the service,
   * but ends at once in a longer hang.
   *
   * If a call's `signal` is aborted during the wait, the call ends and is not counted. If the call is sent after a wait
   * and its `signal` then times out, it counts as abandoned.
   *
   * A nested guard that shares the outer permit does not wait. Before any other nested guard waits, the outer guards
   * for the same service, a parent or an endpoint give up their permits. They keep their slots of `max_concurrent`,
   * which their nested calls use one at a time.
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
