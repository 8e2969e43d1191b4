// Follows the requests of one fetch through undici's diagnostics channels, to see whose fault its failure is.
//
// A dispatcher with a limit on connections creates a request only when it leaves the queue, and by then it has lost its
// async context. So a fetch to a busy origin counts as queued until a request for its path appears.

import { subscribe } from "node:diagnostics_channel";
import { isIP, type Socket } from "node:net";

import { property, text } from "../base/shape";
import { enclosingPermit, type Permit } from "../call/permit";
import { header, type Outcome, OWN_FAULT } from "../outcome/outcome";
import { Idleness } from "./idleness";

export const REDIRECTS = [301, 302, 303, 307, 308];

/** An origin with queued calls, or with unfinished requests, guarded or not. */
class BusyOrigin {
  requests = 0;
  /** By path, the oldest first. */
  private readonly queues = new Map<unknown, Set<Hops>>();

  constructor(readonly name: string) {
    origins.set(name, this);
  }

  enqueue(path: string, hops: Hops): void {
    this.queues.getOrInsertComputed(path, () => new Set()).add(hops);
  }

  dequeue(path: string, hops: Hops): void {
    const queue = this.queues.get(path);
    if (queue?.delete(hops) && queue.size === 0) this.queues.delete(path);
    this.forgetIfIdle();
  }

  oldestFor(path: unknown): Hops | undefined {
    return this.queues.get(path)?.values().next().value;
  }

  forgetIfIdle(): void {
    if (this.requests === 0 && this.queues.size === 0) origins.delete(this.name);
  }
}

interface Request {
  readonly origin: BusyOrigin;
  readonly hops: Hops | undefined;
  connection: Idleness | undefined;
  /** The number of its response among those of the process, or zero. */
  response: number;
}

const requests = new WeakMap<object, Request>();
const origins = new Map<string, BusyOrigin>();
let responses = 0;
let isSubscribed = false;

export class Hops {
  /** Whether the current request waits for a connection. */
  isConnecting = false;
  /** That of the current request. */
  connection: Idleness | undefined;
  private queuedAt: BusyOrigin | undefined;
  private queuedPath = "";
  private openRequests = 0;
  /** The number of its latest response that has arrived in full. */
  private wholeResponse: number | undefined;

  constructor(
    private readonly permit: Permit,
    public url: URL,
    private readonly isSameService: (url: URL) => boolean,
  ) {
    if (!isSubscribed) subscribeToUndici();
    permit.hops = this;
    this.queuedAt = origins.get(url.origin);
    this.queuedAt?.enqueue((this.queuedPath = url.pathname + url.search), this);
    permit.setQueued(this.isQueued);
  }

  get isQueued(): boolean {
    return this.queuedAt !== undefined;
  }

  beginRequest(): void {
    this.leaveQueue();
    this.isConnecting = true;
    this.connection = undefined;
    this.openRequests++;
  }

  endRequest(wholeResponse: number | undefined): void {
    this.openRequests--;
    this.wholeResponse = wholeResponse;
  }

  /**
   * Whether the response that fetch has just returned can no longer fail, because it has arrived in full and needs no
   * decoding. A later response of the process could be the true one, since a queued request may have lost its owner.
   */
  hasReceived(response: Response): boolean {
    if (this.openRequests > 0 || this.wholeResponse !== responses) return false;
    // A wrapper of fetch may have made a response with another body.
    return property(response, "type") === "basic" && !header(response.headers, "content-encoding");
  }

  /** A mock or a cache answers without a request. */
  leaveQueue(): void {
    if (!this.queuedAt) return;
    this.queuedAt.dequeue(this.queuedPath, this);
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
  subscribe("undici:request:trailers", onEnd.bind(null, "complete"));
  subscribe("undici:request:error", onEnd.bind(null, "failed"));
}

function onCreate(message: unknown): void {
  const { request } = message as Message;
  // These have no end.
  if (request.upgrade || text(request, "method") === "CONNECT") return;
  const name = text(request.origin, "origin") || text(request, "origin");
  const origin = origins.get(name) ?? new BusyOrigin(name);
  origin.requests++;
  const hops = ownerOf(origin, request.path);
  requests.set(request, { origin, hops, connection: undefined, response: 0 });
  hops?.beginRequest();
}

function ownerOf(origin: BusyOrigin, path: unknown): Hops | undefined {
  const running = enclosingPermit()?.hops;
  // The application's `fetch` may make other requests, as for a token.
  const own = running?.url.origin === origin.name ? running : undefined;
  return own?.isQueued ? own : (origin.oldestFor(path) ?? own);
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
  const request = requests.get((message as Message).request);
  responses++;
  if (!request) return;
  request.response = responses;
  request.connection?.beginResponse();
  if (!response || !REDIRECTS.includes(response.statusCode) || !Array.isArray(response.headers)) return;
  const fields = response.headers.map(String);
  const at = fields.findIndex((field, index) => index % 2 === 0 && field.toLowerCase() === "location");
  if (at >= 0) request.hops?.redirect(fields[at + 1] ?? "");
}

function onEnd(ending: "complete" | "failed", message: unknown): void {
  const key = (message as Message).request;
  const request = requests.get(key);
  if (!request) return;
  requests.delete(key);
  request.connection?.endRequest();
  request.hops?.endRequest(ending === "complete" ? request.response : undefined);
  request.origin.requests--;
  request.origin.forgetIfIdle();
}
