// Remembers the instance that the next choice leaves out, because that may be a retry.

import { AsyncLocalStorage } from "node:async_hooks";

import type { Instance } from "./instances";

const VALID_MS = 30_000;
/** Other tasks can inherit a caller's context. They must neither take the hint from its retry, nor all follow it. */
const CONTEXT_USES = 4;

export class LastFailure {
  private instance: Instance | undefined = undefined;
  private failedAt = 0;
  private usesLeft = 0;

  constructor(private readonly uses: number) {}

  set(instance: Instance, now: number): void {
    [this.instance, this.failedAt, this.usesLeft] = [instance, now, this.uses];
  }

  isValid(now: number): boolean {
    return this.usesLeft > 0 && now - this.failedAt < VALID_MS;
  }

  take(now: number): Instance | undefined {
    if (!this.isValid(now)) return undefined;
    this.usesLeft--;
    return this.instance;
  }
}

const ofCaller = new AsyncLocalStorage<readonly { readonly service: string; readonly failure: LastFailure }[]>();

/** The instance that has failed the caller's last choice, and the place for a failure of this one. */
export interface CallersFailures {
  failed: Instance | undefined;
  readonly next: LastFailure;
}

export function followCaller(service: string, now: number): CallersFailures {
  const earlier = ofCaller.getStore() ?? [];
  const next = new LastFailure(CONTEXT_USES);
  const others = earlier.filter((each) => each.service !== service && each.failure.isValid(now));
  // Unlike `run`, this reaches the code that awaits the call.
  ofCaller.enterWith([...others, { service, failure: next }]);
  return { failed: earlier.find((each) => each.service === service)?.failure.take(now), next };
}
