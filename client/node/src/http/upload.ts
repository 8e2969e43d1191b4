// Observes the streamed body of a request, to tell the caller's delays and errors from the service's.

import { isErrored, isReadable, Readable } from "node:stream";

import { hasMethod } from "../base/shape";
import type { Permit } from "../call/permit";
import { ABANDONED, CALLERS_ACT, type Outcome } from "../outcome/outcome";
import { Flow } from "./flow";

type Body = RequestInit["body"];

export class Upload {
  /** Undefined once the body has been sent, or the response has begun. */
  private flow: Flow | undefined;
  private hasBegun = false;
  private hasThrown = false;

  constructor(
    permit: Permit,
    /** The body of a `Request`. Replacing it would lose its length, so only its state is known. */
    private readonly opaque: unknown,
  ) {
    this.flow = new Flow(permit);
  }

  /** Whether the source of the body has failed. */
  get hasFailed(): boolean {
    return this.hasThrown || isErrored(this.opaque as Readable);
  }

  /** Returns the body to send instead. One that is no usable stream stays the same. */
  observe(body: Body): Body {
    if (!hasMethod(body, Symbol.asyncIterator) || Readable.isDisturbed(body as Readable)) return body;
    if (body instanceof ReadableStream) return body.locked ? body : this.observeStream(body);
    const source = body as AsyncIterable<Uint8Array>;
    const iterate = (): AsyncIterator<Uint8Array> => {
      const iterator = source[Symbol.asyncIterator]();
      return {
        next: () => this.read(() => iterator.next()),
        return: async () => (await iterator.return?.()) ?? { done: true, value: undefined },
      };
    };
    // Other implementations of fetch need the methods of a Node stream.
    return new Proxy(source, {
      get: (_, key): unknown => (key === Symbol.asyncIterator ? iterate : Reflect.get(source, key)),
    });
  }

  /** Returns how the call counts if a signal ends it now. */
  interrupted(outcome: Outcome): Outcome {
    const flow = this.hasBegun ? this.flow : undefined;
    if (flow && !flow.awaitsService) return CALLERS_ACT;
    const isFlowing = flow ? !flow.isStalled : isReadable(this.opaque as Readable);
    return isFlowing && outcome === ABANDONED ? CALLERS_ACT : outcome;
  }

  end(): void {
    this.flow?.waitFor("service");
    this.flow = undefined;
  }

  private observeStream(source: ReadableStream<unknown>): ReadableStream {
    // The source stays unlocked if fetch refuses its arguments.
    let reader: ReadableStreamDefaultReader<unknown> | undefined;
    return new ReadableStream(
      {
        pull: async (controller) => {
          const { done, value } = await this.read(() => (reader ??= source.getReader()).read());
          if (done) controller.close();
          else controller.enqueue(value);
        },
        cancel: (reason) => (reader ?? source).cancel(reason),
      },
      { highWaterMark: 0 },
    );
  }

  private async read<T extends { done?: boolean | undefined }>(next: () => Promise<T>): Promise<T> {
    this.hasBegun = true;
    this.flow?.waitFor("caller");
    try {
      const result = await next();
      if (result.done) this.end();
      else this.flow?.waitFor("service");
      return result;
    } catch (error) {
      this.hasThrown = true;
      throw error;
    }
  }
}
