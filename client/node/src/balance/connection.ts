// Decides when an HTTP connection is retired.

import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";

import { property } from "../base/shape";
import type { Balancer } from "../choose/balancer";
import type { PickRule } from "../choose/choice";
import type { Outcome } from "../outcome/outcome";
import { standingOf } from "./addresses";
import type { Dialer } from "./dialer";
import type { History, Upstream } from "./upstream";

/** New instances get calls within about a minute. The jitter keeps a pool from reconnecting all at once. */
const AGE_MIN_MS = 50_000;
const AGE_JITTER_MS = 20_000;

interface Pooled {
  readonly address: string;
  readonly dialer: Dialer;
  /** Closes the connection once its requests have ended. */
  close(): void;
}

const bySocket = new WeakMap<Socket, HttpConnection>();

export class HttpConnection {
  readonly isMultiplexed: boolean;
  inFlight = 0;
  /** Set once a call with the option `balance` has used its pool. Other connections are never retired. */
  user: { readonly upstream: Upstream; readonly origin: string } | undefined;
  /** Undefined if the application's own dispatcher has opened it. */
  pooled: Pooled | undefined;
  private readonly history: History = {};
  private retiresAt = performance.now() + AGE_MIN_MS + Math.random() * AGE_JITTER_MS;

  private constructor(readonly socket: Socket) {
    this.isMultiplexed = property(socket, "alpnProtocol") === "h2";
    bySocket.set(socket, this);
  }

  static of(socket: Socket): HttpConnection {
    return bySocket.get(socket) ?? new HttpConnection(socket);
  }

  isRetired(now: number): boolean {
    return now >= this.retiresAt;
  }

  retire(): void {
    this.retiresAt = 0;
    this.pooled?.close();
  }

  retireWithinBudget(): void {
    const now = performance.now();
    if (!this.isRetired(now) && this.user?.upstream.takeToken(now)) this.retire();
  }

  /** Retires it if its address is forced open, or is an outlier. */
  review(balancer: Balancer, offered: readonly string[], address: string, rule?: PickRule): void {
    const standing = offered.length > 1 && standingOf(balancer, offered, address, rule);
    if (standing === "excluded") this.retire();
    else if (standing === "outlier") this.retireWithinBudget();
  }

  /** Notes the end of a call, and retires the connection after a bad one, within the budget. */
  judge(outcome: Outcome, tookMs = 0): void {
    const now = performance.now();
    if (this.isRetired(now) && outcome.result !== "success") return;
    if (this.user?.upstream.judge(this.history, outcome, tookMs, now)) this.retire();
  }

  /** undici has not written the next request yet. It sends that on a new connection if it finds this one closed. */
  endRequest(): void {
    if (--this.inFlight > 0 || !this.user || this.pooled || this.isMultiplexed) return;
    if (this.isRetired(performance.now())) this.socket.destroy();
  }
}
