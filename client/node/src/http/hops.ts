// Follows the requests of one fetch through undici's diagnostics channels, to see whose fault its failure is.

import { subscribe } from "node:diagnostics_channel";
import { isIP } from "node:net";

import { property } from "../base/shape";
import { enclosingPermit, type Permit } from "../call/permit";
import { type Outcome, OWN_FAULT } from "../outcome/outcome";

export const REDIRECTS = [301, 302, 303, 307, 308];

const byPermit = new WeakMap<Permit, Hops>();
const byRequest = new WeakMap<object, Hops>();
let isSubscribed = false;

export class Hops {
  /** Whether the current request waits for a connection. */
  isConnecting = false;

  constructor(
    private readonly permit: Permit,
    public url: URL,
    private readonly isSameService: (url: URL) => boolean,
  ) {
    if (!isSubscribed) subscribeToUndici();
    byPermit.set(permit, this);
  }

  /** A redirect to another service is this one's answer. */
  redirect(location: string): void {
    if (!URL.canParse(location, this.url.href)) return;
    this.url = new URL(location, this.url);
    if (!this.isSameService(this.url)) this.permit.redirected();
  }

  /** A timeout during the name lookup is this host's fault. Node shows only that some lookup is pending. */
  attribute(outcome: Outcome): Outcome {
    const hasName = !isIP(this.url.hostname.replace(/^\[|\]$/g, ""));
    const mayResolve = outcome.result === "timeout" && this.isConnecting && hasName;
    return mayResolve && process.getActiveResourcesInfo().includes("GetAddrInfoReqWrap") ? OWN_FAULT : outcome;
  }
}

interface Message {
  readonly request: { readonly origin?: unknown };
  readonly response?: { readonly statusCode: number; readonly headers: unknown };
}

function subscribeToUndici(): void {
  isSubscribed = true;
  subscribe("undici:request:create", (message) => {
    const [{ request }, permit] = [message as Message, enclosingPermit()];
    const hops = permit && byPermit.get(permit);
    // The application's `fetch` may make other requests, as for a token.
    if (!hops || hops.url.origin !== (property(request.origin, "origin") ?? request.origin)) return;
    byRequest.set(request, hops);
    hops.isConnecting = true;
  });
  subscribe("undici:client:sendHeaders", (message) => {
    const hops = byRequest.get((message as Message).request);
    if (hops) hops.isConnecting = false;
  });
  subscribe("undici:request:headers", (message) => {
    const { request, response } = message as Message;
    if (!response || !REDIRECTS.includes(response.statusCode) || !Array.isArray(response.headers)) return;
    const fields = response.headers.map(String);
    const at = fields.findIndex((field, index) => index % 2 === 0 && field.toLowerCase() === "location");
    if (at >= 0) byRequest.get(request)?.redirect(fields[at + 1] ?? "");
  });
}
