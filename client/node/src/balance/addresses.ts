// Presents the addresses of a name to the choosing code, as instances.

import { performance } from "node:perf_hooks";

import type { Balancer } from "../choose/balancer";
import { Choice, heedsOut, type PickRule } from "../choose/choice";
import { type CallersFailures, LastFailure } from "../choose/last-failure";
import { Offer } from "../choose/offer";
import type { Outcome } from "../outcome/outcome";
import type { Upstream } from "./upstream";

/** An address with less than this share of the best weight is a clear outlier. One bad call too many is not enough. */
const OUTLIER_SHARE = 0.25;
/** A connection serves many callers, so it follows the failures of none. */
const NO_CALLER: CallersFailures = { failed: undefined, next: new LastFailure(0) };

/** Returns any address if all are forced open. */
export function pickAddress(balancer: Balancer, offered: readonly string[], rule: PickRule = "address"): string {
  return new Choice(balancer, offered, rule, NO_CALLER).entry;
}

/** Returns the order in which a connection should try the addresses. */
export function orderByWeight(balancer: Balancer, offered: readonly string[], rule: PickRule): string[] {
  const rest = [...offered];
  return offered.flatMap(() => rest.splice(rest.indexOf(pickAddress(balancer, rest, rule)), 1));
}

/** Returns an address whose test is due. */
export function findTest(balancer: Balancer, offered: readonly string[], upstream: Upstream): string | undefined {
  if (!balancer.isAskedToTest || offered.length < 2) return undefined;
  // This drops the weights if they have expired.
  void balancer.feed?.request(offered.length);
  return offered[balancer.tests?.findDue(offered, upstream.mayTestSuspects, performance.now()) ?? -1];
}

/** Begins a test if one is due, and returns its address. The call needs a connection of its own. */
export function takeTest(balancer: Balancer, offered: readonly string[], upstream: Upstream): string | undefined {
  const address = findTest(balancer, offered, upstream);
  if (address === undefined) return undefined;
  const now = performance.now();
  balancer.tests?.begin(balancer.instances.at([address], 0, now).name, now);
  upstream.countTest();
  return address;
}

/** Reports failed attempts to connect, for those of their addresses that are offered. */
export function reportAt(balancer: Balancer, offered: readonly string[], failures: ReadonlyMap<string, Outcome>): void {
  for (const [address, outcome] of failures) {
    if (!offered.includes(address)) continue;
    const choice = beginAt(balancer, offered, address);
    choice.record(outcome);
    choice.end();
  }
}

/** Starts a call at an address, which may have left the name's answer. */
export function beginAt(balancer: Balancer, offered: readonly string[], address: string): Choice {
  const choice = new Choice(
    balancer,
    offered.includes(address) ? offered : [...offered, address],
    "address",
    NO_CALLER,
  );
  void choice.awaitWeights();
  choice.beginAttempt(address);
  return choice;
}

/** Returns the addresses that may take a second attempt. */
export function alternativesAmong(
  balancer: Balancer,
  addresses: readonly string[],
  tried: string | undefined,
): string[] {
  const offer = new Offer(balancer, addresses, performance.now());
  return addresses.filter((address, index) => {
    const { value, isFailing } = offer.weight(index);
    return address !== tried && value > 0 && !isFailing;
  });
}

/** Returns an address for a further connection, without those that it would soon leave. */
export function pickFurther(
  balancer: Balancer,
  offered: readonly string[],
  used: readonly (string | undefined)[],
): string | undefined {
  const unused = offered.filter((address) => !used.includes(address));
  const eligible = alternativesAmong(balancer, unused, undefined).filter(
    (address) => standingOf(balancer, offered, address) === "usable",
  );
  return eligible.length > 0 ? pickAddress(balancer, eligible) : undefined;
}

export function standingOf(
  balancer: Balancer,
  offered: readonly string[],
  address: string,
  rule: PickRule = "address",
): "usable" | "outlier" | "excluded" {
  const now = performance.now();
  const { value } = new Offer(balancer, [address], now, heedsOut(rule)).weight(0);
  if (value >= OUTLIER_SHARE) return "usable";
  const offer = new Offer(balancer, offered, now, heedsOut(rule));
  if (!offered.some((_, index) => value < OUTLIER_SHARE * offer.weight(index).value)) return "usable";
  if (value === 0) return "excluded";
  return balancer.feed?.weights?.spread ? "usable" : "outlier";
}
