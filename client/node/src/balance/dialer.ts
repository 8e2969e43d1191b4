// Resolves one origin's name for each new connection, and chooses among its addresses.

import dns from "node:dns";
import { isIP } from "node:net";
import { performance } from "node:perf_hooks";

import { clearTimeout, setTimeout } from "../base/timers";
import type { Balancer } from "../choose/balancer";
import type { Instance } from "../choose/instances";
import { authority } from "../http/target";
import { pickAddress, reportAt } from "./addresses";
import { type Connected, Race, TIMED_OUT } from "./race";
import type { Connector, Target } from "./undici";
import type { Upstream } from "./upstream";

/** That of fetch, which includes the lookup. */
const CONNECT_TIMEOUT_MS = 10_000;

/** The addresses of a name, by their instance names. */
type Answer = ReadonlyMap<string, dns.LookupAddress>;

/** The call that needs a connection. */
export interface DialingCall {
  balancer(): Balancer;
  /** Returns the addresses that suit it, or all if none does. */
  narrow(addresses: string[]): string[];
  dialing(address: string): void;
  /** Whether no request needs the connection, so that it must not keep the process alive. */
  readonly isFurther?: boolean;
}

/** Returns the address to test, which is tried first if the name still has it. */
type TestPlan = (offered: readonly string[]) => string | undefined;

export class Dialer {
  /** The addresses of the latest answer that have the family in use. */
  offered: readonly string[] = [];
  private family: number | undefined;

  constructor(
    private readonly connector: Connector,
    private readonly timeoutMs = CONNECT_TIMEOUT_MS,
  ) {}

  async dial(target: Target, call: DialingCall, upstream: Upstream, planTest?: TestPlan): Promise<Connected> {
    let timer: NodeJS.Timeout | undefined;
    const expiry = new Promise<never>((_, reject) => {
      timer = setTimeout(() => {
        reject(timeoutError(target, this.timeoutMs));
      }, this.timeoutMs);
      if (call.isFurther) timer.unref();
    });
    try {
      return await this.connect(
        target,
        await Promise.race([resolve(target), expiry]),
        call,
        upstream,
        expiry,
        planTest,
      );
    } finally {
      clearTimeout(timer);
    }
  }

  private async connect(
    target: Target,
    answer: Answer,
    call: DialingCall,
    upstream: Upstream,
    expiry: Promise<never>,
    planTest: TestPlan | undefined,
  ): Promise<Connected> {
    const balancer = call.balancer.bind(call);
    const [preferred, others] = this.split(answer);
    const choices = Math.max(preferred.length, others.length);
    if (choices > 1) await balancer().feed?.request(choices);
    const busy: Instance[] = [];
    const race = new Race(
      this.order(call.narrow(preferred), call.isFurther ? [] : others, balancer, planTest?.(preferred)),
      upstream,
      (address, callback) => {
        call.dialing(address);
        if (choices > 1) busy.push(occupy(balancer(), address));
        const socket = this.connector(
          { ...target, hostname: answer.get(address)?.address ?? target.hostname },
          callback,
        );
        return call.isFurther ? socket.unref() : socket;
      },
    );
    let winner: Connected | undefined;
    try {
      return (winner = await race.run(expiry));
    } finally {
      for (const instance of busy) instance.inFlight--;
      this.family = winner && answer.get(winner.address)?.family;
      this.offered = winner && others.includes(winner.address) ? others : preferred;
      if (!isIP(target.hostname))
        balancer().reports?.reportLookup(authority(target.hostname, portOf(target)), this.offered);
      if (this.offered.length > 1) reportAt(balancer(), this.offered, race.failures);
    }
  }

  private split(answer: Answer): [preferred: string[], others: string[]] {
    const families = [...answer.values()].map(({ family }) => family);
    const family = families.find((each) => each === this.family) ?? families[0];
    const names = [...answer.keys()];
    return [names.filter((_, at) => families[at] === family), names.filter((_, at) => families[at] !== family)];
  }

  /** The families take turns until one has connected. From then on, the other one is the last resort. */
  private *order(
    current: string[],
    other: string[],
    balancer: () => Balancer,
    first?: string,
  ): Generator<string, void> {
    if (first !== undefined && current.includes(first)) {
      yield first;
      current = current.filter((each) => each !== first);
    }
    while (current[0] !== undefined) {
      const address = current.length > 1 ? pickAddress(balancer(), current) : current[0];
      yield address;
      current = current.filter((each) => each !== address);
      if (other.length > 0 && (!this.family || current.length === 0)) [current, other] = [other, current];
    }
  }
}

/** Counts an attempt as a call in flight, so that simultaneous connections spread. */
function occupy(balancer: Balancer, address: string): Instance {
  const now = performance.now();
  const instance = balancer.instances.at([address], 0, now);
  instance.begin(now);
  return instance;
}

/** Equals the error of undici, which `instanceof` recognizes by these symbols. */
function timeoutError({ hostname }: Target, timeoutMs: number): Error {
  return Object.assign(new Error(`Connect Timeout Error (attempted address: ${hostname}, timeout: ${timeoutMs}ms)`), {
    name: "ConnectTimeoutError",
    code: TIMED_OUT,
    [Symbol.for("undici.error.UND_ERR")]: true,
    [Symbol.for(`undici.error.${TIMED_OUT}`)]: true,
  });
}

function portOf({ protocol, port }: Target): string {
  return port || (protocol === "https:" ? "443" : "80");
}

async function resolve(target: Target): Promise<Answer> {
  const { hostname } = target;
  const family = isIP(hostname);
  const found = family ? [{ address: hostname, family }] : await lookup(hostname);
  return new Map(found.map((each) => [authority(each.address, portOf(target)), each]));
}

/** Asks as `net.connect` does, so that a replacement of `dns.lookup` applies. */
function lookup(hostname: string): Promise<dns.LookupAddress[]> {
  return new Promise((resolve, reject) => {
    dns.lookup(hostname, { all: true, hints: dns.ADDRCONFIG }, (error, found: string | dns.LookupAddress[]) => {
      if (error) reject(error);
      else resolve(typeof found === "string" ? [{ address: found, family: isIP(found) }] : found);
    });
  });
}
