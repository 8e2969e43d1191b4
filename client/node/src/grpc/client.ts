// The interceptor of a channel.

import { InterceptingCall, type Interceptor } from "@grpc/grpc-js";

import { hasMethod } from "../base/shape";
import type { Client } from "../client";
import { checkedWait, type WaitOptions } from "../wait-option";
import { GuardedCall } from "./call";
import { serviceOf } from "./method";

export interface ClientInterceptorOptions extends WaitOptions {
  /** Returns the service of a method such as `/shop.Payments/Charge`. The default is `shop.Payments`. */
  readonly name?: (method: string) => string;
}

/**
 * Returns an interceptor that guards each call. List it last, so that it sees the deadlines and retries of the other
 * interceptors.
 *
 * A rejected call has the status `UNAVAILABLE`, and `rejectionOf` finds the rejection in its error. A deadline or a
 * cancellation ends the wait for a permit. The policy's `timeout` shortens the deadline of unary calls only. If a
 * call's channel is closed while the call waits for its permit or for an earlier interceptor, the call also ends with
 * `UNAVAILABLE`, and is not counted.
 *
 * A stream's latency is the time to its headers, and the stream counts as a success if it is still open a second later.
 * A cancelled upload, and a message that is invalid or too large, do not count against the service.
 *
 * The load balancing policy `breakerd` chooses among the connected addresses as `Service.choose` does. A call counts
 * once for its service, and each of its attempts counts for the weight of the address that it used. Calls without this
 * interceptor are balanced by round robin.
 */
export function clientInterceptor(client: Client, options: ClientInterceptorOptions = {}): Interceptor {
  if (!hasMethod(client, "service")) throw new TypeError("clientInterceptor needs a Client as its first argument");
  const waitMs = checkedWait(options.waitMs);
  const isName = (value: unknown): value is string => typeof value === "string";
  return (callOptions, nextCall) => {
    const { path } = callOptions.method_definition;
    const byDefault = serviceOf(path);
    const name = client.agent.log.checked("name", byDefault, () => options.name?.(path), isName) ?? byDefault;
    return new InterceptingCall(new GuardedCall(client.agent, client.service(name, { waitMs }), callOptions, nextCall));
  };
}
