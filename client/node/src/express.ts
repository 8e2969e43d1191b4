// Middleware for Express. It also works with Node's own request and response.

import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";

import { hasMethod, isObject } from "./base/shape";
import { announceRejection, type Permit } from "./call/permit";
import type { StreamWatch } from "./call/stream-watch";
import { Flow } from "./http/flow";
import { RouteRejections } from "./http/route-rejections";
import {
  ABANDONED,
  acceptsStream,
  CALLERS_ACT,
  CANCELLED,
  header,
  isFailure,
  isStream,
  type Outcome,
  outcomeOfStatus,
} from "./outcome/outcome";
import { RejectedError } from "./outcome/rejected";
import type { Service } from "./service";
import { checkedWait, type WaitOptions } from "./wait-option";

type Next = (error?: unknown) => void;

const BROKEN_OFF: Outcome = { result: "failure", kind: "connection_closed" };

export interface RouteOptions<Request, Response> extends WaitOptions {
  /** Answers a rejected request. The default sends a 503 with `Retry-After`. */
  readonly fallback?: (request: Request, response: Response, rejection: RejectedError, next: Next) => unknown;
}

/**
 * Returns middleware that treats the handlers after it as a call to the service. The response's status is the outcome.
 * In TypeScript, pass Express's types: `guardRoute<Request, Response>(…)`.
 *
 * A response that the application destroys before its end is a failure. The fallback answers only rejected requests,
 * and a handler's error goes to your error handler. A handler that exceeds the policy's `timeout` counts as a timeout,
 * but is not interrupted. A quiet stream does not delay the service's recovery.
 *
 * It is not a failure if the HTTP client cancels its upload or download. Another guard's `RejectedError` is not a
 * failure either, if the handler throws it or immediately answers with an error status. To see a thrown
 * `RejectedError`, the middleware appends an error handler to the route, which passes every error on.
 */
export function guardRoute<Request extends IncomingMessage, Response extends ServerResponse>(
  service: Service,
  { fallback, waitMs }: RouteOptions<Request, Response> = {},
): (request: Request, response: Response, next: Next) => void {
  if (!hasMethod(service, "permit")) throw new TypeError("guardRoute needs a service, such as client.service(name)");
  const ownWaitMs = checkedWait(waitMs);
  const guard = async (request: Request, response: Response, next: Next): Promise<void> => {
    const permit = service.permit(ownWaitMs);
    try {
      const acquiring = permit.acquire();
      if (acquiring && !(await waitWhileConnected(permit, acquiring, response))) return;
    } catch (error) {
      if (!(error instanceof RejectedError)) throw error;
      announceRejection();
      if (fallback) await service.fallBack(error, () => fallback(request, response, error, next));
      else sendUnavailable(response, error);
      return;
    }
    if (response.destroyed) permit.report(CANCELLED);
    else observe(request, response, permit);
    permit.run(next, undefined);
  };
  return (request, response, next) => {
    guard(request, response, next).catch(next);
  };
}

/** Returns false if the client has left while its call was held. */
async function waitWhileConnected(
  permit: Permit,
  acquiring: Promise<void>,
  response: ServerResponse,
): Promise<boolean> {
  const leave = permit.report.bind(permit, CANCELLED);
  if (response.destroyed) leave();
  response.once("close", leave);
  try {
    await acquiring;
    return true;
  } catch (error) {
    if (error instanceof RejectedError || !response.destroyed) throw error;
    return false;
  } finally {
    response.off("close", leave);
  }
}

function observe(request: IncomingMessage, response: ServerResponse, permit: Permit): void {
  const { socket } = request;
  const rejections = new RouteRejections(request);
  permit.onRejection = rejections.record.bind(rejections);
  if (acceptsStream(request.headers.accept)) permit.expectStream();
  let stream: StreamWatch | undefined;
  const flow = observeFlow(request, response, permit, () => stream?.noteData());
  const report = (outcome: Outcome): void => {
    const hasLeftUpload = !request.complete && (socket.readableEnded || socket.errored !== null);
    if (hasLeftUpload && !response.errored) permit.report(CALLERS_ACT);
    else permit.report(isFailure(outcome) && rejections.explain(response) ? CANCELLED : outcome);
  };
  // Node has no event for the headers, and always sends them through this method.
  const writeHead = response.writeHead.bind(response) as (...values: unknown[]) => ServerResponse;
  response.writeHead = (...values: unknown[]) => {
    const result = writeHead(...values);
    const headers = { ...response.getHeaders(), ...headersIn(values.at(-1)) };
    flow.waitFor("service");
    if (response.statusCode >= 400) report(outcomeOfStatus(response.statusCode, headers));
    else if (response.statusCode === 101) permit.established();
    else if (isStream(response.statusCode, header(headers, "content-type"))) stream = permit.watchStream("served");
    else permit.responded();
    return result;
  };
  response.once("close", () => {
    if (response.writableEnded) stream?.end("complete");
    else stream?.end(isBrokenOff(response, socket) ? "broken" : "closed");
    if (response.writableEnded) report(outcomeOfStatus(response.statusCode));
    else if (isBrokenOff(response, socket)) report(BROKEN_OFF);
    else report(response.headersSent && !flow.isStalled ? CALLERS_ACT : ABANDONED);
  });
}

/** Follows whether the handlers wait for the client, which may send or read slowly. */
function observeFlow(request: IncomingMessage, response: ServerResponse, permit: Permit, onWrite: () => void): Flow {
  const flow = new Flow(permit);
  const update = (): void => {
    const awaitsUpload = request.readableFlowing === true && !request.complete;
    flow.waitFor(awaitsUpload || response.writableNeedDrain || response.writableEnded ? "caller" : "service");
  };
  request.on("resume", update).on("pause", update).on("end", update);
  response.on("drain", update).on("prefinish", update);
  const write = response.write.bind(response) as (...values: unknown[]) => boolean;
  response.write = (...values: unknown[]) => {
    const hasRoom = write(...values);
    onWrite();
    update();
    return hasRoom;
  };
  return flow;
}

/** Reads the last argument of `writeHead`: an object, a list of pairs, or a list of names and values. */
function headersIn(argument: unknown): Record<string, unknown> {
  if (!isObject(argument)) return {};
  const list: unknown[] = Array.isArray(argument) ? argument : Object.entries(argument);
  const flat = Array.isArray(list[0]) ? list.flat() : list;
  return Object.fromEntries(flat.flatMap((name, at) => (at % 2 ? [] : [[String(name).toLowerCase(), flat[at + 1]]])));
}

/** Whether the application destroyed the response before its end. A client that disconnects is no failure. */
function isBrokenOff({ errored }: ServerResponse, socket: Socket): boolean {
  return errored != null || !(socket.readableEnded || socket.errored);
}

function sendUnavailable(response: ServerResponse, { retryAfterMs }: RejectedError): void {
  if (retryAfterMs !== undefined) response.setHeader("Retry-After", Math.ceil(retryAfterMs / 1000));
  response.writeHead(503, { "Content-Type": "text/plain" }).end("Service Unavailable\n");
}
