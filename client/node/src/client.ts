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
  /** How long the agent may be silent while a call waits for its answer. The default is 250. */
  readonly deadlineMs?: number;
  /** The name under which others call this process. The default is `$OTEL_SERVICE_NAME`. */
  readonly serviceName?: string;
  /**
   * Separates this client's services from those of the same name elsewhere. The default is `$BREAKERD_NAMESPACE`, and an
   * empty one is none. With an invalid one, the client logs the reason and allows all calls.
   */
  readonly namespace?: string | undefined;
  /** Decides calls while no agent answers. By default, they are all allowed. */
  readonly localBreaker?: boolean | LocalBreakerOptions | undefined;
  /**
   * The requests that the program serves at once, such as its threads, up to 1,000,000. Slow calls cannot take the
   * last ones. The calls of one request scope hold one worker. A connection pool belongs in a service's `pool`. Each
   * client has a pool of its own. The default is `$BREAKERD_WORKERS`. Without a size, the pool has 10,000 workers and
   * the agent limits hangs. An invalid option throws a `RangeError`.
   *
   * A call without room waits briefly, or until its `signal` is aborted, and may be rejected with the code `pool_full`.
   */
  readonly workers?: number | undefined;
  /** Is told of the loss and return of the agent, and of invalid names and callbacks. The default is `console`. */
  readonly logger?: Logger;
}

export interface ServiceOptions extends WaitOptions {
  /**
   * The size of the service's own pool, such as ten database connections, up to 1,000,000. From then on, all of the
   * client's names with the same first segment share that pool, and a slow one cannot take its last connections. Its
   * further calls wait, and are rejected with the code `pool_full` only while another name answers. `workers` still
   * applies. An invalid size throws a `RangeError`.
   */
  readonly pool?: number | undefined;
}

/** The totals of what went wrong between a client and its agent. */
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
   * invalid name are allowed, and the client logs the reason. Services of one name share all state, whatever their waits.
   */
  service(name: string, options?: ServiceOptions): Service {
    if (options?.pool !== undefined) {
      checkPoolSize(options.pool);
      if (this.agent instanceof Link) this.agent.pool.setConnections(wireText(name), options.pool);
    }
    return new Service(this.agent, wireText(name), checkedWait(options?.waitMs) ?? this.waitMs);
  }

  /**
   * Tells the agent that others call this process by this name, so that it can find the root cause of an outage. It is
   * cheap enough for every request. Invalid names, and those after the first 64, are ignored.
   */
  serves(name: string): void {
    this.agent.serves?.(name);
  }

  /**
   * Adds a listener for the services that this process uses, and returns the function that removes it. A rejection
   * arrives in the context of its caller. Changes arrive for the services used in the last hour, and for older ones
   * until they close.
   */
  listen(listener: (event: BreakerEvent) => unknown): () => void {
    return this.agent.events.listen(listener);
  }

  /** Waits until the agent has counted all outcomes so far, so that they decide the next call. False without an agent. */
  flush(): Promise<boolean> {
    return this.agent.flush();
  }

  /**
   * Rejects the calls that use their `waitMs`, sends the remaining outcomes and disconnects. Other calls continue as
   * without an agent. A normal exit does not need this.
   */
  close(): Promise<void> {
    return this.agent.close();
  }

  get counters(): Counters {
    return { ...this.agent.counters };
  }
}
