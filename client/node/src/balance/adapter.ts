// The option `balance` of one guarded fetch.

import type { SecureContextOptions } from "node:tls";

import { isObject, property } from "../base/shape";
import type { Agent, Permit } from "../call/permit";
import { type Adapter, BalancedCall } from "./call";
import { followRequests } from "./channels";
import { OriginPool } from "./pool";
import { type ClientFactory, interceptDefault, type Interceptor } from "./undici";

const DEFAULT_TLS: SecureContextOptions = {};
/** These options of a connection would compete with the choice of its address. */
const DIALING_OPTIONS = ["lookup", "family", "path", "socketPath"];

export class BalancingAdapter implements Adapter {
  readonly tls: SecureContextOptions;
  private hasWarned = false;

  constructor(
    readonly agent: Agent,
    option: unknown,
  ) {
    const tls = option === true ? DEFAULT_TLS : property(option, "tls");
    if (!isObject(tls) || DIALING_OPTIONS.some((name) => name in tls))
      throw new TypeError("the option `balance` must be a boolean, or `{ tls }` with only the options of TLS");
    this.tls = tls;
    followRequests();
  }

  begin(permit: Permit, service: string, url: URL): BalancedCall {
    interceptDefault(routeToPools);
    return new BalancedCall(this, permit, service, url.origin);
  }

  warnOnce(problem: string): void {
    if (this.hasWarned) return;
    this.hasWarned = true;
    this.agent.log.warn(() => `breakerd cannot balance, and ${problem}`);
  }
}

/** Adapters share connections only if they have the same object of TLS options. */
function routeToPools(factory: ClientFactory): Interceptor {
  const poolsByTls = new WeakMap<object, Map<string, OriginPool>>();
  return (options, handler) => {
    const call = BalancedCall.here();
    if (!call?.claim(String(options.origin))) return false;
    const [origin, { allowH2 }, { tls }] = [String(options.origin), options, call.adapter];
    const pools = poolsByTls.getOrInsertComputed(tls, () => new Map());
    const key = allowH2 === false ? `${origin} HTTP/1.1` : origin;
    let pool = pools.get(key);
    if (!pool) {
      pool = new OriginPool(
        (changes) => factory(origin, { allowH2, connect: tls, ...changes }),
        pools.delete.bind(pools, key),
        origin.startsWith("https:") && allowH2 !== false,
      );
      pools.set(key, pool);
    }
    pool.dispatch(call, options, handler);
    return true;
  };
}
