// Gives each request of a server its own scope.

import type { EventEmitter } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";

import { Scope } from "./pool/scope";

const scopes = new WeakMap<IncomingMessage, Scope>();

/**
 * Returns middleware that gives each request its own scope, as `withRequest` does, until its response has ended. If the
 * HTTP client disconnects before the response begins, the scope lasts until the handler responds.
 *
 * You can add this middleware before body parsers. If other middleware loses the context of `AsyncLocalStorage`, add
 * this one again after it.
 */
export function requestScope(): (request: IncomingMessage, response: ServerResponse, next: () => void) => void {
  return (request, response, next) => {
    (scopes.get(request) ?? open(request, response)).run(next);
  };
}

function open(request: IncomingMessage, response: ServerResponse): Scope {
  const scope = new Scope();
  scopes.set(request, scope);
  emitInside(scope, request);
  emitInside(scope, response, () => {
    endWithHandler(scope, new WeakRef(response));
  });
  if (response.destroyed) endWithHandler(scope, new WeakRef(response));
  return scope;
}

/** No event shows the end of a closed response. The reference is weak because pooled connections keep their first scope. */
function endWithHandler(scope: Scope, closed: WeakRef<ServerResponse>): void {
  scope.endOnce(() => {
    const response = closed.deref();
    return !response || response.headersSent || response.writableEnded;
  });
}

/**
 * Listeners would run in the context of the connection, and so would the handlers after a body parser. `onClose` is no
 * listener, because Node warns of an eleventh one.
 */
function emitInside(scope: Scope, emitter: EventEmitter, onClose?: () => void): void {
  const emit = emitter.emit.bind(emitter);
  const value: typeof emit = (...values) => {
    if (values[0] === "close") onClose?.();
    return scope.run(() => emit(...values));
  };
  Object.defineProperty(emitter, "emit", { value, configurable: true, writable: true });
}
