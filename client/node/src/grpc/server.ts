// The interceptor of a server.

import { ServerInterceptingCall, type ServerInterceptor } from "@grpc/grpc-js";

import { hasMethod } from "../base/shape";
import type { Client } from "../client";
import { Scope } from "../pool/scope";
import { serviceOf } from "./method";

/** Any server may have these services, so they identify none. */
const STANDARD_SERVICES = /^grpc\.(health|reflection)\./;

/**
 * Returns an interceptor that gives each call its own request scope, as `withRequest` does, until the call ends. It
 * also tells the agent which gRPC services this process handles, except for the health and reflection services.
 */
export function serverInterceptor(client: Client): ServerInterceptor {
  if (!hasMethod(client, "serves")) throw new TypeError("serverInterceptor needs a Client as its argument");
  return ({ path }, call) => {
    const service = serviceOf(path);
    if (!STANDARD_SERVICES.test(service)) client.serves(service);
    return new ScopedCall(call);
  };
}

/** Events would reach the handler in the context of the connection. */
class ScopedCall extends ServerInterceptingCall {
  private readonly scope = new Scope();

  override start(listener: Parameters<ServerInterceptingCall["start"]>[0]): void {
    super.start({
      onReceiveMetadata: this.inScope(listener.onReceiveMetadata.bind(listener)),
      onReceiveMessage: this.inScope(listener.onReceiveMessage.bind(listener)),
      onReceiveHalfClose: this.inScope(listener.onReceiveHalfClose.bind(listener)),
      // gRPC calls this however the call ends.
      onCancel: this.inScope(() => {
        this.scope.end();
        listener.onCancel();
      }),
    });
  }

  override sendMessage(message: unknown, callback: () => void): void {
    super.sendMessage(message, this.inScope(callback));
  }

  private inScope<A extends unknown[]>(handle: (...values: A) => void): (...values: A) => void {
    return (...values) => {
      this.scope.run(() => {
        handle(...values);
      });
    };
  }
}
