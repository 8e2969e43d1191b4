// The connections to one origin. Like undici's pool, it takes the first free HTTP/1.1 client and has no limit. That pool
// cannot close one of its clients, which is the only safe way to retire an HTTP/2 connection.

import { AsyncResource } from "node:async_hooks";
import { performance } from "node:perf_hooks";

import { clearTimeout, setImmediate, setTimeout } from "../base/timers";
import type { BalancedCall } from "./call";
import { HttpConnection } from "./connection";
import { Dialer } from "./dialer";
import { FurtherConnections, LANES_MAX, UnusedSocket } from "./further";
import type { Connected } from "./race";
import { connectorOf, type Dispatcher, type DispatchOptions, type OnConnect, type Target } from "./undici";
import type { Upstream } from "./upstream";

/** For how long requests wait to share a new connection. It allows for two silent addresses. */
const SHARING_WAIT_MS = 1000;
/** An empty pool keeps its address family and TLS sessions for this long, as undici keeps an idle connection. */
const IDLE_MS = 4000;

/** A client of undici. It has one connection at a time, and reconnects if it still has requests. */
interface Member {
  readonly client: Dispatcher;
  latestCall: BalancedCall;
  isBusy: boolean;
  readonly unanswered: Set<BalancedCall>;
  /** A further connection that the client has yet to ask for. */
  unused: UnusedSocket | undefined;
  /** The address that its only request tests. */
  tested?: string | undefined;
  connection?: HttpConnection | "dialing" | undefined;
}

export class OriginPool {
  private readonly members = new Set<Member>();
  private readonly dialer: Dialer;
  private readonly further: FurtherConnections;
  /** Whether the latest connection has HTTP/2. */
  private mayMultiplex = false;
  /** Whether requests have waited in vain for a new connection. */
  private isSlowToConnect = false;
  /** A new connection that may have HTTP/2, and the requests that would then need none of their own. */
  private opening:
    { readonly member: Member; readonly waiting: (() => void)[]; readonly timer: NodeJS.Timeout } | undefined;
  private idleTimer: NodeJS.Timeout | undefined;
  /** That of the latest connection. */
  private upstream: Upstream | undefined;

  constructor(
    private readonly createClient: (options?: object) => Dispatcher,
    private readonly onIdle: () => void,
    private readonly offersHttp2: boolean,
  ) {
    this.dialer = new Dialer(connectorOf(createClient()));
    this.further = new FurtherConnections(this.dialer, this.adopt.bind(this));
  }

  dispatch(call: BalancedCall, options: DispatchOptions, handler: object, mayWait = true): void {
    call.dialer = this.dialer;
    this.upstream?.countCall();
    const tested = this.upstream && call.takeTest(this.dialer.offered, this.upstream);
    if (tested) {
      const single = Object.assign(this.add(call), { tested });
      single.client.dispatch(options, handler);
      this.remove(single);
      return;
    }
    // Tracers read the caller's context when undici creates the request.
    const later = (mayWaitAgain: boolean): (() => void) =>
      AsyncResource.bind(this.dispatch.bind(this, call, options, handler, mayWaitAgain));
    let member = this.findFree(call);
    if (member?.unanswered.size && isLane(member) && mayWait && !call.isSecond) {
      const waiting = this.further.awaitedFor(call, member.unanswered.size, this.laneAddresses());
      if (waiting) return void waiting.push(later(false));
    }
    // The connection that is opening may be the one for which the first attempt waits.
    if (!member && this.opening && !call.isSecond) return void this.opening.waiting.push(later(true));
    member ??= this.add(call);
    member.latestCall = call;
    call.occupy(member.unanswered);
    member.isBusy = !member.client.dispatch(options, handler) && !member.unused;
    if (!member.connection) this.removeIfUnused(member);
  }

  /** Among equally busy HTTP/2 connections, it takes the oldest, so that the others close once calls no longer overlap. */
  private findFree(call: BalancedCall): Member | undefined {
    for (;;) {
      let best: [Member, HttpConnection] | undefined;
      for (const member of this.members) {
        const { isBusy, connection, unanswered } = member;
        if (isBusy || !(connection instanceof HttpConnection) || !call.accepts(connection)) continue;
        if (!best || unanswered.size < best[0].unanswered.size) best = [member, connection];
        if (!connection.isMultiplexed) break;
      }
      if (!best) return undefined;
      this.review(best[1], call);
      if (this.members.has(best[0])) return best[0];
    }
  }

  private laneAddresses(): (string | undefined)[] {
    return [...this.members].map(({ connection }) =>
      connection instanceof HttpConnection ? connection.pooled?.address : undefined,
    );
  }

