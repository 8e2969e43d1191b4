// The connections to one origin. Like undici's pool, it takes the first free client and has no limit. That pool cannot
// close one of its clients, which is the only safe way to retire an HTTP/2 connection.

import { AsyncResource } from "node:async_hooks";
import { performance } from "node:perf_hooks";

import { clearTimeout, setImmediate, setTimeout } from "../timers";
import { standingOf } from "./addresses";
import type { BalancedCall } from "./call";
import { HttpConnection } from "./connection";
import { Dialer } from "./dialer";
import { connectorOf, type Dispatcher, type DispatchOptions, type OnConnect, type Target } from "./undici";

/** For how long requests wait to share a new connection. It allows for two silent addresses. */
const SHARING_WAIT_MS = 1000;
/** An empty pool keeps its address family and TLS sessions for this long, as undici keeps an idle connection. */
const IDLE_MS = 4000;

/** A client of undici. It has one connection at a time, and reconnects if it still has requests. */
interface Member {
  readonly client: Dispatcher;
  latestCall: BalancedCall;
  isBusy: boolean;
  connection?: HttpConnection | "dialing" | undefined;
}

export class OriginPool {
  private readonly members = new Set<Member>();
  private readonly dialer: Dialer;
  /** Whether the latest connection has HTTP/2. Until one has, waiting for it could double the time of a call. */
  private mayMultiplex = false;
  /** A new connection that may have HTTP/2, and the requests that would then need none of their own. */
  private opening:
    { readonly member: Member; readonly waiting: (() => void)[]; readonly timer: NodeJS.Timeout } | undefined;
  private idleTimer: NodeJS.Timeout | undefined;

  constructor(
    private readonly createClient: (options?: object) => Dispatcher,
    private readonly onIdle: () => void,
  ) {
    this.dialer = new Dialer(connectorOf(createClient()));
  }

  dispatch(call: BalancedCall, options: DispatchOptions, handler: object): void {
    call.dialer = this.dialer;
    let member = this.findFree(call);
    // The connection that is opening may be the one for which the first attempt waits.
    if (!member && this.opening && !call.isSecond) {
      // Tracers read the caller's context when undici creates the request.
      this.opening.waiting.push(AsyncResource.bind(this.dispatch.bind(this, call, options, handler)));
      return;
    }
    member ??= this.add(call);
    member.latestCall = call;
    member.isBusy = !member.client.dispatch(options, handler);
    if (!member.connection) this.removeIfUnused(member);
  }

  private findFree(call: BalancedCall): Member | undefined {
    for (const member of this.members) {
      const { isBusy, connection } = member;
      if (isBusy || !(connection instanceof HttpConnection) || !call.accepts(connection)) continue;
      this.review(connection, call);
      if (this.members.has(member)) return member;
    }
    return undefined;
  }

  private review(connection: HttpConnection, call: BalancedCall): void {
    const { offered } = this.dialer;
    const standing =
      offered.length > 1 && connection.pooled && standingOf(call.balancer(), offered, connection.pooled.address);
    if (standing === "excluded" || connection.isRetired(performance.now())) connection.retire();
    else if (standing === "outlier") connection.retireWithinBudget();
  }

  private add(latestCall: BalancedCall): Member {
    const connect = (target: Target, callback: OnConnect): void => {
      this.connect(member, target, callback);
    };
    const member: Member = { client: this.createClient({ connect }), latestCall, isBusy: false };
    member.client.on("drain", () => {
      member.isBusy = false;
      this.endOpening(member);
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
    if (this.mayMultiplex && !this.opening)
      this.opening = { member, waiting: [], timer: setTimeout(this.stopSharing.bind(this, member), SHARING_WAIT_MS) };
    return member;
  }

  private connect(member: Member, target: Target, callback: OnConnect): void {
    const { dialer } = this;
    member.connection = "dialing";
    const { user } = member.latestCall;
    dialer.dial(target, member.latestCall, user.upstream).then(
      ({ address, socket }) => {
        const connection = (member.connection = HttpConnection.of(socket));
        connection.user = user;
        connection.pooled = {
          address,
          dialer,
          close: () => {
            if (member.connection === connection) this.remove(member);
          },
        };
        this.mayMultiplex = connection.isMultiplexed;
        callback(null, socket);
        if (!connection.isMultiplexed) this.endOpening(member);
      },
      (error: unknown) => {
        callback(error as Error);
      },
    );
  }

  private stopSharing(member: Member): void {
    if (this.opening?.member === member) this.mayMultiplex = false;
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
