// A wrapper for fetch.

import type { SecureContextOptions } from "node:tls";

import { BalancingAdapter } from "./balance/adapter";
import { hasMethod, property, text } from "./base/shape";
import { Limit, waitForPermit } from "./call/limit";
import { announceRejection, type Permit } from "./call/permit";
import type { Client } from "./client";
import { observeDownload } from "./http/download";
import { Hops } from "./http/hops";
import { copyIfRepeatable, RequestPlan, type Transmit } from "./http/repeatable";
import { headerOf, type Input, requestIn, snapshot, urlOf, withOptions } from "./http/request";
import { observeStream } from "./http/stream-body";
import { serviceNamer } from "./http/target";
import { Upload } from "./http/upload";
import { attributeToCaller, outcomeOfTransfer } from "./outcome/errors";
import { acceptsStream, CALLERS_ACT, header, isStream, outcomeOfStatus, SUCCESS } from "./outcome/outcome";
import { refusalOf, RejectedError } from "./outcome/rejected";
import { runRepeatable } from "./repeat/call";
import { rememberJob } from "./retries";
import { checkedWait, isJob, type WaitOptions } from "./wait-option";

/** The causes with which fetch fails because of its arguments. */
const MISTAKEN_CODES = /^UND_ERR_(INVALID_ARG|NOT_SUPPORTED|REQ_CONTENT_LENGTH_MISMATCH)$/;
/** Those without a code. The one for a redirected stream has no message. */
const MISTAKEN_CAUSES = ["bad port", "unknown scheme", "unexpected redirect", "integrity mismatch", ""];

export interface FetchOptions extends WaitOptions {
  /**
   * The function that sends the requests. If you pass `{ fetch }`, you can install the guarded function as the global
   * `fetch`, directly or inside a wrapper. In a test, pass your mock, or pass `(...args) => fetch(...args)` to follow
   * every replacement of the global function. In the latter case, do not install the guarded function globally.
   *
   * The default is the global `fetch` at the time of `guardFetch`. A mock that replaces the global function later gets
   * no requests, so they reach the real server.
   */
  readonly fetch?: typeof fetch;
  /** Returns the service of a request. The default is its host, with the port unless that is the scheme's default. */
  readonly name?: (url: URL) => string;
  /**
   * Makes a rejected request fail as `fetch` does for a refused connection, so that existing handlers and retry rules
   * apply. The error is a `TypeError` whose `cause` is a `RejectedError` with the code `ECONNREFUSED`. It is never
   * node-fetch's `FetchError`. Guards, fallbacks and `shouldRetry` still recognize it as a rejection, and `rejectionOf`
   * returns the rejection with its original reason code.
   *
   * By default, the `RejectedError` itself is thrown. The OpenAI SDK mistakes that error for a timeout if its reason
   * mentions a timeout.
   */
  readonly rejectAsNetworkError?: boolean;
  /**
   * Avoids the sick instances behind a host name by retiring connections, which then get no new calls. A connection is
   * retired after a failure, a 429, a timeout or the abort of a hanging call, and at an age of about a minute. If an
   * origin fails on all connections, ten are retired at once, and then three a second.
   *
   * If the name has several addresses, each new connection goes to one of them by weight, and skips addresses that do
   * not connect. Connections to a clear outlier are retired. With HTTP/2, concurrent calls are spread over up to six
   * connections.
   *
   * This option wraps the method `dispatch` of the global dispatcher, if that dispatcher is an `Agent` without options.
   * Only the requests of this guarded function are affected. Any other dispatcher still sends its requests itself, and
   * only has its HTTP/1.1 connections retired. A request through an HTTP proxy is guarded, but not balanced. The client
   * logs the first of these cases.
   *
   * For a private CA or a client certificate, pass `{ tls: { ca, cert, key } }` instead of a dispatcher. These options
   * also apply after a redirect, but not to a request that has another dispatcher.
   *
   * Balanced requests have their own connections, which the global dispatcher's events, statistics and `close()` do not
   * cover.
   */
  readonly balance?: boolean | { readonly tls: SecureContextOptions };
  /**
   * Sends a request once more, to another address or on another connection, as soon as the first attempt has failed or
   * its response headers are late. This applies to GET, HEAD and OPTIONS requests without a body, unless a request
   * overrides that with `RepeatableInit.repeatable`. The option implies `balance`, and follows the rules of
   * `ChooseOptions.repeatable`. A request that accepts a stream is repeated only after a failure, and not for being
   * late.
   *
   * With another dispatcher, a proxy or another `fetch`, a request is repeated only after a failure, and they choose
   * its connection. A failed response is then repeated only if it is under 16 KB or has arrived in full, because it
   * could otherwise hold the last connection that they have.
   *
   * If your `signal` ends the second attempt, it also aborts the body of the first response. You then get the signal's
   * reason instead of that response.
   */
  readonly repeatable?: boolean | undefined;
}

