// Limits how fast connections are retired, so that a service that fails everywhere gets few more handshakes.

import type { Agent } from "../permit";

/** Enough to leave a sick instance at once with a typical pool. */
const TOKENS_MAX = 10;
const TOKEN_MS = 1000 / 3;

/** When each origin's bucket is full again, in the order of their last use. Full buckets are forgotten. */
const buckets = new WeakMap<Agent, Map<string, number>>();

export function takeToken(agent: Agent, origin: string, now: number): boolean {
  const fullAt = buckets.get(agent) ?? new Map<string, number>();
  buckets.set(agent, fullAt);
  for (const [name, at] of fullAt) {
    if (at > now) break;
    fullAt.delete(name);
  }
  const missingMs = Math.max(0, (fullAt.get(origin) ?? 0) - now);
  if (missingMs > (TOKENS_MAX - 1) * TOKEN_MS) return false;
  fullAt.delete(origin);
  fullAt.set(origin, now + missingMs + TOKEN_MS);
  return true;
}
