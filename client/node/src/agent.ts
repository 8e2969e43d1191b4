// A wrapper for Node's `http.Agent` and `https.Agent`. Node passes each request to their method `addRequest`.

import { Agent, type ClientRequest, type ClientRequestArgs } from "node:http";
import { Socket } from "node:net";

import { AgentSockets } from "./balance/sockets";
import { hasMethod } from "./base/shape";
import { setImmediate } from "./base/timers";
import { announceRejection } from "./call/permit";
import type { Client } from "./client";
import { isQueued } from "./http/agent-queue";
import { Exchange } from "./http/exchange";
import { Redirect } from "./http/redirect";
import { serviceNamer, urlOfRequest } from "./http/target";
import { CALLERS_ACT } from "./outcome/outcome";
import { refusalOf, RejectedError } from "./outcome/rejected";
import { checkedWait, type WaitOptions } from "./wait-option";

export interface AgentOptions extends WaitOptions {
  /** Returns the service of a request. The default is its host, with the port unless that is the scheme's default. */
  readonly name?: (url: URL) => string;
  /**
   * Avoids the sick instances behind a host name. Connections are retired as with `guardFetch`. If the name has several
   * addresses, the result of the `lookup` function of the `http.Agent` or the request is ordered by weight, and Node
   * then connects as usual. A request that tests whether an avoided address has recovered gets a new connection, within
   * the limits of the `http.Agent`.
   *
   * A request through a proxy is guarded, but not balanced. The client logs the first such request.
   *
   * A request whose TLS handshake stalls waits for your timeout. Avoided addresses are not tested if you set
   * `localAddress`, because Node then does not go on to another address. The same applies to your own `lookup` if you
   * also set `family`, or turn off `autoSelectFamily`.
   */
  readonly balance?: boolean | undefined;
}

type Pool = Agent & { addRequest: (request: ClientRequest, options: ClientRequestArgs) => void };

/** An agent may pass a request on to another guarded one. */
const guarded = new WeakSet<ClientRequest>();
/** What each of our `addRequest` has wrapped. Guarding an agent again replaces its guard, so that they do not pile up. */
const guards = new WeakMap<object, { readonly add: Pool["addRequest"]; readonly sockets: AgentSockets | undefined }>();

/**
 * Makes an `http.Agent` or `https.Agent` guard each of its requests, and returns it. Outcomes, streams and the policy's
 * `timeout` are handled as with `guardFetch`. A request that exceeds that timeout fails with the code `ETIMEDOUT`.
 *
 * A rejected request fails like a refused connection, with the code `ECONNREFUSED`. `rejectionOf` finds the rejection
 * in that error, and in the errors that wrap it.
 *
 * A request gets its permit before it queues for a socket under `maxSockets`. The time in that queue is not part of its
 * latency, and a queued request counts as hanging only while the service's other calls get no answer. A trip does not
 * end the wait in that queue.
 *
 * A redirect to another service, or one that a hook delays, is a separate call.
 *
 * If an SDK's error keeps only the message of a rejection, as Elasticsearch's does, put a `guard` of the same service
 * around the SDK's call. got and the AWS SDK give no reason when a signal ends a request, so `AbortSignal.timeout`
 * counts as a cancellation.
 *
 * axios starts its `timeout` only once it has a socket, unless `maxRedirects` is 0. It refuses `proxy: false` for a
 * guarded `http.Agent` that has `proxyEnv`.
 */
export function guardAgent<A extends Agent>(client: Client, agent: A, options: AgentOptions = {}): A {
  if (!hasMethod(client, "service")) throw new TypeError("guardAgent needs a Client as its first argument");
  if (!hasMethod(agent, "addRequest")) throw new TypeError("guardAgent needs an http.Agent as its second argument");
  const waitMs = checkedWait(options.waitMs);
  const nameOf = serviceNamer(client.agent.log, options);
  const pool = agent as Agent as Pool;
  const earlier = guards.get(pool.addRequest);
  const add = earlier?.add ?? pool.addRequest.bind(pool);
  const kept = earlier?.sockets?.agent === client.agent ? earlier.sockets : undefined;
  const sockets = options.balance ? (kept ?? new AgentSockets(client.agent, agent)) : undefined;
  pool.addRequest = (request, target) => {
    const url = request.destroyed || guarded.has(request) ? undefined : urlOfRequest(request, target);
    if (!url) {
      add(request, target);
      return;
    }
    guarded.add(request);
    const service = client.service(nameOf(url));
    const continued = Redirect.follow(client.agent, service.name, url);
    const permit = continued ?? service.permit(waitMs);
    const exchange = new Exchange(request, permit, new Redirect(client.agent, service.name, url));
    const send = (): void => {
      // Without a protocol, some agents look for `https.request` on the stack, which a wait for the permit has left.
      target.protocol ??= request.protocol;
      exchange.begin();
      if (sockets) sockets.route(request, target, permit, service.name, url, add);
      else add(request, target);
      exchange.wasQueued = isQueued(request, target, agent);
    };
    const fail = (error: unknown): void => {
      permit.report(CALLERS_ACT);
      if (error instanceof RejectedError) announceRejection();
      setImmediate(refuse, request, error instanceof RejectedError ? refusalOf(error) : (error as Error));
    };
    try {
      const acquiring = continued ? undefined : permit.acquire(permit.waitMs > 0 ? exchange.signal : undefined);
      if (acquiring) exchange.untilDestroyed(acquiring).then(send).catch(fail);
      else send();
    } catch (error) {
      if (error instanceof RejectedError) fail(error);
      else {
        permit.report(CALLERS_ACT);
        throw error;
      }
    }
  };
  guards.set(pool.addRequest, { add, sockets });
  return agent;
}

/** Only an agent can end a request that has no socket. If the caller has destroyed it, Node emits the caller's error. */
function refuse(request: ClientRequest, error: Error): void {
  const createConnection = (_: unknown, callback: (error: Error) => void): Socket | undefined => {
    if (request.destroyed) return new Socket();
    callback(error);
    return undefined;
  };
  (Object.assign(new Agent(), { createConnection }) as Agent as Pool).addRequest(request, { servername: "" } as object);
}
