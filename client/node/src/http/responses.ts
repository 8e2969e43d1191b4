// Shows a response of `node:http` before its request emits it. A listener would change what happens to it: Node and
// OpenTelemetry discard a response that has no other listener.

import { subscribe } from "node:diagnostics_channel";
import type { ClientRequest, IncomingMessage } from "node:http";

type Observer = (response: IncomingMessage) => void;

/** An entry ends with its response. The quick collections of V8 would otherwise keep it, and with it the whole request. */
const observers = new WeakMap<ClientRequest, Observer[]>();
let isSubscribed = false;

/** The latest observer runs first. None runs for an upgrade or an informational response. */
export function beforeResponse(request: ClientRequest, observer: Observer): void {
  if (!isSubscribed) subscribe("http.client.response.finish", onHeaders);
  isSubscribed = true;
  observers.set(request, [observer, ...(observers.get(request) ?? [])]);
}

function onHeaders(message: unknown): void {
  const { request, response } = message as { request: ClientRequest; response: IncomingMessage };
  const waiting = observers.get(request);
  if (!waiting) return;
  observers.delete(request);
  for (const observer of waiting) observer(response);
}
