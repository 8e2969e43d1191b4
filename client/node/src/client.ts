import { Log, type Logger } from "./base/log";
import { wireText } from "./base/protocol";
import type { Agent } from "./call/permit";
import type { BreakerEvent } from "./events";
import { Link } from "./link/link";
import type { LocalBreakerOptions } from "./local";
import { checkPoolSize } from "./pool/pool";
import { Service } from "./service";
import { checkedWait, type WaitOptions } from "./wait-option";

export interface ClientOptions extends WaitOptions {
  /** The path of the agent's socket. The default is `$BREAKERD_SOCKET`, or else the standard locations. */
  readonly socket?: string | undefined;
  /** How long the agent may be silent while a call waits for the agent's decision. The default is 250. */
  readonly deadlineMs?: number;
  /** The service name under which other programs call this process. The default is `$OTEL_SERVICE_NAME`. */
  readonly serviceName?: string;
  /**
   * Separates this client's services from services of the same name in other namespaces. The default is
   * `$BREAKERD_NAMESPACE`, and an empty string means no namespace. If the namespace is invalid, the client logs the
   * reason and allows all calls.
   */
  readonly namespace?: string | undefined;
  /** Enables in-process breakers, which decide calls while no agent answers. By default, all such calls are allowed. */
  readonly localBreaker?: boolean | LocalBreakerOptions | undefined;
  /**
   * The size of the program's worker pool: the number of requests that it serves at once, up to 1,000,000. The client
   * keeps a reserve of these workers free of slow calls. All calls of one request scope hold one worker together. Each
   * client counts its workers separately. State the size of a connection pool in a service's `pool` instead.
   *
   * The default is `$BREAKERD_WORKERS`. Without a size, the pool has 10,000 workers, and the agent limits the calls to
   * a service that hangs. An invalid value of this option throws a `RangeError`.
   *
   * A call for which the pool has no room waits briefly, or until its `signal` is aborted. It may then be rejected with
   * the code `pool_full`.
   */
  readonly workers?: number | undefined;
  /**
   * Receives a message when the agent becomes unavailable or returns, and about invalid names and callbacks. The
   * default is `console`.
   */
  readonly logger?: Logger;
}

export interface ServiceOptions extends WaitOptions {
  /**
   * The size of the service's connection pool, such as ten database connections, up to 1,000,000. Once it is set, all
   * of the client's service names with the same first segment, such as `db/orders` and `db/users`, share that pool, and
   * a slow name cannot take its last connections. Further calls to the slow name wait. They are rejected with the code
   * `pool_full` only while calls to another name are being answered. `workers` still applies. An invalid size throws a
   * `RangeError`.
   */
  readonly pool?: number | undefined;
}

/** The numbers of calls that were affected by problems between a client and its agent. */
export interface Counters {
  /** Calls that were allowed without a decision of the agent. */
  readonly unguarded: number;
  /** Calls whose outcome was discarded, because it could not be sent in time. */
  readonly outcomesLost: number;
}

/**
 * A connection to the host's agent. Create one for the process. It needs no running agent. It never blocks the event
 * loop or keeps an idle process alive, and sends its last outcomes at exit.
 */
export class Client {
  /** @internal */
  readonly agent: Agent;
  private readonly waitMs: number;

  constructor(options?: ClientOptions);
  /** @internal */
  constructor(options: WaitOptions | undefined, agent: Agent);
  constructor(
    {
      socket,
      deadlineMs = 250,
      serviceName,
      namespace,
      localBreaker = false,
      workers,
      waitMs,
      logger = console,
    }: ClientOptions = {},
    agent?: Agent,
  ) {
    if (!(deadlineMs > 0 && deadlineMs <= 3_600_000)) {
      throw new RangeError(`deadlineMs must be above 0 and at most 3600000, not ${deadlineMs}`);
    }
    this.waitMs = checkedWait(waitMs) ?? 0;
    const { BREAKERD_SOCKET, BREAKERD_NAMESPACE = "", OTEL_SERVICE_NAME = "" } = process.env;
    const caller = { serviceName: serviceName ?? OTEL_SERVICE_NAME, namespace: namespace ?? BREAKERD_NAMESPACE };
    const local = localBreaker === true ? {} : localBreaker || undefined;
    this.agent = agent ?? new Link(socket ?? BREAKERD_SOCKET, caller, deadlineMs, new Log(logger), local, workers);
  }

  /**
   * Returns the service with this name, such as `payments` or `payments/10.0.0.5:8080`. Calls to a service with an
   * invalid name are allowed, and the client logs the reason. All `Service` objects with the same name share their
   * state, even if their `waitMs` differs.
   */
  service(name: string, options?: ServiceOptions): Service {
    if (options?.pool !== undefined) {
      checkPoolSize(options.pool);
      if (this.agent instanceof Link) this.agent.pool.setConnections(wireText(name), options.pool);
    }
    return new Service(this.agent, wireText(name), checkedWait(options?.waitMs) ?? this.waitMs);
  }

  /**
   * Tells the agent that other programs call this process under the given service name, so that the agent can find the
   * root cause of an outage. It is cheap enough to call for every request. Invalid names, and all names after the first
   * 64, are ignored.
   */
  serves(name: string): void {
    this.agent.serves?.(name);
  }

  /**
   * Adds a listener for rejections and state changes, and returns the function that removes it. A rejection is
   * delivered in the async context of the rejected call. State changes are delivered for the services that this process
   * has used in the last hour, and for services that it used earlier until their breakers close.
   */
  listen(listener: (event: BreakerEvent) => unknown): () => void {
    return this.agent.events.listen(listener);
  }

  /**
   * Waits until the agent has counted all outcomes so far, so that the decision on the next call takes them into
   * account. Resolves to `false` if the agent is unavailable.
   */
  flush(): Promise<boolean> {
    return this.agent.flush();
  }

  /**
   * Rejects the calls that are waiting for a permit under their `waitMs`, sends the remaining outcomes and disconnects.
   * Other calls continue as if there were no agent. A process that exits normally does not need to call this.
   */
  close(): Promise<void> {
    return this.agent.close();
  }

  get counters(): Counters {
    return { ...this.agent.counters };
  }
}
