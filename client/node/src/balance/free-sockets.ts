// Makes an `http.Agent` close or pass over its idle sockets, for which it has no options.

import type { Agent } from "node:http";
import type { Socket } from "node:net";

/** Node accepts agents that are no `http.Agent`. */
type Pool = Partial<Agent> & { readonly totalSocketCount?: number };

export function freeSocketsOf({ freeSockets = {} }: Pool): Socket[] {
  return Object.values(freeSockets).flatMap((sockets) => sockets ?? []);
}

/** Without the event, the agent could use the socket, and would count it, until it has closed. */
export function evict(socket: Socket): void {
  socket.destroy().emit("agentRemove");
}

/**
 * Adds a request while the agent cannot see the lists of idle sockets that match, so that it opens a new one. At one of
 * its limits, that replaces an idle socket. If another request would get that place, the list stays visible.
 */
export function withoutFreeSockets(pool: Pool, matches: (socket: Socket) => boolean, add: () => void): void {
  const { maxSockets = Infinity, maxTotalSockets = Infinity } = pool;
  const lists: NodeJS.Dict<Socket[]> = pool.freeSockets ?? {};
  const hidden: NodeJS.Dict<Socket[]> = {};
  for (const [name, free = []] of Object.entries(lists)) {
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
