// Passes the permit of a redirected request on to the next one, so that they count as one call and need one probe.
// An `http.Agent` sees them as unrelated requests, but clients follow a redirect within one turn of the event loop.

import type { IncomingMessage } from "node:http";

import { setImmediate } from "../base/timers";
import type { Agent, Permit } from "../call/permit";
import { SUCCESS } from "../outcome/outcome";
import { REDIRECTS } from "./hops";

const offers = new Map<Redirect, { readonly permit: Permit; readonly target: string }>();

export class Redirect {
  constructor(
    private readonly agent: Agent,
    private readonly service: string,
    private readonly url: URL,
  ) {}

  /** Takes the permit of a request that the same service has just redirected to this URL. */
  static follow(agent: Agent, service: string, url: URL): Permit | undefined {
    for (const [redirect, { permit, target }] of offers) {
      if (redirect.agent !== agent || redirect.service !== service || target !== url.origin + url.pathname) continue;
      offers.delete(redirect);
      return permit;
    }
    return undefined;
  }

  /** Returns whether the response is a redirect. Its call is then a success, unless a request follows it. */
  offer(permit: Permit, { statusCode = 0, headers: { location } }: IncomingMessage): boolean {
    if (!REDIRECTS.includes(statusCode) || !location || !URL.canParse(location, this.url.href)) return false;
    const { origin, pathname } = new URL(location, this.url);
    permit.choice?.record(SUCCESS);
    permit.choice?.end();
    permit.choice = undefined;
    offers.set(this, { permit, target: origin + pathname });
    setImmediate(() => {
      if (offers.delete(this)) permit.report(SUCCESS);
    });
    return true;
  }
}
