// Observes the body of a response, limits each wait for it, and ends the call with it.

import { performance } from "node:perf_hooks";
import { Readable } from "node:stream";
import type { ReadableStreamReadResult, UnderlyingSource } from "node:stream/web";

import { property } from "../base/shape";
import { clearTimeout, setTimeout } from "../base/timers";
import type { Limit } from "../call/limit";
import type { Permit } from "../call/permit";
import { outcomeOfTransfer } from "../outcome/errors";
import { ABANDONED, CALLERS_ACT, CANCELLED, type Outcome, SUCCESS, TIMEOUT } from "../outcome/outcome";
import { Flow } from "./flow";

/** How much of a body is read before the application asks for it, so that a call ends although it never does. */
const READ_AHEAD_BYTES = 65_536;
/** A call ends once the application has stopped reading for this long. */
export const IDLE_READER_MS = 1000;
/** A body that still flows this long after its reader last asked for it waits for that reader. */
export const UNREAD_MS = 250;

export type Chunk = Uint8Array<ArrayBuffer>;
export type Controller = ReadableStreamDefaultController<Chunk> | ReadableByteStreamController;

/** Releases the connection of a response that was dropped unread, as fetch does. */
const dropped = new FinalizationRegistry<ReadableStream>((body) => {
  if (!body.locked && !Readable.isDisturbed(body)) body.cancel().catch(() => undefined);
});

/** Ends the call of a body that was dropped with its reader. A download therefore refers to its body only weakly. */
const unreachable = new FinalizationRegistry<Download>((download) => {
  download.discard();
});

/** Returns an equal response whose body ends the call, or undefined if it has no body that can be observed. */
export function observeDownload(response: Response, permit: Permit, limit: Limit): Response | undefined {
  const source = observableBody(response);
  if (!source) return undefined;
  permit.responded();
  const type = isByteStream(source) ? "bytes" : undefined;
  return withBody(response, new Download(source, permit, limit).open(type));
}

export function observableBody(response: Response): ReadableStream<Chunk> | undefined {
  const body = property(response, "body");
  const isObservable = body instanceof ReadableStream && !body.locked && response.constructor.name === "Response";
  return isObservable ? (body as ReadableStream<Chunk>) : undefined;
}

export function withBody(response: Response, body: ReadableStream<Chunk>): Response {
  const { status, headers } = response;
  const copy = new (response.constructor as typeof Response)(body, { status, headers });
  dropped.register(copy, body);
  return restore(copy, response);
}

/** Sets the properties that the constructor of a response cannot set, or restricts. */
function restore(copy: Response, original: Response): Response {
  const { url, redirected, type, statusText, headers } = original;
  const cloneCopy = copy.clone.bind(copy);
  const clone = (): Response => restore(cloneCopy(), original);
  for (const [name, value] of Object.entries({ url, redirected, type, statusText, headers, clone }))
    Object.defineProperty(copy, name, { value, configurable: true, writable: name === "clone" });
  return copy;
}

class Download {
  private body: WeakRef<ReadableStream> | undefined;
  private readonly reader: ReadableStreamDefaultReader<Chunk>;
  private readonly flow: Flow;
  /** The reads that the application has not taken. Only the last one can be pending. */
  private readonly reads: Promise<ReadableStreamReadResult<Chunk>>[] = [];
  private bufferedBytes = 0;
  private mayRead = true;
  /** Whether the application waits for a chunk. */
  private isAwaited = false;
  private awaitedAt = performance.now();
  private hasEnded = false;
  private idleTimer: NodeJS.Timeout | undefined;

  constructor(
    source: ReadableStream<Chunk>,
    private readonly permit: Permit,
    private readonly limit: Limit,
  ) {
    this.reader = source.getReader();
    this.flow = new Flow(permit);
  }

  open(type: "bytes" | undefined): ReadableStream<Chunk> {
    const relay = { type, start: this.start.bind(this), pull: this.pull.bind(this), cancel: this.cancel.bind(this) };
    const body = new ReadableStream(relay as UnderlyingSource<Chunk>, { highWaterMark: 0 });
    this.body = new WeakRef(body);
    this.limit.stopTimer();
    this.limit.interrupted = this.interrupted.bind(this);
    this.readAhead();
    return body;
  }

  discard(): void {
    this.end(CANCELLED);
    this.reader.cancel().catch(() => undefined);
  }

  private start(controller: Controller): void {
    const reference = new WeakRef(controller);
    unreachable.register(controller, this, this);
    this.reader.closed.catch((error: unknown) => {
      this.end(outcomeOfTransfer(error, "connection_closed"));
      reference.deref()?.error(error);
    });
  }

  private async pull(controller: Controller): Promise<void> {
    this.limit.signal?.throwIfAborted();
    this.isAwaited = true;
    if (!this.flow.awaitsService && !this.mayRead) this.flow.waitFor("service");
    // The policy's timeout limits each wait, so that it ends a stalled body but not a long one.
    this.limit.startTimer();
    const chunk = (await this.reads.shift())?.value;
    this.limit.stopTimer();
    this.isAwaited = false;
    this.awaitedAt = performance.now();
    if (chunk) {
      this.bufferedBytes -= chunk.length;
      this.readAhead();
      controller.enqueue(chunk);
    } else {
      closeBody(controller);
    }
  }

  private cancel(reason: unknown): Promise<void> {
    this.end(this.interrupted(ABANDONED));
    return this.reader.cancel(reason);
  }

  private readAhead(): void {
    if (!this.mayRead) return;
    if (this.bufferedBytes >= READ_AHEAD_BYTES) {
      this.flow.waitFor("caller");
      if (this.body?.deref()?.locked) this.endIfIdle(IDLE_READER_MS);
      else this.end(SUCCESS);
      return;
    }
    this.mayRead = false;
    this.flow.waitFor(this.isAwaited || performance.now() - this.awaitedAt < UNREAD_MS ? "service" : "caller");
    this.endIfIdle(this.permit.timeoutMs);
    const read = this.reader.read();
    this.reads.push(read);
    // `start` handles the error.
    read.then(this.receive.bind(this)).catch(() => undefined);
  }

  private receive({ done, value }: ReadableStreamReadResult<Chunk>): void {
    if (done) {
      this.end(SUCCESS);
      return;
    }
    this.bufferedBytes += value.length;
    this.mayRead = true;
    this.readAhead();
  }

  /** Ends the call after this time without progress, unless the application is waiting then. Zero is never. */
  private endIfIdle(ms: number): void {
    clearTimeout(this.idleTimer);
    if (!ms || this.hasEnded) return;
    this.idleTimer = setTimeout(() => {
      if (!this.isAwaited) this.end(CALLERS_ACT);
    }, ms).unref();
  }

  private interrupted(outcome: Outcome): Outcome {
    const hasWaited = this.isAwaited && (outcome === TIMEOUT || this.flow.isStalled);
    return hasWaited || outcome.result === "cancelled" ? outcome : CALLERS_ACT;
  }

  private end(outcome: Outcome): void {
    this.hasEnded = true;
    unreachable.unregister(this);
    clearTimeout(this.idleTimer);
    this.limit.end(outcome);
  }
}

export function closeBody(controller: Controller): void {
  controller.close();
  if ("byobRequest" in controller) (controller.byobRequest as ReadableStreamBYOBRequest | undefined)?.respond(0);
}

export function isByteStream(stream: ReadableStream): boolean {
  try {
    stream.getReader({ mode: "byob" }).releaseLock();
    return true;
  } catch {
    return false;
  }
}
