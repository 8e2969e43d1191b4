// Follows one request of `node:http` to its outcome, without reading its response or handling its errors.
//
// A response has no event for its arrival in full, and a reader may never come. So this watches the socket's data.

import { errorMonitor, type EventEmitter } from "node:events";
import type { ClientRequest, IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";

import { clearTimeout, setTimeout } from "../base/timers";
import type { Permit } from "../call/permit";
import type { Ending, StreamWatch } from "../call/stream-watch";
import { outcomeOfAbort, outcomeOfTransfer } from "../outcome/errors";
import { acceptsStream, CALLERS_ACT, CANCELLED, header, isStream, type Outcome } from "../outcome/outcome";
import { outcomeOfStatus, OWN_FAULT, SUCCESS, TIMEOUT } from "../outcome/outcome";
import { IDLE_READER_MS, UNREAD_MS } from "./download";
import { Flow } from "./flow";
import { Idleness } from "./idleness";
import type { Redirect } from "./redirect";
import { beforeResponse } from "./responses";
import { unwatchSocketless, watchSocketless } from "./socketless";
import { observeReads } from "./stream-reads";

/** No event shows that an upload has begun to wait for the service. This interval is well below the time of a stall. */
const CHECK_MS = 50;
const TRUNCATED: Outcome = { result: "failure", kind: "connection_closed" };

export class Exchange {
  /** Whether the agent has put the request in its queue. */
  wasQueued = false;
  private readonly flow: Flow;
  private socket: Socket | undefined;
  private idleness: Idleness | undefined;
  private response: IncomingMessage | undefined;
  private respondedAt = 0;
  private stream: StreamWatch | undefined;
  private waiting: AbortController | undefined;
  private endWait: ((reason: Error) => void) | undefined;
  private timer: NodeJS.Timeout | undefined;
  private checkTimer: NodeJS.Timeout | undefined;
  /** Whether the socket's own timeout has passed since its latest data. */
  private isSilent = false;
  private hasBegun = false;
  private hasEnded = false;

  constructor(
    private readonly request: ClientRequest,
    private readonly permit: Permit,
    private readonly redirect: Redirect,
  ) {
    this.flow = new Flow(permit);
  }

  /** Is aborted when the caller destroys the request. It is costly, so only a call with a `waitMs` has one. */
  get signal(): AbortSignal {
    return (this.waiting ??= new AbortController()).signal;
  }

  /** Settles like the request for a permit, or rejects when the caller destroys the request. */
  untilDestroyed(acquiring: Promise<void>): Promise<void> {
    watchSocketless(this.request, this.onDestroyed.bind(this));
    return new Promise((resolve, reject) => {
      this.endWait = reject;
      acquiring.then(resolve, reject);
    });
  }

  /** Starts to follow a request that has its permit. */
  begin(): void {
    const { request } = this;
    this.hasBegun = true;
    this.endWait = undefined;
    request.on("socket", this.onSocket.bind(this)).on(errorMonitor, this.onError.bind(this));
    request.prependListener("close", this.onClose.bind(this));
    beforeResponse(request, this.onResponse.bind(this));
    this.waitFor("service");
    // This runs just before Node hands over a socket that it has at once.
    process.nextTick(() => {
      if (!this.socket) this.permit.setQueued(this.wasQueued);
      if (request.destroyed) this.onDestroyed();
      else if (!request.reusedSocket && !this.socket && !this.hasEnded)
        watchSocketless(request, this.onDestroyed.bind(this));
    });
  }

  private onDestroyed(): void {
    this.waiting?.abort();
    this.endWait?.(new Error("the request was destroyed"));
    this.cancel(undefined);
  }

  private onSocket(socket: Socket): void {
    const { request } = this;
    unwatchSocketless(request);
    this.socket = socket.prependListener("timeout", this.onSilence);
    (socket as EventEmitter).on(errorMonitor, this.onSocketError);
    this.idleness = Idleness.of(socket).beginRequest();
    this.permit.setQueued(false);
    if (acceptsStream(String(request.getHeader("accept")))) this.permit.expectStream();
    // Node closes the connection of an upgrade that has no listener.
    for (const event of ["upgrade", "connect"])
      if (request.listenerCount(event) > 0) request.prependListener(event, this.onUpgrade.bind(this));
    if (request.writableEnded) return;
    const onProgress = (): void => {
      if (!this.response && !this.hasEnded) this.flow.waitFor("service");
    };
    request.on("drain", onProgress).on("finish", onProgress);
    if (request.hasHeader("expect")) request.once("continue", this.checkUpload.bind(this));
    else this.checkUpload();
  }

  private checkUpload(): void {
    const { request, flow } = this;
    if (this.response || this.hasEnded) return;
    const awaitsService = request.writableEnded || request.writableLength > 0 || this.socket?.connecting === true;
    if (awaitsService !== flow.awaitsService) flow.waitFor(awaitsService ? "service" : "caller");
    if (!request.writableEnded) this.checkTimer = setTimeout(this.checkUpload.bind(this), CHECK_MS).unref();
  }

  private onUpgrade({ statusCode = 0, headers }: IncomingMessage): void {
    const outcome = outcomeOfStatus(statusCode, headers);
    if (outcome === SUCCESS) this.permit.established();
    this.end(outcome);
  }

  private onResponse(response: IncomingMessage): void {
    const { permit } = this;
    const { statusCode = 0, headers } = (this.response = response);
    this.idleness?.beginResponse();
    if (this.hasEnded) return;
    permit.hear();
    this.respondedAt = performance.now();
    this.flow.waitFor("service");
    if (this.redirect.offer(permit, response)) {
      this.release();
      return;
    }
    const outcome = outcomeOfStatus(statusCode, headers);
    if (outcome !== SUCCESS) permit.report(outcome);
    else if (isStream(statusCode, header(headers, "content-type"))) {
      clearTimeout(this.timer);
      this.stream = permit.watchStream("read");
      if (this.stream) observeReads(this.request, response, this.stream);
      else this.release();
    } else permit.responded();
    // The parser has not finished the data that brought the headers.
    process.nextTick(() => {
      this.onData();
      if (!this.hasEnded) this.socket?.on("data", this.onData).on("resume", this.onData);
    });
  }

  private readonly onData = (): void => {
    if (this.hasEnded) return;
    this.isSilent = false;
    if (!this.stream) this.permit.hear();
    if (this.response?.complete) this.end(SUCCESS);
    else if (!this.stream) this.waitFor(this.socket?.isPaused() || this.isUnread() ? "caller" : "service");
  };

  private isUnread(): boolean {
    return this.response?.readableDidRead === false && performance.now() - this.respondedAt >= UNREAD_MS;
  }

  private readonly onSilence = (): void => {
    this.isSilent = true;
  };

  /** axios destroys the request before that emits the socket's error, which would then look like a cancellation. */
  private readonly onSocketError = (error: Error): void => {
    if (!this.request.destroyed) this.onError(error);
  };

  private onError(error: Error): void {
    // Node also destroys a request whose tunnel fails, which has no socket yet.
    if ((this.socket ?? this.wasQueued) && (this.request.destroyed || this.response?.destroyed)) this.cancel(error);
    else this.fail(outcomeOfTransfer(error, this.response ? "connection_closed" : "connect"));
  }

  private fail(outcome: Outcome): void {
    if (outcome.result === "failure" && !this.hasEnded && this.idleness?.isUnproven) this.permit.excuse();
    this.end(outcome);
  }

  private onClose(): void {
    this.idleness?.endRequest();
    if (this.socket?.readableEnded && this.response?.complete === false) this.end(TRUNCATED);
    else this.cancel(undefined);
  }

  private waitFor(side: "service" | "caller"): void {
    const { timeoutMs } = this.permit;
    this.flow.waitFor(side);
    clearTimeout(this.timer);
    if (side === "caller") this.timer = setTimeout(this.permit.report.bind(this.permit, SUCCESS), IDLE_READER_MS);
    else if (timeoutMs > 0) this.timer = setTimeout(this.expire.bind(this), timeoutMs);
    this.timer?.unref();
  }

  private expire(): void {
    const message = `the call exceeded the policy's timeout of ${this.permit.timeoutMs} ms`;
    const error = Object.assign(new Error(message), { name: "TimeoutError", code: "ETIMEDOUT" });
    this.cancel(error);
    this.request.destroy(error);
  }

  /** Ends a call that this process has cut short. */
  private cancel(reason: unknown): void {
    if (this.hasEnded) return;
    const outcome = this.isSilent ? TIMEOUT : outcomeOfAbort(reason);
    if (this.response?.complete) this.end(SUCCESS);
    else if (this.stream) this.end(outcome === TIMEOUT ? TIMEOUT : CALLERS_ACT);
    else this.end(this.interrupted(outcome));
  }

  private interrupted(outcome: Outcome): Outcome {
    const { request, socket, flow } = this;
    if (!this.hasBegun) return CANCELLED;
    if (!socket && this.wasQueued) return outcome === TIMEOUT ? TIMEOUT : CANCELLED;
    // A socket gets its port after the name lookup.
    if (outcome === TIMEOUT && socket?.connecting && !socket.localPort) return OWN_FAULT;
    const isTransfer = this.response !== undefined || !request.writableEnded;
    const hasWaited = flow.awaitsService && (outcome === TIMEOUT || flow.isStalled);
    return isTransfer && !hasWaited ? CALLERS_ACT : outcome;
  }

  private end(outcome: Outcome): void {
    if (this.hasEnded) return;
    this.release();
    if (this.stream) this.stream.end(endingOf(outcome));
    else this.permit.report(outcome);
  }

  private release(): void {
    this.hasEnded = true;
    unwatchSocketless(this.request);
    clearTimeout(this.timer);
    clearTimeout(this.checkTimer);
    this.socket?.off("timeout", this.onSilence).off(errorMonitor, this.onSocketError);
    this.socket?.off("data", this.onData).off("resume", this.onData);
  }
}

function endingOf(outcome: Outcome): Ending {
  if (outcome.result === "timeout") return "expired";
  return outcome === SUCCESS ? "complete" : outcome === CALLERS_ACT ? "closed" : "broken";
}
