// A caller's list with the weights of one moment.

import type { Balancer } from "./balancer";
import type { Instance } from "./instances";
import { type Candidates, REJECTING, type Weight } from "./pick";

export interface Picked {
  readonly entry: string;
  readonly instance: Instance;
  /** Set if the call needs the instance's own breaker. */
  readonly endpoint: string | undefined;
  readonly at: number;
}

export class Offer implements Candidates {
  readonly size: number;

  constructor(
    private readonly balancer: Balancer,
    private readonly entries: readonly string[],
    private readonly now: number,
    private readonly heedsOut = true,
    private excluded?: ReadonlySet<string>,
    private readonly excludesGuarded = false,
  ) {
    this.size = entries.length;
  }

  weight(index: number): Weight {
    return this.weightOf(this.instance(index));
  }

  inFlight(index: number): number {
    return this.instance(index).inFlight;
  }

  at(index: number): Picked {
    const { balancer, entries, now } = this;
    const instance = this.instance(index);
    return { entry: entries[index] ?? "", instance, endpoint: balancer.guardOf(instance, now), at: now };
  }

  /** Leaves out an instance, unless every other has under a quarter of its weight. */
  avoid(failed: Instance): void {
    const { value } = this.weightOf(failed);
    if (this.findOther(failed, (other) => 4 * this.weightOf(other).value >= value))
      this.excluded = new Set(this.excluded).add(failed.name);
  }

  /** Returns the candidates for a second attempt, which are neither failing nor the first one's instance. */
  alternativesTo(first: Instance): Candidates {
    const weight = (index: number): Weight => {
      const own = this.weight(index);
      return own.isFailing || this.instance(index).name === first.name ? REJECTING : own;
    };
    return { size: this.size, weight, inFlight: this.inFlight.bind(this) };
  }

  findOther({ name }: Instance, matches: (other: Instance) => boolean): Instance | undefined {
    for (let index = 0; index < this.size; index++) {
      const other = this.instance(index);
      if (other.name !== name && matches(other)) return other;
    }
    return undefined;
  }

  private instance(index: number): Instance {
    return this.balancer.instances.at(this.entries, index, this.now);
  }

  private weightOf(instance: Instance): Weight {
    const { balancer, now } = this;
    if (this.excluded?.has(instance.name) || (this.excludesGuarded && balancer.guardOf(instance, now)))
      return REJECTING;
    return balancer.weightOf(instance, now, this.heedsOut);
  }
}
