// What the choices of one service share.

import type { Fields } from "../base/protocol";
import type { History } from "../link/history";
import { type ChoiceChannel, WeightFeed } from "./feed";
import { type Instance, InstanceTable } from "./instances";
import { LastFailure } from "./last-failure";
import { FULL, type Weight } from "./pick";
import { InstanceReports } from "./reports";
import { InstanceTests } from "./tests";

/** So small a weight that an instance gets calls only if no other is usable. */
const LAST_RESORT = 1e-15;

/** The breakers of instances. */
export interface Endpoints {
  history(service: string): History;
  /** Returns what an instance's own breaker shows, for a service without weights. */
  weightByBreaker(endpoint: string): Weight;
  /** Notes that a call is guarded under its instance's name. It still uses the service's retries and fallback. */
  noteEndpointCall?(service: string): void;
}

export class Balancer {
  readonly instances: InstanceTable;
  readonly lastFailure = new LastFailure(1);
  // A test double has none of these.
  readonly feed: WeightFeed | undefined;
  readonly reports: InstanceReports | undefined;
  readonly tests: InstanceTests | undefined;

  constructor(
    readonly service: string,
    readonly endpoints: Endpoints,
    channel?: ChoiceChannel,
  ) {
    this.instances = new InstanceTable(service);
    if (!channel) return;
    this.feed = new WeightFeed(service, channel);
    this.reports = new InstanceReports(service, channel, this.feed);
    this.tests = new InstanceTests(service, channel, this.feed, this.instances);
  }

  get isAskedToTest(): boolean {
    return (this.feed?.weights?.toTest.size ?? 0) > 0;
  }

  receive(line: Fields): void {
    this.feed?.receive(line);
    this.reports?.scheduleCheck();
  }

  /** Without the agent's weights, the process judges alone. Only a caller that makes tests heeds `out`. */
  weightOf(instance: Instance, now: number, heedsOut = false): Weight {
    const weights = this.feed?.weights;
    if (weights) {
      const given = weights.byName.get(instance.name) ?? FULL;
      const isOut = heedsOut && weights.out.size > 0 && weights.out.has(instance.name);
      return isOut ? { ...given, value: Math.min(given.value, LAST_RESORT), isFailing: true } : given;
    }
    const weight = instance.endpoint ? this.endpoints.weightByBreaker(instance.endpoint) : FULL;
    return instance.isFailing(now) ? { ...weight, value: weight.value * LAST_RESORT, isFailing: true } : weight;
  }

  /** Returns the instance's own name if its calls are guarded under it. */
  guardOf(instance: Instance, now: number): string | undefined {
    const { isGuarded, value } = this.weightOf(instance, now);
    return isGuarded || value === 0 || this.feed?.weights?.guardsAll ? instance.endpoint : undefined;
  }
}
