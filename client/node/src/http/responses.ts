// Shows a response of `node:http` before its request emits it. A listener would change what happens to it: Node and
// OpenTelemetry discard a response that has no other listener.

import { subscribe } from "node:diagnostics_channel";
import type { ClientRequest, IncomingMessage } from "node:http";

type Observer = (response: IncomingMessage) => void;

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
  for (const observer of observers.get(request) ?? []) observer(response);
}