/** The options of one request. */
export interface RepeatableInit extends RequestInit {
  /**
   * Whether the request may be sent twice, whatever its method. This has an effect only with the option `repeatable` of
   * `guardFetch`. A request whose body is a stream, or comes from a `Request` object, is never repeated.
   */
  repeatable?: boolean | undefined;
}

type GuardedFetch = ((input: Input, init?: RepeatableInit) => Promise<Response>) & typeof fetch;

/**
 * Returns a `fetch` that guards each request. A call ends when its response body ends, so a truncated response is a
 * failure.
 *
 * A stream is a success unless it stalls or the service's streams keep breaking. A quiet stream does not delay the
 * service's recovery.
 *
 * - A stream has stalled if you give up a read after an unusually long silence. That counts as a timeout. A stream can
 *   stall before its first data only if the service's streams usually send their first data promptly. It can stall
 *   afterwards only if they usually end by themselves. If such a service also has quiet subscriptions, give them a
 *   service name of their own.
 * - After two consecutive streams of a service have broken within 5 s, further ones are counted only when they end or
 *   have lasted 5 s, and such an early break is a failure.
 *
 * The latency excludes the time in which the call waits for your code, or in the queue of a dispatcher with a
 * connection limit. The policy's `timeout` limits the wait for the response, and then each wait for a chunk of the
 * body, including the body of an error response. A download that takes longer in total is not interrupted, but counts
 * as a timeout.
 *
 * | what happens | the call counts as |
 * |---|---|
 * | the arguments are invalid, or the source of an upload fails | nothing |
 * | you abort a streamed upload that is making progress | nothing |
 * | you cancel a download that is making progress | a success |
 * | you leave 64 KB unread, or stop reading for a second | a success at that time; the body stays readable |
 * | you cancel a read after a silence of 250 ms and three times the longest earlier pause | abandoned |
 * | a redirect within the service | one call, with the outcome of its last response |
 * | a redirect to another service | a success; the request to that service is neither guarded nor counted |
 * | a reset or close before the response, on a connection that was idle for a second | nothing |
 * | a timeout in the dispatcher's queue | a `pool_timeout` while the service's calls get no answer, and otherwise nothing |
 * | a timeout during a name lookup | a failure on this host only; under a plain `guard`, a timeout |
 */
