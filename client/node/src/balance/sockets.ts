// The option `balance` of one `http.Agent`. It orders the addresses of a new connection, makes tests, and closes retired
// connections.
//
// Node gives a free socket to a queued request without asking `keepSocketAlive`. So a retired one is closed at its
// request's event `close`, which comes first.

import dns, { type LookupAddress, type LookupOptions } from "node:dns";
import type { Agent as HttpAgent, ClientRequest, ClientRequestArgs } from "node:http";
import { getDefaultAutoSelectFamily, type LookupFunction, Socket, type TcpSocketConnectOpts } from "node:net";
import { performance } from "node:perf_hooks";

import type { Agent, Permit } from "../call/permit";
import type { Balancer } from "../choose/balancer";
import type { PickRule } from "../choose/choice";
import { beforeResponse } from "../http/responses";
import { authority, isForProxy } from "../http/target";
import { outcomeOfTransfer } from "../outcome/errors";
import { CONNECT, type Outcome, outcomeOfStatus } from "../outcome/outcome";
import { beginAt, findTest, orderByWeight, reportAt, takeTest } from "./addresses";
import { HttpConnection } from "./connection";
import { FreeSockets } from "./free-sockets";
import { type Upstream, upstreamOf } from "./upstream";

/** Node passes a request's options on to `createConnection`, also for the socket that replaces its own. */
const ROUTE = Symbol("route");

interface Route {
  readonly origin: string;
  /** Undefined inside the application's own choice, whose entries are the service's instances. */
  readonly balancer: Balancer | undefined;
  /** Whether its request is being added. A later connection with this route may serve any request. */
  isCurrent: boolean;
}

type Options = ClientRequestArgs & Pick<TcpSocketConnectOpts, "autoSelectFamily"> & { [ROUTE]?: Route };

interface Dialed {
  readonly connection: HttpConnection;
  readonly rule: PickRule;
  /** That of its latest request. */
  balancer: Balancer | undefined;
  address: string;
  /** The addresses of its answer that have its family. */
  offered: readonly string[];
}

export class AgentSockets {
  private readonly dialed = new WeakMap<Socket, Dialed>();
  /** The addresses of each origin's latest connection. */
  private readonly offered = new WeakMap<Upstream, readonly string[]>();
  private readonly free: FreeSockets;
  private hasWarned = false;

  constructor(
    readonly agent: Agent,
    pool: HttpAgent,
  ) {
    this.free = new FreeSockets(pool);
    const connector = pool as unknown as { createConnection?: (options: Options, ...rest: unknown[]) => unknown };
    const create = connector.createConnection?.bind(pool);
    if (!create) return;
    connector.createConnection = (options, ...rest) => {
      const route = options[ROUTE];
      return route ? this.dial(route, options, (ordered) => create(ordered, ...rest)) : create(options, ...rest);
    };
  }

  /** Adds a request, and follows it to its connection. It marks the options, which are Node's own copy. */
  route(
    request: ClientRequest,
    options: Options,
    permit: Permit,
    service: string,
    { origin }: URL,
    add: (request: ClientRequest, options: Options) => void,
  ): void {
    const balancer = permit.isInsideChoice ? undefined : this.agent.balancer(service);
    this.free.review(origin, this.closesIdle);
    request.once("socket", (socket) => {
      const dialed = isForProxy(request) ? undefined : this.dialed.get(socket);
      if (dialed) follow(request, Object.assign(dialed, { balancer }), permit);
      else this.warnOnce();
    });
    const route: Route = { origin, balancer, isCurrent: true };
    if (!isForProxy(request)) options[ROUTE] = route;
    if (balancer?.isAskedToTest && options[ROUTE])
      this.free.passOver(origin, this.givesWayToTest.bind(this, balancer, origin), add.bind(null, request, options));
    else add(request, options);
    route.isCurrent = false;
  }

  private givesWayToTest(balancer: Balancer, origin: string, socket: Socket): boolean {
    const dialed = this.dialed.get(socket);
    const user = dialed?.rule === "address" ? dialed.connection.user : undefined;
    if (user?.origin !== origin) return false;
    return findTest(balancer, this.offered.get(user.upstream) ?? [], user.upstream) !== undefined;
  }

