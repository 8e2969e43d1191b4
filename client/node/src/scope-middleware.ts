// Gives each request of a server its own scope.

import type { EventEmitter } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";

import { Scope } from "./scope";

const scopes = new WeakMap<IncomingMessage, Scope>();

/**
 * Returns middleware that runs each request as `withRequest` does, until its response has ended or its client has left.
 * It may precede body parsers. If other middleware loses the context of `AsyncLocalStorage`, add this again after it.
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
  emitInside(scope, response);
  if (response.destroyed) scope.end();
  else response.once("close", scope.end.bind(scope));
  return scope;
}

/** Listeners would run in the context of the connection, and so would the handlers after a body parser. */
function emitInside(scope: Scope, emitter: EventEmitter): void {
  const emit = emitter.emit.bind(emitter);
  const value: typeof emit = (...values) => scope.run(() => emit(...values));
  Object.defineProperty(emitter, "emit", { value, configurable: true, writable: true });
}
