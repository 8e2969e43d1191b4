// A wrapper for fetch.

import type { Client } from "./client";
import { observeDownload } from "./download";
import { attributeToCaller, outcomeOfTransfer } from "./errors";
import { globalFetchFor } from "./global-fetch";
import { Limit, waitForPermit } from "./limit";
import { acceptsStream, CALLERS_ACT, header, isStream, outcomeOfStatus, SUCCESS } from "./outcome";
import { announceRejection, type Permit } from "./permit";
import { RejectedError } from "./rejected";
import { acceptOf, type Input, requestIn, snapshot, urlOf, withOptions } from "./request";
import { property, text } from "./shape";
import { Upload } from "./upload";

/** The causes with which fetch fails because of its arguments. The one for a redirected stream has no message. */
const MISTAKEN_CODES = /^UND_ERR_(INVALID_ARG|NOT_SUPPORTED|REQ_CONTENT_LENGTH_MISMATCH)$/;
const MISTAKES = ["bad port", "unknown scheme", "unexpected redirect", "integrity mismatch", ""];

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
  const guarded: typeof fetch = async (input, init) => {
    const url = urlOf(input);
    if (!url) return send(input, init);
    const signal = init?.signal === undefined ? requestIn(input)?.signal : init.signal;
    const caller = signal instanceof AbortSignal ? signal : undefined;
    caller?.throwIfAborted();
    const host = url.host || "localhost";
    const name = client.agent.log.checked(
      "name",
      host,
      () => options.name?.(url),
      (value) => typeof value === "string",
    );
    const permit = client.service(name ?? host).permit();
    try {
      const acquiring = permit.acquire();
      if (acquiring) {
        // If the arguments cannot be read, nothing awaits the permit.
        acquiring.catch(() => undefined);
        [input, init] = snapshot(input, init);
        await waitForPermit(permit, acquiring, caller);
      }
    } catch (error) {
      permit.report(CALLERS_ACT);
      if (error instanceof RejectedError) announceRejection();
      throw error;
    }
    // A signal of another implementation cannot be combined with the policy's.
    if (signal && !caller) permit.timeoutMs = 0;
    return exchange(send, input, init, permit, new Limit(permit, caller));
  };
  const send = options.fetch ?? globalFetchFor(guarded, client.agent.log);
  return guarded;
}

async function exchange(
  send: typeof fetch,
  input: Input,
  init: RequestInit | undefined,
  permit: Permit,
  limit: Limit,
): Promise<Response> {
  const [request, source] = [requestIn(input), property(init, "body") as RequestInit["body"]];
  const upload = new Upload(permit, source == null ? request?.body : undefined);
  limit.interrupted = upload.interrupted.bind(upload);
  try {
    if (acceptsStream(acceptOf(init?.headers ?? request?.headers))) permit.expectStream();
    const body = upload.observe(source);
    if (body !== source) init = withOptions(input, init, { body });
    if (permit.timeoutMs) init = withOptions(input, init, { signal: limit.signal });
    const response = await permit.run((options) => send(input, options), init);
    upload.end();
    return receive(response, permit, limit);
  } catch (error) {
    if (upload.hasFailed || isMistake(error)) attributeToCaller(error);
    limit.end(outcomeOfTransfer(error, "connect"));
    throw error;
  }
}

function receive(response: Response, permit: Permit, limit: Limit): Response {
  // The response of a mock may lack any of its parts.
  const [status, headers] = [Number(property(response, "status") ?? 200), property(response, "headers")];
  const outcome = outcomeOfStatus(status, headers);
  if (outcome === SUCCESS && isStream(status, header(headers, "content-type"))) {
    permit.established();
  } else if (outcome === SUCCESS) {
    const observed = observeDownload(response, permit, limit);
    if (observed) return observed;
  }
  limit.end(outcome);
  return response;
}

function isMistake(error: unknown): boolean {
  if (!(error instanceof TypeError)) return false;
  const code = text(error.cause, "code");
  if (code) return MISTAKEN_CODES.test(code);
  if (error.cause) return text(error.cause, "name") === "Error" && MISTAKES.includes(text(error.cause, "message"));
  // Mocks imitate a network error without its cause.
  return !/^(fetch failed|Failed to fetch)$/.test(error.message);
}