  private dial(
    { origin, balancer, isCurrent }: Route,
    options: Options,
    create: (options: Options) => unknown,
  ): unknown {
    const upstream = upstreamOf(this.agent, origin, performance.now());
    const hasFallback = triesSeveral(options);
    // A test must be able to go on to another address.
    const rule = hasFallback || !(options.localAddress ?? options.lookup) ? "address" : "untested";
    const test = (offered: readonly string[] = []): string | undefined =>
      balancer && isCurrent && rule === "address" ? takeTest(balancer, offered, upstream) : undefined;
    let tested = test(this.offered.get(upstream));
    let answer: LookupAddress[] = [];
    const nameOf = ({ address }: { address: string }): string => authority(address, options.port ?? "");
    const namesOf = (family = answer[0]?.family): string[] => answer.filter((at) => at.family === family).map(nameOf);
    const order = async (found: LookupAddress[]): Promise<LookupAddress[]> => {
      answer = found;
      const families = [...new Set(found.map(({ family }) => family))].map(namesOf);
      const choices = Math.max(...families.map(({ length }) => length));
      if (!balancer || choices < 2) return found;
      await balancer.feed?.request(choices);
      if (hasFallback) tested ??= test(families[0]);
      const names = [tested, ...families.flatMap((family) => orderByWeight(balancer, family, rule))];
      return found.toSorted((a, b) => names.indexOf(nameOf(a)) - names.indexOf(nameOf(b)));
    };
    const lookup = orderedLookup(options.lookup, order);
    const socket = create(tested && !hasFallback ? withFallback(options, lookup) : { ...options, lookup });
    // A tunnel through a proxy is connected already, or is another socket than this one.
    if (!(socket instanceof Socket) || !socket.connecting) return socket;
    const dialed: Dialed = { connection: HttpConnection.of(socket), rule, balancer, address: "", offered: [] };
    dialed.connection.user = { upstream, origin };
    this.dialed.set(socket, dialed);
    this.free.add(origin, socket, options);
    const failures = new Map<string, Outcome>();
    const onFailure = (address: string, _port: number, _family: number, error?: Error): void => {
      failures.set(nameOf({ address }), error ? outcomeOfTransfer(error, "connect") : CONNECT);
    };
    const onEnd = (): void => {
      socket.off("connect", onEnd).off("close", onEnd);
      const address = socket.remoteAddress ?? "";
      dialed.address = nameOf({ address });
      dialed.offered = namesOf(answer.find((each) => each.address === address)?.family);
      if (dialed.offered.length > 0) this.offered.set(upstream, dialed.offered);
      if (tested) dialed.connection.retire();
      balancer?.reports?.reportLookup(nameOf({ address: options.host ?? "localhost" }), dialed.offered);
      if (balancer && dialed.offered.length > 1) reportAt(balancer, dialed.offered, failures);
    };
    socket.on("connectionAttemptFailed", onFailure).on("connectionAttemptTimeout", onFailure);
    return socket.on("connect", onEnd).on("close", onEnd);
  }

  private readonly closesIdle = (socket: Socket): boolean => {
    const dialed = this.dialed.get(socket);
    return dialed !== undefined && closeIfRetired(dialed);
  };

  private warnOnce(): void {
    if (this.hasWarned) return;
    this.hasWarned = true;
    this.agent.log.warn(() => "breakerd cannot balance, and only guards requests whose connection goes to a proxy");
  }
}

/** Reports a request for its address, and judges its connection. Node itself closes that of a call which breaks off. */
function follow(request: ClientRequest, dialed: Dialed, permit: Permit): void {
  const { connection, balancer } = dialed;
  connection.user?.upstream.countCall();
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

function closeIfRetired({ connection, balancer, offered, address, rule }: Dialed): boolean {
  if (connection.socket.destroyed) return false;
  if (balancer) connection.review(balancer, offered, address, rule);
  return connection.isRetired(performance.now()) && connection.socket.destroy().destroyed;
}

/** Whether Node goes on to the next address if one does not connect. */
function triesSeveral({ family, localAddress, autoSelectFamily = getDefaultAutoSelectFamily() }: Options): boolean {
  return autoSelectFamily && !family && !localAddress;
}

/** Makes Node try several addresses. It does so only without a family, so that goes to the lookup instead. */
function withFallback(options: Options, lookup: LookupFunction): Options {
  const { family, hints = 0 } = options;
  const question: LookupOptions = family ? { family, hints } : {};
  return {
    ...options,
    family: 0,
    autoSelectFamily: true,
    lookup: (name, asked, callback) => {
      lookup(name, { ...asked, ...question }, callback);
    },
  };
}

/** The application's own lookup may be a security check, so it gets exactly the question that Node asks. */
function orderedLookup(
  own: LookupFunction | undefined,
  order: (found: LookupAddress[]) => Promise<LookupAddress[]>,
): LookupFunction {
  return (name, options, callback) => {
    const lookup = own ?? dns.lookup;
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
