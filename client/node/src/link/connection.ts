// Keeps a connection to the agent. Its socket and timers never keep the process alive.

import { connect, type Socket } from "node:net";
import { performance } from "node:perf_hooks";
import { StringDecoder } from "node:string_decoder";

import { type Fields, HELLO, helloIn, isTooOld, namespaceProblem, refusalIn, TOO_OLD } from "../base/protocol";
import { clearInterval, clearTimeout, setInterval, setTimeout } from "../base/timers";
import { LagMeter } from "./lag";
import { ADVICE, standardPaths, SYSTEM_PROBLEM } from "./system";

export const NOT_RESPONDING = "the agent does not respond; check it with `breakerctl status`";

const CHECK_MS = 250;
/** Three heartbeats. */
const SILENT_CHECKS = 6;
/** The agent may disconnect a process that stalls for longer, before its hello or with a full socket. */
const STALL_MS = 1000;
const PAUSE_MIN_MS = 50;
const PAUSE_MAX_MS = 1000;

export interface Listener {
  /** A batch can be written. */
  writable(): void;
  receive(line: Fields): void;
  lose(problem: string): void;
  /** The connection is being replaced at once, and the agent is not known to be away. */
  restart(): void;
  /** The event loop has run late by this time. */
  reportLag(delayMs: number): void;
  readonly hasWaiters: boolean;
}

export class Connection {
  private socket: Socket | undefined;
  private isGreeted = false;
  private isClosed = false;
  private pauseMs = PAUSE_MIN_MS;
  private retry: NodeJS.Timeout | undefined;
  private readonly lag = new LagMeter((delayMs) => {
    this.listener.reportLag(delayMs);
  });

  constructor(
    private readonly path: string | undefined,
    private readonly namespace: string,
    private readonly introduction: string,
    private readonly listener: Listener,
  ) {
    const problem = namespaceProblem(namespace) ?? (path ? undefined : SYSTEM_PROBLEM);
    if (problem) listener.lose(problem);
    else this.connect();
  }

  get isWritable(): boolean {
    return this.isGreeted && this.socket?.writableLength === 0;
  }

  write(batch: string): void {
    this.socket?.write(batch, () => {
      this.listener.writable();
    });
  }

  close(): void {
    this.isClosed = true;
    clearTimeout(this.retry);
    this.socket?.destroySoon();
    this.listener.lose("the client is closed");
  }

  private connect([path = "", ...others] = this.path ? [this.path] : standardPaths(), failures: string[] = []): void {
    const socket = (this.socket = connect({ path }).unref());
    const decoder = new StringDecoder();
    let [problem, partial, silent, isConnected] = ["the agent closed the connection", "", 0, false];
    let greeting = Buffer.alloc(0);
    let [checkedAt, checksSinceStall, isEndedHere] = [performance.now(), Infinity, false];
    const checkForStall = (): void => {
      checksSinceStall = performance.now() - checkedAt > STALL_MS ? 0 : checksSinceStall + 1;
      checkedAt = performance.now();
    };
    const end = (why: string): void => {
      [problem, isEndedHere] = [why, true];
      socket.destroy();
    };
    // Silence is counted in turns of a timer, so that a blocked event loop does not count as the agent's silence.
    const watchdog = setInterval(() => {
      this.lag.noteTimer(checkedAt + CHECK_MS);
      checkForStall();
      if (++silent > SILENT_CHECKS) end(NOT_RESPONDING);
    }, CHECK_MS).unref();
    socket.on("connect", () => {
      isConnected = true;
      socket.write(helloIn(this.namespace));
    });
    socket.on("data", (data: Buffer) => {
      if (!this.isGreeted) {
        greeting = Buffer.concat([greeting, data]);
        if (greeting.length < HELLO.length) return;
        const refusal = refusalIn(greeting);
        if (refusal) {
          end(refusal);
          return;
        }
        // Nothing is written before the first heartbeat, because an older agent could misread it.
        const lineEnd = greeting.indexOf("\n", HELLO.length);
        if (lineEnd < 0) return;
        if (isTooOld(greeting.toString("utf8", HELLO.length, lineEnd).split("\t"))) {
          end(TOO_OLD);
          return;
        }
        [data, this.isGreeted, this.pauseMs] = [greeting.subarray(HELLO.length), true, PAUSE_MIN_MS];
        this.write(this.introduction);
      }
      const lines = (partial + decoder.write(data)).split("\n");
      [partial, silent] = [lines.pop() ?? "", 0];
      for (const line of lines) this.listener.receive(line.split("\t"));
    });
    socket.on("error", (error) => failures.push(error.message));
    socket.on("close", () => {
      clearInterval(watchdog);
      this.isGreeted = false;
      if (this.isClosed) return;
      checkForStall();
      // After a blocked event loop, the end of the connection says nothing about the agent.
      if (isConnected && !isEndedHere && checksSinceStall <= SILENT_CHECKS) {
        this.listener.restart();
        this.connect();
        return;
      }
      if (!isConnected && others.length > 0) {
        this.connect(others, failures);
        return;
      }
      this.listener.lose(isConnected ? problem : `${failures.join(", ")}; ${ADVICE}`);
      const pauseMs = this.pauseMs * (0.5 + Math.random() / 2);
      this.pauseMs = Math.min(2 * this.pauseMs, PAUSE_MAX_MS);
      this.backOff(pauseMs);
    });
  }

  /** Ends early while calls wait, because they leave their queues unguarded until the agent is back. */
  private backOff(ms: number): void {
    const step = (): void => {
      if (ms <= PAUSE_MIN_MS || this.listener.hasWaiters) this.connect();
      else this.backOff(ms - PAUSE_MIN_MS);
    };
    this.retry = setTimeout(step, Math.min(ms, PAUSE_MIN_MS)).unref();
  }
}
