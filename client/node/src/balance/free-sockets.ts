// Makes an `http.Agent` close or pass over its idle sockets, for which it has no options.

import type { Agent, ClientRequestArgs } from "node:http";
import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";

/** Node accepts agents that are no `http.Agent`. */
type Pool = Partial<Agent> & { readonly totalSocketCount?: number };

/** Idle connections are reviewed before a request, but rarely enough to cost a large pool nothing. */
const REVIEW_MS = 100;

interface Origin {
  /** The names of the agent's lists, and how many open sockets belong to each. */
  readonly lists: Map<string, number>;
  reviewedAt: number;
}

/** Finds the idle sockets of one origin, so that the cost of a request does not grow with the other origins. */
export class FreeSockets {
  private readonly origins = new Map<string, Origin>();

  constructor(private readonly pool: Pool) {}

  /** Follows a new socket until it closes. The options are those that the agent has passed to `createConnection`. */
  add(name: string, socket: Socket, options: ClientRequestArgs): void {
    const list = this.pool.getName?.(options) ?? "";
    const origin = this.origins.get(name) ?? { lists: new Map<string, number>(), reviewedAt: performance.now() };
    const { lists } = origin;
    this.origins.set(name, origin);
    lists.set(list, (lists.get(list) ?? 0) + 1);
    socket.once("close", () => {
      const left = (lists.get(list) ?? 0) - 1;
      if (left > 0) lists.set(list, left);
      else lists.delete(list);
      if (lists.size === 0) this.origins.delete(name);
    });
  }

  /** Evicts the origin's idle sockets that `closes` has closed, unless they were reviewed a moment ago. */
  review(name: string, closes: (socket: Socket) => boolean): void {
    const [origin, now] = [this.origins.get(name), performance.now()];
    if (!origin || now - origin.reviewedAt < REVIEW_MS) return;
    origin.reviewedAt = now;
    for (const list of origin.lists.keys())
      for (const socket of [...(this.pool.freeSockets?.[list] ?? [])]) if (closes(socket)) evict(socket);
  }

  /**
   * Adds a request while the agent cannot see the origin's lists that have a match, so that it opens a new socket. At one
   * of its limits, that replaces an idle socket. If another request would get that place, the list stays visible.
   */
  passOver(origin: string, matches: (socket: Socket) => boolean, add: () => void): void {
    const { pool } = this;
    const { maxSockets = Infinity, maxTotalSockets = Infinity } = pool;
    const lists: NodeJS.Dict<Socket[]> = pool.freeSockets ?? {};
    const hidden: NodeJS.Dict<Socket[]> = {};
    for (const name of this.origins.get(origin)?.lists.keys() ?? []) {
      const free = lists[name] ?? [];
      const spare = free.find(matches);
      if (!spare) continue;
      const count = free.length + (pool.sockets?.[name]?.length ?? 0);
      const room = Math.min(maxSockets - count, maxTotalSockets - (pool.totalSocketCount ?? 0));
      if (room < 0 || (room === 0 && Object.keys(pool.requests ?? {}).length > 0)) continue;
      if (room === 0) evict(spare);
      if (free.length > 0) hidden[name] = free;
      Reflect.deleteProperty(lists, name);
    }
    try {
      add();
    } finally {
      Object.assign(lists, hidden);
    }
  }
}

/** Without the event, the agent could use the socket, and would count it, until it has closed. */
function evict(socket: Socket): void {
  socket.destroy().emit("agentRemove");
}
