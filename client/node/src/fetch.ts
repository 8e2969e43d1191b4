// A wrapper for fetch.

import type { Client } from "./client";
import { Limit, waitForPermit } from "./limit";
import { acceptsStream, CANCELLED, isStream, type Outcome, outcomeOfError, outcomeOfStatus, SUCCESS } from "./outcome";

/** How much of a body is read before the application asks for it, so that a call ends although it never does. */
const READ_AHEAD_BYTES = 65_536;

export interface FetchOptions {
  /** Sends the requests. The default is the global `fetch`. */
  readonly fetch?: typeof fetch;
  /** Returns the service of a request. The default is its host, with the port unless that is the scheme's default. */
  readonly name?: (url: URL) => string;
}

/**
 * Returns a `fetch` that guards each request. A call ends with its body, so a truncated response is a failure. A stream
 * is a success once it is established.
 */
export function guardFetch(client: Client, options: FetchOptions = {}): typeof fetch {
  // The result may replace the global function.
  const send = options.fetch ?? fetch;
  return async (input, init) => {
    const request = typeof input === "object" && "url" in input ? input : undefined;
    const url = new URL(request?.url ?? input);
    const caller = (init?.signal === undefined ? request?.signal : init.signal) ?? undefined;
    caller?.throwIfAborted();
    const permit = client.service(options.name?.(url) ?? (url.host || "localhost")).permit();
    const acquiring = permit.acquire();
    if (acquiring) await waitForPermit(permit, acquiring, caller);
    const limit = new Limit(permit, caller);
    const end = (outcome: Outcome): void => {
      limit.release();
      permit.report(outcome);
    };
    try {
      if (acceptsStream(acceptOf(init?.headers ?? request?.headers))) permit.watch(CANCELLED);
      const response = await permit.run((signal) => send(input, { ...init, signal }), limit.signal);
      const { status, headers, body } = response;
      const outcome = outcomeOfStatus(status, headers);
      if (outcome === SUCCESS && isStream(status, headers.get("content-type") ?? "")) {
        permit.established();
      } else if (outcome === SUCCESS && body instanceof ReadableStream) {
        permit.watch(SUCCESS);
        return withBody(response, observed(body, end));
      }
      end(outcome);
      return response;
    } catch (error) {
      // Without a cause, the arguments were invalid and no request was sent.
      end(error instanceof TypeError && !error.cause ? CANCELLED : failure(error, "connect"));
      throw error;
    }
  };
}

/** Unlike `new Headers`, it neither validates the headers nor uses up an iterator. */
function acceptOf(headers: RequestInit["headers"]): string | null | undefined {
  if (headers instanceof Headers) return headers.get("accept");
  const pairs: unknown[][] = Array.isArray(headers) ? headers : Object.entries(headers ?? {});
  const value = pairs.find(([name]) => String(name).toLowerCase() === "accept")?.[1];
  return typeof value === "string" ? value : undefined;
}

function failure(error: unknown, kind: string): Outcome {
  const outcome = outcomeOfError(error);
  return outcome.result === "failure" ? { ...outcome, kind } : outcome;
}

function observed(body: ReadableStream<Uint8Array>, end: (outcome: Outcome) => void): ReadableStream<Uint8Array> {
  const reader = body.getReader();
  const stream: ReadableStream<Uint8Array> = new ReadableStream(
    {
      async pull(controller): Promise<void> {
        const { done, value } = await reader.read().catch((error: unknown) => {
          end(failure(error, "connection_closed"));
          throw error;
        });
        if (done) controller.close();
        else controller.enqueue(value);
        if (done || !isWanted(controller)) end(SUCCESS);
      },
      cancel(reason): Promise<void> {
        end(SUCCESS);
        return reader.cancel(reason);
      },
    },
    { highWaterMark: READ_AHEAD_BYTES, size: (chunk) => chunk.byteLength },
  );
  const isWanted = ({ desiredSize }: ReadableStreamDefaultController): boolean =>
    stream.locked || (desiredSize ?? 0) > 0;
  return stream;
}

/** Copies a response. Its constructor cannot set every property, and accepts fewer status texts than servers send. */
function withBody(response: Response, body: ReadableStream<Uint8Array>): Response {
  const { url, redirected, type, status, statusText, headers } = response;
  const kept = Object.entries({ url, redirected, type, statusText }).map(([name, value]) => [name, { value }] as const);
  const restore = (copy: Response): Response => {
    const clone = { value: () => restore(Response.prototype.clone.call(copy)) };
    return Object.defineProperties(copy, { ...Object.fromEntries(kept), clone });
  };
  return restore(new Response(body, { status, headers }));
}
