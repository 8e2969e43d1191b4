// Lets a guard find the call around it.
//
// AsyncLocalStorage costs more than the rest of a call, and before Node 24 slows every promise while it is enabled. So a
// busy, healthy service whose guards have never been nested uses it only for a sample of its calls.

import { AsyncLocalStorage } from "node:async_hooks";

/** Calls that are sampled after each heartbeat or failure. Up to 500 calls a second, that is all of them. */
const SAMPLE_CALLS = 256;
/** Unsampled calls in a row before the storage is disabled, which is too slow to do for each. */
const IDLE_CALLS = 1024;

export class Context<Store> {
  private readonly storage = new AsyncLocalStorage<Store>();
  /** The store of the running code, if `runUntilAwait` has started it. */
  synchronous: Store | undefined = undefined;
  private holders = 0;
  private idleCalls = 0;

  get propagated(): Store | undefined {
    return this.holders > 0 ? this.storage.getStore() : undefined;
  }

  /** Runs a function with a store that its asynchronous work inherits. Call `release` once the store is obsolete. */
  run<A, T>(store: Store, call: (argument: A) => T, argument: A): T {
    this.holders++;
    this.idleCalls = 0;
    return this.storage.run(store, call, argument);
  }

  release(): void {
    this.holders--;
  }

  runUntilAwait<A, T>(store: Store, call: (argument: A) => T, argument: A): T {
    if (this.holders === 0 && this.idleCalls < IDLE_CALLS && ++this.idleCalls === IDLE_CALLS) this.storage.disable();
    this.synchronous = store;
    try {
      return call(argument);
    } finally {
      this.synchronous = undefined;
    }
  }
}

/** Selects the calls that propagate their context, for a service and its instances. */
export class NestingSampler {
  /** Whether one of its guards has ever run inside another. */
  isNested = false;
  private left = SAMPLE_CALLS;
  private unsampledInFlight = 0;
  private hasOverlapped = false;

  /** Returns whether a call is sampled. If not, `endUnsampled` must follow. */
  selects(): boolean {
    if (this.unsampledInFlight > 0 && !this.hasOverlapped) {
      // This call may be inside the other one, so a second sample starts now.
      this.hasOverlapped = true;
      this.left = SAMPLE_CALLS;
    }
    if (this.isNested) return true;
    const isSampled = this.left > 0;
    if (isSampled) this.left--;
    else this.unsampledInFlight++;
    return isSampled;
  }

  endUnsampled(): void {
    this.unsampledInFlight--;
  }

  restart(): void {
    this.left = SAMPLE_CALLS;
    this.hasOverlapped = false;
  }
}
