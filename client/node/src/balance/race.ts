// Tries addresses until one has completed its handshakes. Attempts overlap, so that a silent address costs little time.

import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";

import { text } from "../base/shape";
import { clearTimeout, setTimeout } from "../base/timers";
import { outcomeOfTransfer } from "../outcome/errors";
import { CONNECT, type Outcome } from "../outcome/outcome";
import type { OnConnect } from "./undici";
import type { Upstream } from "./upstream";

/** About the delay of Happy Eyeballs (RFC 8305). */
const STAGGER_MS = 300;
/** Enough for the handshakes of an overloaded server, and under a third of the connect timeout. */
const BUSY_WAIT_MS = 3000;
export const TIMED_OUT = "UND_ERR_CONNECT_TIMEOUT";

export interface Connected {
  readonly address: string;
  readonly socket: Socket;
}

export class Race {
  /** The addresses that have failed, or that a later attempt has overtaken. */
  readonly failures = new Map<string, Outcome>();
  private readonly pending = new Map<string, Socket>();
  private readonly errors: Error[] = [];
  private readonly isTimeKnown: boolean;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly addresses: Iterator<string, void>,
    private readonly upstream: Upstream,
    private readonly connect: (address: string, callback: OnConnect) => Socket,
  ) {
    this.isTimeKnown = upstream.connectMs > 0;
  }

  async run(expiry: Promise<never>): Promise<Connected> {
    try {
      return await Promise.race([new Promise(this.tryNext.bind(this)), expiry]);
    } catch (error) {
      if (text(error, "code") === TIMED_OUT)
        for (const address of this.pending.keys()) this.failures.set(address, CONNECT);
      throw error;
    } finally {
      clearTimeout(this.timer);
      // Only an error stops the connector's own timer.
      for (const socket of this.pending.values()) socket.destroy(new Error("the connection is no longer needed"));
      this.pending.clear();
    }
  }

  private tryNext(resolve: (winner: Connected) => void, reject: (error: unknown) => void): void {
    clearTimeout(this.timer);
    const { done, value: address } = this.addresses.next();
    if (done) {
      if (this.pending.size === 0) reject(combined(this.errors));
      return;
    }
    const next = this.tryNext.bind(this, resolve, reject);
    const { upstream } = this;
    const began = performance.now();
    const onConnect: OnConnect = (...[error]) => {
      const socket = this.pending.get(address);
      if (!socket) return;
      this.record(address, error);
      if (!error) {
        upstream.connectMs = performance.now() - began;
        resolve({ address, socket });
      } else if (isUnreachable(error)) next();
      else reject(error);
    };
    const onSilence = (): void => {
      // If two addresses are late in their handshakes, the service is probably busy.
      const handshakes = [...this.pending.values()].filter(({ connecting }) => !connecting).length;
      if (handshakes > 1 && this.isTimeKnown) this.timer = setTimeout(next, BUSY_WAIT_MS).unref();
      else next();
    };
    this.timer = setTimeout(onSilence, Math.min(Math.max(STAGGER_MS, 2 * upstream.connectMs), BUSY_WAIT_MS)).unref();
    try {
      this.pending.set(address, this.connect(address, onConnect));
    } catch (error) {
      reject(error);
    }
  }

  private record(address: string, error: Error | null): void {
    if (error) {
      this.errors.push(error);
      this.failures.set(address, outcomeOfTransfer(error, "connect"));
    } else {
      const started = [...this.pending.keys()];
      for (const earlier of started.slice(0, started.indexOf(address))) this.failures.set(earlier, CONNECT);
    }
    this.pending.delete(address);
  }
}

/** Any other error, such as an invalid certificate, reaches the caller. */
function isUnreachable(error: Error): boolean {
  return "syscall" in error || [TIMED_OUT, "ECONNRESET"].includes(text(error, "code"));
}

/** Returns the error that fetch has without the option. Node aggregates only those of TCP's handshake. */
function combined(errors: readonly Error[]): unknown {
  if (errors.length === 1) return errors[0];
  const other = errors.find((error) => text(error, "syscall") !== "connect");
  return other ?? Object.assign(new AggregateError(errors), { code: text(errors[0], "code") });
}
