// Middleware for Express. It uses only Node's own request and response.

import type { IncomingMessage, ServerResponse } from "node:http";

import {
  ABANDONED,
  acceptsStream,
  CANCELLED,
  isFailure,
  isStream,
  type Outcome,
  outcomeOfStatus,
  SUCCESS,
} from "./outcome";
import type { Permit } from "./permit";
import { RejectedError } from "./rejected";
import type { Service } from "./service";

type Next = (error?: unknown) => void;

const BROKEN_OFF: Outcome = { result: "failure", kind: "connection_closed" };

export interface RouteOptions<Request, Response> {
  /** Answers a rejected request. The default sends a 503 with `Retry-After`. */
  readonly fallback?: (request: Request, response: Response, rejection: RejectedError, next: Next) => unknown;
}

/** Returns middleware that treats the handlers after it as a call to the service. The response's status is the outcome. */
export function guardRoute<Request extends IncomingMessage, Response extends ServerResponse>(
  service: Service,
  { fallback }: RouteOptions<Request, Response> = {},
): (request: Request, response: Response, next: Next) => void {
  const guard = async (request: Request, response: Response, next: Next): Promise<void> => {
    const permit = service.permit();
    try {
      await permit.acquire();
    } catch (error) {
      if (!(error instanceof RejectedError)) throw error;
      if (fallback) await service.fallBack(error, () => fallback(request, response, error, next));
      else sendUnavailable(response, error);
      return;
    }
    if (response.destroyed) {
      permit.report(CANCELLED);
      return;
    }
    if (acceptsStream(request.headers.accept)) permit.watch(CANCELLED);
    observe(response, permit);
    permit.run(next, undefined);
  };
  return (request, response, next) => {
    guard(request, response, next).catch(next);
  };
}

function observe(response: ServerResponse, permit: Permit): void {
  const report = (): void => {
    const outcome = outcomeOfStatus(response.statusCode, response.getHeaders());
    // Express turns another service's rejection into a 500, which says nothing about this service.
    permit.report(isFailure(outcome) && permit.hasInnerRejection ? CANCELLED : outcome);
  };
  // Node has no event for the headers, and always sends them through this method.
  const writeHead = response.writeHead.bind(response) as (...values: unknown[]) => ServerResponse;
  response.writeHead = (...values: unknown[]) => {
    writeHead(...values);
    const headers = Object.entries({ ...response.getHeaders(), ...(values.at(-1) as object) });
    const type: unknown = headers.findLast(([name]) => name.toLowerCase() === "content-type")?.[1];
    if (response.statusCode >= 400) report();
    else if (isStream(response.statusCode, String(type))) permit.established();
    else permit.watch(SUCCESS);
    return response;
  };
  response.once("close", () => {
    if (isBrokenOff(response)) permit.report(permit.hasInnerRejection ? CANCELLED : BROKEN_OFF);
    else if (response.headersSent) report();
    else permit.report(ABANDONED);
  });
}

/** Whether the application destroyed the response before its end. A client that disconnects is no failure. */
function isBrokenOff({ writableEnded, errored, req: { socket } }: ServerResponse): boolean {
  return !writableEnded && (errored != null || !(socket.readableEnded || socket.errored));
}

function sendUnavailable(response: ServerResponse, { retryAfterMs }: RejectedError): void {
  if (retryAfterMs !== undefined) response.setHeader("Retry-After", Math.ceil(retryAfterMs / 1000));
  response.writeHead(503, { "Content-Type": "text/plain" }).end("Service Unavailable\n");
}
