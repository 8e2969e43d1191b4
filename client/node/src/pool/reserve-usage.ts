// A port of client/src/reserve/usage.rs, which explains the fields.

const SHARE = 3;
const EXTENDED_SHARE = 7;

/** The counts that decide a share. */
interface Held {
  readonly workers: number;
  readonly total: number;
  readonly own: number;
}

/** The use of a pool by all requests but the one whose call asks, or has just ended. */
export interface Usage extends Held {
  readonly endpoint: number;
  readonly waiting: number;
  readonly ownWaiting: number;
  readonly scoped: number;
  readonly scopedWaiting: number;
  readonly parallel: number;
  readonly isScoped: boolean;
  readonly hasCall: boolean;
  readonly hasPool: boolean;
}

function spare({ workers, total }: Held): number {
  return Math.max(workers - total - 1, 0);
}

export function hasRoom(held: Held): boolean {
  return held.workers <= 1 || held.own <= SHARE * spare(held);
}

export function hasExtendedRoom(held: Held): boolean {
  return spare(held) >= 2 && held.own <= EXTENDED_SHARE * spare(held);
}

/** Whether the service has more requests than there are workers, with the one that asks. */
export function isCrowded({ workers, own, ownWaiting }: Usage): boolean {
  return own + ownWaiting >= workers;
}

/** Whether the call is in a scope, and the name's parallel calls make the calls outnumber the workers. */
export function isWide({ workers, own, ownWaiting, parallel, isScoped }: Usage): boolean {
  return isScoped && parallel > 0 && own + ownWaiting + parallel >= workers;
}

export function unscopedWaiting({ ownWaiting, scopedWaiting }: Usage): number {
  return ownWaiting - scopedWaiting;
}

export function alone(usage: Usage): Usage {
  return { ...usage, total: usage.own };
}

export function withMore<T extends Held>(held: T, more: number): T {
  return more === 0 ? held : { ...held, total: held.total + more, own: held.own + more };
}

/** In a crowd, a scope counts only scopes. The other calls must neither hold it back nor lift its reserve. */
export function withoutBackground(usage: Usage): Usage {
  if (!usage.isScoped || !isCrowded(usage)) return usage;
  return {
    ...usage,
    total: usage.total - (usage.own - usage.scoped),
    own: usage.scoped,
    endpoint: Math.min(usage.endpoint, usage.scoped),
    waiting: Math.max(usage.waiting - unscopedWaiting(usage), 0),
    ownWaiting: usage.scopedWaiting,
  };
}

/** Whether the name has parallel calls that may hold connections which were stated as workers. */
export function mayHoldConnections({ parallel, hasPool }: Usage): boolean {
  return parallel > 0 && !hasPool;
}

/**
 * Counts the name's parallel calls as connections, and expects as many of the request that asks. Once they exceed the
 * pool, it is either lost or not one of connections.
 */
export function withParallelCalls(usage: Usage): Usage {
  const { workers, own, endpoint, parallel } = usage;
  return withMore(usage, own + parallel < workers ? parallel + Math.floor(parallel / Math.max(endpoint, 1)) : 0);
}
