// Stands in for a call that has no permit yet, or never gets one.

import type { EventEmitter } from "node:events";

import { type InterceptorOptions, type NextCall, propagate, status as Code } from "@grpc/grpc-js";

import { clearTimeout, setImmediate, setTimeout, TIMER_MAX_MS } from "../base/timers";

export type Call = ReturnType<NextCall>;
export type MessageContext = Parameters<Call["sendMessageWithContext"]>[0];
type Method = InterceptorOptions["method_definition"];

/** Like gRPC's buffer, a failed call accepts a short upload, but does not drain an endless one. */
const DISCARDED_MAX = 1024;

/** Returns the caller's deadline, as of `Date.now()`. */
export function deadlineOf(options: InterceptorOptions): number {
  const inherited = parentFor(propagate.DEADLINE, options)?.getDeadline();
  return Math.min(Number(options.deadline ?? Infinity), Number(inherited ?? Infinity));
}

function parentFor(flag: propagate, options: InterceptorOptions): InterceptorOptions["parent"] {
  return (options.propagate_flags ?? propagate.DEFAULTS) & flag ? options.parent : undefined;
}

export class HeldCall {
  /** A stream awaits each write and each read, so there are at most three. */
  private readonly steps: ((call: Call) => void)[] = [];
  private onWritten: MessageContext["callback"];
  private isDiscarding = false;
  private discarded = 0;
  private unwatch: (() => void) | undefined;

  constructor(private readonly options: InterceptorOptions) {}

  /** Cancels the call at its deadline or with its parent, as gRPC would. */
  watch(cancel: (code: Code, details: string) => void): void {
    const leftMs = Math.max(deadlineOf(this.options) - Date.now(), 0);
    const onDeadline = cancel.bind(undefined, Code.DEADLINE_EXCEEDED, "Deadline exceeded while waiting for a permit");
    const timer = leftMs <= TIMER_MAX_MS ? setTimeout(onDeadline, leftMs) : undefined;
    const onCancelled = cancel.bind(undefined, Code.CANCELLED, "Cancelled by parent call");
    const parent: EventEmitter | undefined = parentFor(propagate.CANCELLATION, this.options);
    parent?.on("cancelled", onCancelled);
    this.unwatch = () => {
      clearTimeout(timer);
      parent?.off("cancelled", onCancelled);
    };
  }

  sendMessageWithContext(context: MessageContext, message: unknown): void {
    this.onWritten = context.callback;
    if (this.isDiscarding) this.discard();
    else this.steps.push(sendLater(this.options.method_definition, context, message));
  }

  startRead(): void {
    this.steps.push((call) => {
      call.startRead();
    });
  }

  halfClose(): void {
    this.steps.push((call) => {
      call.halfClose();
    });
  }

  replay(call: Call): void {
    this.unwatch?.();
    for (const step of this.steps.splice(0)) step(call);
  }

  discard(): void {
    this.unwatch?.();
    this.isDiscarding = true;
    this.steps.length = 0;
    if (this.onWritten && this.discarded++ < DISCARDED_MAX) setImmediate(this.onWritten);
  }
}

/** gRPC serializes a message at once, so its caller may change it afterwards. The original bytes are then sent. */
function sendLater(method: Method, context: MessageContext, message: unknown): (call: Call) => void {
  const bytes = serialized(method, message);
  return (call) => {
    const { requestSerialize } = method;
    if (bytes && !serialized(method, message)?.equals(bytes)) Reflect.set(method, "requestSerialize", () => bytes);
    try {
      call.sendMessageWithContext(context, message);
    } finally {
      Reflect.set(method, "requestSerialize", requestSerialize);
    }
  };
}

function serialized(method: Method, message: unknown): Buffer | undefined {
  try {
    return Buffer.from(method.requestSerialize(message));
  } catch {
    // gRPC reports the error when it gets the message.
    return undefined;
  }
}