  private review(connection: HttpConnection, call: BalancedCall): void {
    const { offered } = this.dialer;
    if (offered.length > 1 && connection.pooled) connection.review(call.balancer(), offered, connection.pooled.address);
    if (connection.isRetired(performance.now())) connection.retire();
  }

  private add(latestCall: BalancedCall, unused?: UnusedSocket): Member {
    const connect = (target: Target, callback: OnConnect): void => {
      this.connect(member, target, callback);
    };
    const member: Member = {
      client: this.createClient({ connect }),
      latestCall,
      isBusy: false,
      unanswered: new Set(),
      unused,
    };
    member.client.on("drain", () => {
      member.isBusy = false;
      if (this.opening && (this.opening.member === member || isLane(member))) this.endOpening(this.opening.member);
    });
    member.client.on("disconnect", () => {
      if (member.connection !== "dialing") member.connection = undefined;
      this.removeIfUnused(member);
    });
    member.client.on("connectionError", () => {
      this.stopSharing(member);
      this.remove(member);
    });
    clearTimeout(this.idleTimer);
    this.members.add(member);
    // While the protocol is unknown, waiting could double the time of a call, so a few connect at once.
    const isWorthWaiting = latestCall.user.upstream.hasHttp2 ?? !this.isSlowToConnect;
    const isUnknown = this.offersHttp2 && this.members.size >= LANES_MAX && isWorthWaiting;
    if ((this.mayMultiplex || isUnknown) && !this.opening && !unused)
      this.opening = { member, waiting: [], timer: setTimeout(this.stopSharing.bind(this, member), SHARING_WAIT_MS) };
    return member;
  }

  /** A client connects only for a request, and a server soon closes a connection that stays silent. */
  private adopt(call: BalancedCall, connected: Connected): void {
    const member = this.add(call, new UnusedSocket(connected.socket));
    this.attach(member, connected, call.user);
    const drop = (): void => {
      if (!member.unused) return;
      connected.socket.destroy();
      this.remove(member);
    };
    connected.socket.once("close", drop);
    setTimeout(drop, IDLE_MS).unref();
  }

  private connect(member: Member, target: Target, callback: OnConnect): void {
    const { unused, latestCall } = member;
    if (unused) {
      queueMicrotask(() => {
        member.unused = undefined;
        callback(null, unused.take());
      });
      return;
    }
    const { user } = latestCall;
    member.connection = "dialing";
    this.further.target = target;
    this.dialer.dial(target, latestCall, user.upstream, this.planTest.bind(this, member, user.upstream)).then(
      (connected) => {
        const { isMultiplexed } = this.attach(member, connected, user);
        this.mayMultiplex = isMultiplexed;
        if (this.offersHttp2) user.upstream.hasHttp2 = isMultiplexed;
        callback(null, connected.socket);
        if (!isMultiplexed && this.opening) this.endOpening(this.opening.member);
      },
      (error: unknown) => {
        callback(error as Error);
      },
    );
  }

  /** A new connection with one request can become a test once its addresses and their weights are known. */
  private planTest(member: Member, upstream: Upstream, offered: readonly string[]): string | undefined {
    if (member.unanswered.size === 1 && member.unanswered.has(member.latestCall))
      member.tested ??= member.latestCall.takeTest(offered, upstream);
    if (member.tested) this.remove(member);
    return member.tested;
  }

  private attach(member: Member, { address, socket }: Connected, user: HttpConnection["user"]): HttpConnection {
    const connection = (member.connection = HttpConnection.of(socket));
    const close = (): void => {
      if (member.connection === connection) this.remove(member);
    };
    connection.user = user;
    this.upstream = user?.upstream;
    connection.pooled = { address, dialer: this.dialer, close };
    return connection;
  }

  private stopSharing(member: Member): void {
    if (this.opening?.member === member) [this.mayMultiplex, this.isSlowToConnect] = [false, true];
    this.endOpening(member);
  }

  private endOpening(member: Member): void {
    if (this.opening?.member !== member) return;
    clearTimeout(this.opening.timer);
    // A client cannot tell whether it is busy from inside its own event.
    for (const dispatch of this.opening.waiting) queueMicrotask(dispatch);
    this.opening = undefined;
  }

  /** A client that has a valid request starts to connect within this turn of the event loop. */
  private removeIfUnused(member: Member): void {
    setImmediate(() => {
      if (!member.connection) this.remove(member);
    });
  }

  /** The client closes once its requests have ended. */
  private remove(member: Member): void {
    if (!this.members.delete(member)) return;
    member.client.close(() => undefined);
    if (this.members.size === 0) this.idleTimer = setTimeout(this.onIdle, IDLE_MS).unref();
    this.endOpening(member);
  }
}

function isLane({ connection }: Member): boolean {
  return connection instanceof HttpConnection && connection.isMultiplexed;
}
