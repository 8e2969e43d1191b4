// The option `balance` of one guarded fetch.

import type { Agent, Permit } from "../permit";
import { type Adapter, BalancedCall } from "./call";
import { followRequests } from "./channels";

export class BalancingAdapter implements Adapter {
  private readonly warned = new Set<string>();

  constructor(readonly agent: Agent) {
    followRequests();
  }

  begin(permit: Permit, url: URL): BalancedCall {
    return new BalancedCall(this, permit, url.origin);
  }

  warnOnce(problem: string): void {
    if (this.warned.has(problem)) return;
    this.warned.add(problem);
    this.agent.log.warn(() => `breakerd cannot balance, and ${problem}`);
  }
}
