// Recognizes a connection that has died while it was idle. Servers and load balancers drop such connections, and the
// client may learn of that only with its next request. That says nothing about the service.

import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";

import { property } from "../base/shape";

/** No usual idle timeout is shorter, and a busy caller's connections rest for less. */
const IDLE_MS = 1000;

const bySocket = new WeakMap<Socket, Idleness>();

export class Idleness {
  private requests = 0;
  private since = performance.now();
  /** The bytes that it had read when it was last taken after idleness, until a response begins. */
  private readBefore: number | undefined;

  private constructor(private readonly socket: Socket) {
    bySocket.set(socket, this);
  }

  static of(socket: Socket): Idleness {
    return bySocket.get(socket) ?? new Idleness(socket);
  }

  /** Whether it has brought no response since it was idle. HTTP/2 also reads frames that belong to none. */
  get isUnproven(): boolean {
    const { socket, readBefore } = this;
    return readBefore !== undefined && (socket.bytesRead === readBefore || property(socket, "alpnProtocol") === "h2");
  }

  beginRequest(): this {
    if (this.requests++ === 0 && performance.now() - this.since >= IDLE_MS) this.readBefore = this.socket.bytesRead;
    return this;
  }

  beginResponse(): void {
    this.readBefore = undefined;
  }

  endRequest(): void {
    this.requests--;
    this.since = performance.now();
  }
}
