// Opens further HTTP/2 connections to one origin in the background, when each of its connections has a call waiting.

import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";

import { clearTimeout, setTimeout } from "../base/timers";
import { Idleness } from "../http/idleness";
import { pickFurther } from "./addresses";
import type { BalancedCall } from "./call";
import { HttpConnection } from "./connection";
import type { Dialer, DialingCall } from "./dialer";
import type { Connected } from "./race";
import type { Target } from "./undici";

/** A few callers then reach most pods of a small service. */
export const LANES_MAX = 6;
/** Covers a handshake within a region. A call then takes a busy connection. */
const WAIT_MS = 100;
/** After a further connection has failed, or has found no address. */
const RETRY_PAUSE_MS = 5000;

type Waiting = (() => void)[];

interface Opening {
  readonly address: string | undefined;
  /** The requests that it would get, while they may wait for it. */
  waiting: Waiting | undefined;
}

/** A socket notices that the server has closed it only if it is read. So this keeps the server's first frames meanwhile. */
export class UnusedSocket {
  private readonly received: Buffer[] = [];
  private readonly keep = this.received.push.bind(this.received);

  constructor(private readonly socket: Socket) {
    Idleness.of(socket.on("data", this.keep));
  }

  take(): Socket {
    this.socket.off("data", this.keep).pause().unshift(Buffer.concat(this.received));
    return this.socket.ref();
  }
}

export class FurtherConnections {
  /** That of the latest connection. */
  target: Target | undefined;
  private readonly openings = new Set<Opening>();
  private nextAt = 0;

  constructor(
    private readonly dialer: Dialer,
    private readonly adopt: (call: BalancedCall, connected: Connected) => void,
  ) {}

  /** Returns the queue of a new connection that is less busy than `load`. `used` has an entry for each open connection. */
  awaitedFor(call: BalancedCall, load: number, used: readonly (string | undefined)[]): Waiting | undefined {
    let best: Waiting | undefined;
    for (const { waiting } of this.openings) if (waiting && waiting.length < (best?.length ?? load)) best = waiting;
    return this.open(call, used)?.waiting ?? best;
  }

  private open(call: BalancedCall, open: readonly (string | undefined)[]): Opening | undefined {
    const { dialer, target } = this;
    if (!target || open.length + this.openings.size >= LANES_MAX || performance.now() < this.nextAt) return undefined;
    const used = [...open, ...[...this.openings].map(({ address }) => address)];
    const address = dialer.offered.length > 1 ? pickFurther(call.balancer(), dialer.offered, used) : undefined;
    if (dialer.offered.length > 1 && !address) {
      this.pause();
      return undefined;
    }
    const { upstream } = call.user;
    const opening: Opening = { address, waiting: upstream.connectMs < WAIT_MS ? [] : undefined };
    const release = (): void => {
      clearTimeout(timer);
      const { waiting = [] } = opening;
      opening.waiting = undefined;
      for (const dispatch of waiting) dispatch();
    };
    const timer = setTimeout(release, WAIT_MS);
    const balancer = call.balancer();
    const request: DialingCall = {
      isFurther: true,
      balancer: () => balancer,
      narrow: (addresses) => (address && addresses.includes(address) ? [address] : addresses),
      dialing: () => undefined,
    };
    this.openings.add(opening);
    void dialer
      .dial(target, request, upstream)
      .then((connected) => {
        if (HttpConnection.of(connected.socket).isMultiplexed) this.adopt(call, connected);
        else this.pause(connected);
      })
      .catch(() => {
        this.pause();
      })
      .finally(() => {
        this.openings.delete(opening);
        release();
      });
    return opening;
  }

  private pause(useless?: Connected): void {
    useless?.socket.destroy();
    this.nextAt = performance.now() + RETRY_PAUSE_MS;
  }
}
