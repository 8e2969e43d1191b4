// One guarded call. gRPC's own call is created once the permit is granted.

import { AsyncResource } from "node:async_hooks";
import { performance } from "node:perf_hooks";

import {
  type InterceptorOptions,
  type Metadata,
  type NextCall,
  status as Code,
  type StatusObject,
} from "@grpc/grpc-js";

import { setImmediate } from "../base/timers";
import { type Agent, announceRejection, type Permit } from "../call/permit";
import { Route } from "../choose/route";
import { attributeToCaller } from "../outcome/errors";
import { CALLERS_ACT, CANCELLED } from "../outcome/outcome";
import { RejectedError } from "../outcome/rejected";
import type { Service } from "../service";
import { type Call, deadlineOf, HeldCall, type MessageContext } from "./held";
import { withRoute } from "./policy";
import { INVALID_MESSAGE, localStatus, outcomeOf, rejectedStatus, unstartedStatus } from "./status";
import { StreamReport } from "./stream";
import { currentTurn } from "./turn";

type Listener = NonNullable<Parameters<Call["start"]>[1]>;

/** The timers of a deadline, here and at the server, can fire slightly early. */
const EARLY_MS = 5;

export class GuardedCall implements Call {
  private readonly permit: Permit;
  private readonly route: Route;
  private readonly stream: StreamReport | undefined;
  private readonly held: HeldCall;
  private readonly createdIn = currentTurn();
  /** Aborted at the caller's deadline, of which a wait may have used a part. */
  private readonly expiry: AbortController | undefined;
  /** The earlier of the caller's deadline and the policy's. */
  private deadline = Infinity;
  private call: Call | undefined;
  private caller: { listener: Listener; readonly context: AsyncResource } | undefined;
  /** Set if the guard has ended the call. */
  private ownStatus: StatusObject | undefined;

  constructor(
    agent: Agent,
    service: Service,
    private readonly options: InterceptorOptions,
    private readonly nextCall: NextCall,
  ) {
    const { requestStream, responseStream } = options.method_definition;
    this.permit = service.permit();
    this.route = new Route(agent, service.name, this.permit, this.fail.bind(this));
    this.held = new HeldCall(options);
    if (requestStream || responseStream) this.stream = new StreamReport(this.permit, this.route, requestStream);
    if (this.permit.waitMs > 0) this.expiry = new AbortController();
  }

  start(metadata: Metadata, listener: Listener = {}): void {
    const routed = withRoute(metadata, this.route);
    const acquiring = this.acquire();
    this.caller = { listener, context: new AsyncResource("breakerd.grpc") };
    if (this.ownStatus) {
      this.deliverLater(this.ownStatus);
    } else if (acquiring) {
      this.held.watch(this.cancelWithStatus.bind(this));
      acquiring.then(this.open.bind(this, routed)).catch(this.fail.bind(this));
    } else {
      this.open(routed);
    }
  }

  sendMessage(message: unknown): void {
    this.sendMessageWithContext({}, message);
  }

  sendMessageWithContext(context: MessageContext, message: unknown): void {
    const [{ stream }, { callback }] = [this, context];
    if (stream && callback) {
      stream.sendingSince = performance.now();
      const onWritten = (error?: Error | null): void => {
        if (!error) stream.sendingSince = undefined;
        callback(error);
      };
      context = { ...context, callback: this.inCallersContext(onWritten) };
    }
    (this.call ?? this.held).sendMessageWithContext(context, message);
  }

  startRead(): void {
    if (this.stream && this.options.method_definition.responseStream) this.stream.isReading = true;
    (this.call ?? this.held).startRead();
  }

  halfClose(): void {
    if (this.stream) {
      this.stream.isUploading = false;
      this.stream.isReading ||= !this.options.method_definition.responseStream;
    }
    (this.call ?? this.held).halfClose();
  }

  cancelWithStatus(code: Code, details: string): void {
    if (this.call) this.call.cancelWithStatus(code, details);
    else this.endUncounted(localStatus(code, details));
  }

  getPeer(): string {
    return this.call?.getPeer() ?? "unknown";
  }

  getAuthContext(): ReturnType<Call["getAuthContext"]> {
    return this.call?.getAuthContext() ?? null;
  }

