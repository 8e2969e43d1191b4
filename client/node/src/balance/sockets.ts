// The option `balance` of one `http.Agent`. It orders the addresses of a new connection, and closes retired ones.
//
// Node gives a free socket to a queued request without asking `keepSocketAlive`. So a retired one is closed at its
// request's event `close`, which comes first.

import dns, { type LookupAddress } from "node:dns";
import type { Agent as HttpAgent, ClientRequest, ClientRequestArgs } from "node:http";
import { type LookupFunction, Socket } from "node:net";
import { performance } from "node:perf_hooks";

import type { Agent, Permit } from "../call/permit";
import type { Balancer } from "../choose/balancer";
import { beforeResponse } from "../http/responses";
import { authority, isForProxy } from "../http/target";
import { outcomeOfTransfer } from "../outcome/errors";
import { CONNECT, type Outcome, outcomeOfStatus } from "../outcome/outcome";
import { beginAt, orderByWeight, reportAt } from "./addresses";
import { HttpConnection } from "./connection";
import { upstreamOf } from "./upstream";

/** Idle connections are reviewed before a request, but rarely enough to cost a large pool nothing. */
const REVIEW_MS = 100;
/** Node passes a request's options on to `createConnection`, also for the socket that replaces its own. */
const ROUTE = Symbol("route");

interface Route {
  readonly origin: string;
  /** Undefined inside the application's own choice, whose entries are the service's instances. */
  readonly balancer: Balancer | undefined;
}

type Options = ClientRequestArgs & { [ROUTE]?: Route };

interface Dialed {
  readonly connection: HttpConnection;
  /** That of its latest request. */
  balancer: Balancer | undefined;
  address: string;
  /** The addresses of its answer that have its family. */
  offered: readonly string[];
}

export class AgentSockets {
  private readonly dialed = new WeakMap<Socket, Dialed>();
  private reviewedAt = 0;
  private hasWarned = false;

  constructor(
    readonly agent: Agent,
    private readonly pool: HttpAgent,
  ) {
    const connector = pool as unknown as { createConnection?: (options: Options, ...rest: unknown[]) => unknown };
    const create = connector.createConnection?.bind(pool);
    if (!create) return;
    connector.createConnection = (options, ...rest) => {
      const route = options[ROUTE];
      return route ? this.dial(route, options, (ordered) => create(ordered, ...rest)) : create(options, ...rest);
    };
  }

  /** Follows a request to its connection, and marks its options, which are Node's own copy. */
  route(request: ClientRequest, options: Options, permit: Permit, service: string, { origin }: URL): void {
    const balancer = permit.isInsideChoice ? undefined : this.agent.balancer(service);
    this.reviewIdle();
    request.once("socket", (socket) => {
      const dialed = isForProxy(request) ? undefined : this.dialed.get(socket);
      if (dialed) follow(request, Object.assign(dialed, { balancer }), permit);
      else this.warnOnce();
    });
    if (!isForProxy(request)) options[ROUTE] = { origin, balancer };
  }

