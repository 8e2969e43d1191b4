// Paces the tests that the agent asks for, and announces them.

import type { ChoiceChannel, WeightFeed } from "./feed";
import type { InstanceTable } from "./instances";

/** Between the tests of one instance. The agent paces those of an instance that is out. */
const INTERVAL_MS = 60_000;
const OUT_INTERVAL_MS = 5000;

export class InstanceTests {
  private readonly testedAt = new Map<string, number>();

  constructor(
    private readonly service: string,
    private readonly channel: ChoiceChannel,
    private readonly feed: WeightFeed,
    private readonly instances: InstanceTable,
  ) {}

  /** Returns the index of an entry whose test is due. A suspect is an instance that is not out. */
  findDue(entries: readonly string[], includesSuspects: boolean, now: number): number | undefined {
    const { weights } = this.feed;
    if (!weights) return undefined;
    for (const name of weights.toTest) {
      const sinceMs = now - (this.testedAt.get(name) ?? -Infinity);
      const isDue = weights.out.has(name) ? sinceMs >= OUT_INTERVAL_MS : includesSuspects && sinceMs >= INTERVAL_MS;
      const index = isDue ? entries.findIndex((_, at) => this.instances.at(entries, at, now).name === name) : -1;
      if (index >= 0) return index;
    }
    return undefined;
  }

  begin(name: string, now: number): void {
    for (const [each, at] of this.testedAt) if (now - at >= INTERVAL_MS) this.testedAt.delete(each);
    this.testedAt.set(name, now);
    this.channel.announceTest(this.service, name);
  }
}
