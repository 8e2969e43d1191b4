// One fetch with the option `balance`, from its first request to its outcome.

import type { Outcome } from "../outcome";
import { type Agent, enclosingPermit, type Permit } from "../permit";
import type { HttpConnection } from "./connection";

/** What the calls of one guarded fetch share. */
export interface Adapter {
  readonly agent: Agent;
  warnOnce(problem: string): void;
}

const byPermit = new WeakMap<Permit, BalancedCall>();

export class BalancedCall {
  private connection: HttpConnection | undefined;
  /** That of the current request, or zero. */
  private status = 0;

  constructor(
    readonly adapter: Adapter,
    permit: Permit,
    private origin: string,
  ) {
    byPermit.set(permit, this);
  }

  static here(): BalancedCall | undefined {
    const permit = enclosingPermit();
    return permit ? byPermit.get(permit) : undefined;
  }

  /** Returns whether a new request is this call's. The application's `fetch` may make others, as for a token. */
  claim(origin: string): boolean {
    const isRedirected = this.status >= 300 && this.status < 400;
    if (origin !== this.origin && !isRedirected) return false;
    this.origin = origin;
    this.status = 0;
    this.connection = undefined;
    return true;
  }

  sent(connection: HttpConnection): void {
    this.connection = connection;
    connection.user ??= { agent: this.adapter.agent, origin: this.origin };
  }

  responded(status: number): void {
    this.status = status;
  }

  end({ result }: Outcome): void {
    if (result === "success" && !this.connection)
      this.adapter.warnOnce(
        "only guards requests whose connection it cannot see, as with a proxy, a mock or another implementation of fetch",
      );
  }
}