export function guardFetch(client: Client, options: FetchOptions = {}): GuardedFetch {
  if (!hasMethod(client, "service")) throw new TypeError("guardFetch needs a Client as its first argument");
  if (typeof (options.fetch ?? fetch) !== "function") throw new TypeError("the option `fetch` must be a function");
  const waitMs = checkedWait(options.waitMs);
  const isRepeatable = options.repeatable === true;
  const balance = options.balance || isRepeatable;
  const balancing = balance ? new BalancingAdapter(client.agent, balance) : undefined;
  const nameOf = serviceNamer(client.agent.log, options);
  const guarded: typeof fetch = async (input, init) => {
    const url = urlOf(input);
    if (!url) return send(input, init);
    const signal = init?.signal === undefined ? requestIn(input)?.signal : init.signal;
    const caller = signal instanceof AbortSignal ? signal : undefined;
    caller?.throwIfAborted();
    const name = nameOf(url);
    const service = client.service(name);
    const permit = service.permit(waitMs);
    try {
      const acquiring = permit.acquire(caller);
      if (acquiring) {
        // If the arguments cannot be read, nothing awaits the permit.
        acquiring.catch(() => undefined);
        [input, init] = snapshot(input, init);
        await waitForPermit(permit, acquiring, caller);
      }
    } catch (error) {
      permit.report(CALLERS_ACT);
      if (!(error instanceof RejectedError)) throw error;
      announceRejection();
      throw options.rejectAsNetworkError ? new TypeError("fetch failed", { cause: refusalOf(error) }) : error;
    }
    // A signal of another implementation cannot be combined with that of the policy or of an attempt.
    const hasForeignSignal = signal && !caller;
    if (hasForeignSignal) permit.timeoutMs = 0;
    const transmit: Transmit = (attempt, call, ...request) => {
      const hops = new Hops(attempt.permit, url, (target) => nameOf(target) === name);
      const limit = new Limit(attempt.permit, attempt.signal);
      if (call) limit.onEnd = call.end.bind(call);
      return exchange(send, ...request, attempt.permit, limit, hops);
    };
    const balanced = balancing?.begin(permit, service.name, url);
    const copy = isRepeatable && !hasForeignSignal && !permit.contender && copyIfRepeatable(input, init);
    const response =
      copy && balanced
        ? runRepeatable(
            client.agent,
            service.name,
            permit,
            caller,
            new RequestPlan(balanced, [input, init], copy, transmit),
          )
        : transmit({ permit, signal: caller }, balanced, input, init);
    if (isJob(permit.waitMs)) response.then(rememberJob, rememberJob);
    return response;
  };
  const send = options.fetch ?? fetch;
  return guarded;
}

async function exchange(
  send: typeof fetch,
  input: Input,
  init: RequestInit | undefined,
  permit: Permit,
  limit: Limit,
  hops: Hops,
): Promise<Response> {
  const [request, source] = [requestIn(input), property(init, "body") as RequestInit["body"]];
  const upload = new Upload(permit, source == null ? request?.body : undefined);
  limit.interrupted = (outcome) => hops.attribute(upload.interrupted(outcome));
  try {
    if (acceptsStream(headerOf(init?.headers ?? request?.headers, "accept"))) permit.expectStream();
    const body = upload.observe(source);
    if (body !== source) init = withOptions(input, init, { body });
    if (permit.timeoutMs) init = withOptions(input, init, { signal: limit.signal });
    const response = await permit.run((options) => send(input, options), init);
    hops.leaveQueue();
    permit.hear();
    upload.end();
    if (property(response, "redirected")) hops.redirect(text(response, "url"));
    return receive(response, permit, limit, hops);
  } catch (error) {
    if (upload.hasFailed || isMistake(error)) attributeToCaller(error);
    limit.end(hops.attribute(outcomeOfTransfer(error, "connect")));
    hops.leaveQueue();
    throw error;
  }
}

function receive(response: Response, permit: Permit, limit: Limit, hops: Hops): Response {
  // The response of a mock may lack any of its parts.
  const [status, headers] = [Number(property(response, "status") ?? 200), property(response, "headers")];
  const outcome = outcomeOfStatus(status, headers);
  if (outcome !== SUCCESS) permit.contender?.noteAnswer(response);
  if (outcome !== SUCCESS) permit.report(outcome);
  else if (isStream(status, header(headers, "content-type"))) return observeStream(response, permit, limit);
  // The body of an error needs only the policy's timeout. A response cannot be copied with a status above 599.
  const isObserved = outcome === SUCCESS || (permit.timeoutMs > 0 && status < 600);
  const isWhole = isObserved && hops.hasReceived(response);
  if (isWhole) permit.responded();
  const observed = isObserved && !isWhole ? observeDownload(response, permit, limit) : undefined;
  if (!observed) limit.end(outcome);
  return observed ?? response;
}

function isMistake(error: unknown): boolean {
  if (!(error instanceof TypeError)) return false;
  // Mocks imitate a network error without its cause.
  if (!error.cause) return !/^(fetch failed|Failed to fetch)$/.test(error.message);
  const code = text(error.cause, "code");
  if (code) return MISTAKEN_CODES.test(code);
  return text(error.cause, "name") === "Error" && MISTAKEN_CAUSES.includes(text(error.cause, "message"));
}