  private acquire(): Promise<void> | undefined {
    if (deadlineOf(this.options) <= Date.now()) this.cancelWithStatus(Code.DEADLINE_EXCEEDED, "Deadline exceeded");
    try {
      return this.ownStatus ? undefined : this.permit.acquire(this.expiry?.signal);
    } catch (error) {
      this.fail(error);
      return undefined;
    }
  }

  /** Throws only to the code that made the call, as gRPC does. After a delayed start, nothing would catch the error. */
  private open(metadata: Metadata): void {
    if (this.ownStatus) return;
    const { options, permit, stream } = this;
    const deadline = permit.timeoutMs && !stream ? Date.now() + Math.ceil(permit.timeoutMs) : Infinity;
    this.deadline = Math.min(deadline, deadlineOf(options));
    stream?.begin(options.method_definition.path);
    let call: Call | undefined;
    try {
      call = permit.run(this.nextCall, deadline < deadlineOf(options) ? { ...options, deadline } : options);
      permit.run(call.start.bind(call, metadata), {
        onReceiveMetadata: this.inCallersContext(this.onMetadata.bind(this)),
        onReceiveMessage: this.inCallersContext(this.onMessage.bind(this)),
        onReceiveStatus: this.inCallersContext(this.onStatus.bind(this)),
      });
      this.held.replay((this.call = call));
    } catch (error) {
      // A call that has not fully started may never deliver a status.
      this.call = undefined;
      const isDirect = this.createdIn === currentTurn();
      if (isDirect) this.caller = undefined;
      this.fail(error);
      call?.cancelWithStatus(Code.CANCELLED, "Cancelled because the call could not start");
      if (isDirect) throw error;
    }
  }

  /** A callback that makes the request's next call needs its scope, and must be outside this permit. */
  private inCallersContext<A>(handle: (value: A) => void): (value: A) => void {
    return (value) => {
      this.caller?.context.runInAsyncScope(handle, undefined, value);
    };
  }

  private onMetadata(metadata: Metadata): void {
    this.stream?.respond();
    this.caller?.listener.onReceiveMetadata?.(metadata);
  }

  private onMessage(message: unknown): void {
    if (this.stream && this.options.method_definition.responseStream) this.stream.isReading = false;
    this.caller?.listener.onReceiveMessage?.(message);
  }

  private onStatus(received: StatusObject): void {
    const status = this.ownStatus ?? received;
    const isRejection = "cause" in status && status.cause instanceof RejectedError;
    // Some servers reset the stream at the deadline, which can precede the timer here.
    const code = status.code === Code.CANCELLED && Date.now() >= this.deadline ? Code.DEADLINE_EXCEEDED : status.code;
    const outcome = isRejection ? CANCELLED : outcomeOf(code, status.details);
    const isPastDeadline = outcome.result === "timeout" && Date.now() + EARLY_MS >= deadlineOf(this.options);
    if (isPastDeadline) this.expiry?.abort();
    if (outcome === INVALID_MESSAGE || outcome === CALLERS_ACT) attributeToCaller(status.metadata);
    this.route.end(outcome);
    if (this.stream) this.stream.end(outcome, isPastDeadline);
    else this.permit.report(outcome);
    if (isRejection) announceRejection();
    const listener = this.caller?.listener;
    // A call that has failed halfway through its start may deliver another status.
    if (this.caller) this.caller.listener = {};
    listener?.onReceiveStatus?.(status);
  }

  /** Ends a call that is rejected, or that cannot start, as on a closed channel. */
  private fail(error: unknown): void {
    this.endUncounted(error instanceof RejectedError ? rejectedStatus(error) : unstartedStatus(error));
  }

  private endUncounted(status: StatusObject): void {
    if (this.ownStatus) return;
    this.ownStatus = status;
    this.route.end();
    this.permit.report(CANCELLED);
    if (this.call) this.call.cancelWithStatus(status.code, status.details);
    else if (this.caller) this.deliverLater(status);
  }

  /** The turn of the event loop lets the caller add its listeners, and keeps a retry loop from blocking I/O. */
  private deliverLater(status: StatusObject): void {
    this.held.discard();
    const deliver = (own: StatusObject): void => {
      // Other interceptors expect this of a failed call.
      if (!this.options.method_definition.responseStream) this.onMessage(null);
      this.onStatus(own);
    };
    setImmediate(this.inCallersContext(deliver), status);
  }
}
