// Finds a request in the queues of its `http.Agent`, without searching them.

import type { Agent, ClientRequest, ClientRequestArgs } from "node:http";

import { hasMethod, property } from "../base/shape";

/** Whether the agent has queued the request that was just added. If so, that is the last of its queue. */
export function isQueued(request: ClientRequest, target: ClientRequestArgs, pool: Agent): boolean {
  if (request.reusedSocket) return false;
  const queues = property(pool, "requests");
  // The agents of `tunnel` have one queue, which holds options.
  if (Array.isArray(queues)) return property(queues.at(-1), "request") === request;
  const endsWithRequest = (queue: unknown): boolean => Array.isArray(queue) && queue.at(-1) === request;
  return (
    endsWithRequest(property(queues, usualName(target, pool))) || Object.values(queues ?? {}).some(endsWithRequest)
  );
}

/** The name of a request's queue, unless the agent changes its options. An `https.Agent` does so for a `Host` header. */
function usualName(target: ClientRequestArgs, pool: Agent): string {
  return hasMethod(pool, "getName") ? pool.getName({ ...target, ...(property(pool, "options") as object) }) : "";
}
