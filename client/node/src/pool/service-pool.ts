// A port of client/src/reserve/service_pool.rs, which specifies the rule and explains the fields.

import { type Admission, NEVER, PROMPT_FOR_MS, type Reserve, SILENCE_MAX_MS } from "./reserve";
import { hasRoom, type Usage, withMore } from "./reserve-usage";

/** What a service's own pool knows about one name. */
export class PooledName {
  answeredAt = NEVER;
  waitsSince: number | undefined;
  overtakenAt: number | undefined;
}

/** The other calls in flight, whichever request they belong to: to the service, and to the name. */
interface Connections {
  readonly own: number;
  readonly endpoint: number;
}

export class ServicePool {
  size = 0;
  private answeredAt: readonly [number, number] = [NEVER, NEVER];

  constructor(private readonly reserve: Reserve) {}

  admit(name: PooledName, now: number, held: Connections, usage: Usage): Admission {
    if (this.size === 0) return "allow";
    const connections = { workers: this.size, total: held.own, own: held.endpoint };
    // The next waiting call takes a single free connection, so that does not end the wait.
    if (held.endpoint === 0 || hasRoom(withMore(connections, 1))) name.waitsSince = name.overtakenAt = undefined;
    const sibling = this.siblingAnsweredAt(name);
    if (now >= sibling + PROMPT_FOR_MS || hasRoom(connections)) return "allow";
    const { slow, patience } = this.reserve;
    const since = (name.waitsSince ??= now);
    if (sibling >= since + slow) name.overtakenAt ??= sibling;
    const waitEnds = since + this.reserve.wait(now);
    if (now < waitEnds) return waitEnds;
    const deadline = Math.max(since, sibling) + SILENCE_MAX_MS;
    if (now >= deadline) return "allow";
    const isStuck = sibling >= (name.overtakenAt ?? Infinity) + patience && now < sibling + patience;
    const hasWorker = usage.hasCall || hasRoom(withMore(usage, usage.ownWaiting));
    return isStuck || !hasWorker ? this.reserve.reject(now) : deadline;
  }

  recordAnswer(name: PooledName, now: number, took: number): void {
    if (took > this.reserve.slow) return;
    this.answeredAt = [now, this.siblingAnsweredAt(name)];
    name.answeredAt = now;
    name.overtakenAt = undefined;
    name.waitsSince &&= this.reserve.afterAnswer(name.waitsSince, now, took, this.size);
  }

  private siblingAnsweredAt(name: PooledName): number {
    return this.answeredAt[this.answeredAt[0] === name.answeredAt ? 1 : 0];
  }
}