  private dial({ origin, balancer }: Route, options: Options, create: (options: Options) => unknown): unknown {
    let answer: LookupAddress[] = [];
    const nameOf = ({ address }: { address: string }): string => authority(address, options.port ?? "");
    const namesOf = (family = answer[0]?.family): string[] => answer.filter((at) => at.family === family).map(nameOf);
    const order = async (found: LookupAddress[]): Promise<LookupAddress[]> => {
      answer = found;
      const families = [...new Set(found.map(({ family }) => family))].map(namesOf);
      const choices = Math.max(...families.map(({ length }) => length));
      if (!balancer || choices < 2) return found;
      await balancer.feed?.request(choices);
      const names = families.flatMap((family) => orderByWeight(balancer, family));
      return found.toSorted((a, b) => names.indexOf(nameOf(a)) - names.indexOf(nameOf(b)));
    };
    const socket = create({ ...options, lookup: orderedLookup(options.lookup, order) });
    // A tunnel through a proxy is connected already, or is another socket than this one.
    if (!(socket instanceof Socket) || !socket.connecting) return socket;
    const dialed: Dialed = { connection: HttpConnection.of(socket), balancer, address: "", offered: [] };
    dialed.connection.user = { upstream: upstreamOf(this.agent, origin, performance.now()), origin };
    this.dialed.set(socket, dialed);
    const failures = new Map<string, Outcome>();
    const onFailure = (address: string, _port: number, _family: number, error?: Error): void => {
      failures.set(nameOf({ address }), error ? outcomeOfTransfer(error, "connect") : CONNECT);
    };
    const onEnd = (): void => {
      socket.off("connect", onEnd).off("close", onEnd);
      const address = socket.remoteAddress ?? "";
      dialed.address = nameOf({ address });
      dialed.offered = namesOf(answer.find((each) => each.address === address)?.family);
      if (balancer && dialed.offered.length > 1) reportAt(balancer, dialed.offered, failures);
    };
    socket.on("connectionAttemptFailed", onFailure).on("connectionAttemptTimeout", onFailure);
    return socket.on("connect", onEnd).on("close", onEnd);
  }

  private reviewIdle(): void {
    const now = performance.now();
    if (now - this.reviewedAt < REVIEW_MS) return;
    this.reviewedAt = now;
    // Node accepts agents that are no `http.Agent`.
    const freeSockets = (this.pool as Partial<HttpAgent>).freeSockets ?? {};
    for (const socket of Object.values(freeSockets).flatMap((sockets) => sockets ?? [])) {
      const dialed = this.dialed.get(socket);
      // Otherwise the agent could use the socket until it has closed.
      if (dialed && closeIfRetired(dialed)) socket.emit("agentRemove");
    }
  }

  private warnOnce(): void {
    if (this.hasWarned) return;
    this.hasWarned = true;
    this.agent.log.warn(() => "breakerd cannot balance, and only guards requests whose connection goes to a proxy");
  }
}

/** Reports a request for its address, and judges its connection. Node itself closes that of a call which breaks off. */
function follow(request: ClientRequest, dialed: Dialed, permit: Permit): void {
  const { connection, balancer } = dialed;
  let sentAt = 0;
  const onConnect = (): void => {
    sentAt = performance.now();
    if (!balancer || dialed.offered.length < 2 || permit.hasEnded) return;
    permit.choice = beginAt(balancer, dialed.offered, dialed.address);
    if (permit.isQuiet) permit.choice.rest("untimed");
  };
  if (connection.socket.connecting) connection.socket.once("connect", onConnect);
  else onConnect();
  beforeResponse(request, ({ statusCode = 0 }) => {
    // The time of the body also depends on its reader.
    permit.choice?.rest("timed");
    connection.judge(outcomeOfStatus(statusCode), performance.now() - sentAt);
    request.once("close", () => closeIfRetired(dialed));
  });
}

function closeIfRetired({ connection, balancer, offered, address }: Dialed): boolean {
  if (connection.socket.destroyed) return false;
  if (balancer) connection.review(balancer, offered, address);
  return connection.isRetired(performance.now()) && connection.socket.destroy().destroyed;
}

/** The application's own lookup may be a security check, so it gets exactly the question that Node asks. */
function orderedLookup(
  own: LookupFunction | undefined,
  order: (found: LookupAddress[]) => Promise<LookupAddress[]>,
): LookupFunction {
  return (name, options, callback) => {
    const lookup: LookupFunction = own ?? dns.lookup;
    lookup(name, own ? options : { ...options, all: true }, (error, found, family) => {
      if (error || !Array.isArray(found) || found.length === 0) callback(error, found, family);
      else
        void order(found).then((ordered) => {
          if (options.all) callback(null, ordered);
          else callback(null, ordered[0]?.address ?? "", ordered[0]?.family);
        });
    });
  };
}
