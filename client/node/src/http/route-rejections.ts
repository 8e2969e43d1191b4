// Decides whether a route has failed because another guard rejected a call. That says nothing about the route's service.

import type { IncomingMessage, ServerResponse } from "node:http";

import { isObject, property } from "../base/shape";
import { setImmediate } from "../base/timers";
import { outcomeOfError } from "../outcome/errors";
import { CANCELLED } from "../outcome/outcome";

const watchedMethods = new WeakMap<object, string[]>();
/** The errors that the handlers of watched routes have passed to Express. */
const errors = new WeakMap<IncomingMessage, unknown>();

export class RouteRejections {
  /** Whether there was a rejection in this turn of the event loop. */
  private isFresh = false;
  /** Whether there was one outside a route of Express, where errors cannot be seen. */
  private isUntraced = false;

  constructor(private readonly request: IncomingMessage) {}

  record(): void {
    if (!watchErrors(this.request)) this.isUntraced = true;
    this.isFresh = true;
    setImmediate(() => (this.isFresh = false));
  }

  /** Whether a rejection explains a failed response: the handler threw it, or caught it and gave up at once. */
  explain({ statusCode }: ServerResponse): boolean {
    if (errors.has(this.request)) return outcomeOfError(errors.get(this.request)) === CANCELLED;
    return this.isFresh || (this.isUntraced && statusCode === 500);
  }
}

/** Appends an error handler to the request's route, once. Express shows an error only to the handlers after its source. */
function watchErrors(request: IncomingMessage): boolean {
  const route = property(request, "route");
  // Registering it for a method that the route lacks would change which requests match.
  const method = [request.method?.toLowerCase(), "_all", "get"].find((name = "") =>
    property(property(route, "methods"), name),
  );
  const register = method && property(route, method.replace("_", ""));
  if (!isObject(route) || !method || typeof register !== "function") return false;
  const watched = watchedMethods.get(route) ?? [];
  if (!watched.includes(method)) {
    watchedMethods.set(route, [...watched, method]);
    register.call(route, recordError);
  }
  return true;
}

function recordError(
  error: unknown,
  request: IncomingMessage,
  _: ServerResponse,
  next: (error: unknown) => void,
): void {
  errors.set(request, error);
  next(error);
}
