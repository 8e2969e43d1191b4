// Follows the requests of one fetch through undici's diagnostics channels, to see whose fault its failure is.
//
// A dispatcher with a limit on connections creates a request only when it leaves the queue, and by then it has lost its
// async context. So a fetch to a busy origin counts as queued until a request for its path appears.

import { subscribe } from "node:diagnostics_channel";
import { isIP, type Socket } from "node:net";

import { text } from "../base/shape";
import { enclosingPermit, type Permit } from "../call/permit";
import { type Outcome, OWN_FAULT } from "../outcome/outcome";
import { Idleness } from "./idleness";

export const REDIRECTS = [301, 302, 303, 307, 308];

/** An origin with queued calls, or with unfinished requests, guarded or not. */
class BusyOrigin {
  requests = 0;
  /** The oldest first. */
  readonly queue = new Set<Hops>();

  constructor(readonly name: string) {
    origins.set(name, this);
  }

  forgetIfIdle(): void {
    if (this.requests === 0 && this.queue.size === 0) origins.delete(this.name);
  }
}

interface Request {
  readonly origin: BusyOrigin;
  readonly hops: Hops | undefined;
  connection: Idleness | undefined;
}

const byPermit = new WeakMap<Permit, Hops>();
const requests = new WeakMap<object, Request>();
const origins = new Map<string, BusyOrigin>();
let isSubscribed = false;

export class Hops {
  /** Whether the current request waits for a connection. */
  isConnecting = false;
  /** That of the current request. */
  connection: Idleness | undefined;
  private queuedAt: BusyOrigin | undefined;

  constructor(
    private readonly permit: Permit,
    public url: URL,
    private readonly isSameService: (url: URL) => boolean,
  ) {
    if (!isSubscribed) subscribeToUndici();
    byPermit.set(permit, this);
    this.queuedAt = origins.get(url.origin);
    this.queuedAt?.queue.add(this);
    permit.setQueued(this.isQueued);
  }

  get isQueued(): boolean {
    return this.queuedAt !== undefined;
  }

  beginRequest(): void {
    this.leaveQueue();
    this.isConnecting = true;
    this.connection = undefined;
  }

  /** A mock or a cache answers without a request. */
  leaveQueue(): void {
    if (!this.queuedAt) return;
    this.queuedAt.queue.delete(this);
    this.queuedAt.forgetIfIdle();
    this.queuedAt = undefined;
    this.permit.setQueued(false);
  }

  /** A redirect to another service is this one's answer. */
  redirect(location: string): void {
    if (!URL.canParse(location, this.url.href)) return;
    this.url = new URL(location, this.url);
    if (!this.isSameService(this.url)) this.permit.redirected();
  }

  /** A timeout during the name lookup is this host's fault. Node shows only that some lookup is pending. */
  attribute(outcome: Outcome): Outcome {
    if (outcome.result === "failure" && this.connection?.isUnproven) this.permit.excuse();
    const hasName = !isIP(this.url.hostname.replace(/^\[|\]$/g, ""));
    const mayResolve = outcome.result === "timeout" && this.isConnecting && hasName;
    return mayResolve && process.getActiveResourcesInfo().includes("GetAddrInfoReqWrap") ? OWN_FAULT : outcome;
  }
}

interface Message {
  readonly request: { readonly origin?: unknown; readonly path?: unknown; readonly upgrade?: unknown };
  readonly socket: Socket;
  readonly response?: { readonly statusCode: number; readonly headers: unknown };
}

function subscribeToUndici(): void {
  isSubscribed = true;
  subscribe("undici:client:connected", (message) => Idleness.of((message as Message).socket));
  subscribe("undici:request:create", onCreate);
  subscribe("undici:client:sendHeaders", onSend);
  subscribe("undici:request:headers", onResponse);
  subscribe("undici:request:trailers", onEnd);
  subscribe("undici:request:error", onEnd);
}

function onCreate(message: unknown): void {
  const { request } = message as Message;
  // These have no end.
  if (request.upgrade || text(request, "method") === "CONNECT") return;
  const name = text(request.origin, "origin") || text(request, "origin");
  const origin = origins.get(name) ?? new BusyOrigin(name);
  origin.requests++;
  const hops = ownerOf(origin, request.path);
  requests.set(request, { origin, hops, connection: undefined });
  hops?.beginRequest();
}

function ownerOf({ name, queue }: BusyOrigin, path: unknown): Hops | undefined {
  const permit = enclosingPermit();
  const running = permit ? byPermit.get(permit) : undefined;
  // The application's `fetch` may make other requests, as for a token.
  const own = running?.url.origin === name ? running : undefined;
  if (own?.isQueued) return own;
  for (const hops of queue) if (hops.url.pathname + hops.url.search === path) return hops;
  return own;
}

function onSend(message: unknown): void {
  const { socket } = message as Message;
  const request = requests.get((message as Message).request);
  if (!request) return;
  // undici sends a request again if the server has refused its stream.
  request.connection?.endRequest();
  request.connection = Idleness.of(socket).beginRequest();
  if (request.hops) Object.assign(request.hops, { isConnecting: false, connection: request.connection });
}

function onResponse(message: unknown): void {
  const { response } = message as Message;
  const { hops, connection } = requests.get((message as Message).request) ?? {};
  connection?.beginResponse();
  if (!response || !REDIRECTS.includes(response.statusCode) || !Array.isArray(response.headers)) return;
  const fields = response.headers.map(String);
  const at = fields.findIndex((field, index) => index % 2 === 0 && field.toLowerCase() === "location");
  if (at >= 0) hops?.redirect(fields[at + 1] ?? "");
}

function onEnd(message: unknown): void {
  const key = (message as Message).request;
  const request = requests.get(key);
  if (!request) return;
  requests.delete(key);
  request.connection?.endRequest();
  request.origin.requests--;
  request.origin.forgetIfIdle();
}
