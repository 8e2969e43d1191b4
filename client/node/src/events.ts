// Tells listeners about rejections and changes of state.

import { inspect } from "node:util";

import type { Log } from "./base/log";
import { SERVICES_MAX } from "./base/protocol";
import { runDetached } from "./call/permit";
import type { RejectedError } from "./outcome/rejected";

/** The state of a breaker. It is `unknown` if neither an agent nor a local breaker decides. */
export type State =
  "closed" | "open" | "half_open" | "ramping" | "forced_open" | "disabled" | "metrics_only" | "unknown";

export type BreakerEvent =
  | { readonly type: "stateChanged"; readonly service: string; readonly from: State; readonly to: State }
  | { readonly type: "rejected"; readonly service: string; readonly error: RejectedError };

export class Events {
  private readonly listeners = new Set<(event: BreakerEvent) => unknown>();
  private readonly states = new Map<string, State>();

  constructor(private readonly log: Log) {}

  get hasListeners(): boolean {
    return this.listeners.size > 0;
  }

  listen(listener: (event: BreakerEvent) => unknown): () => void {
    // The same function can be added twice, and removed once.
    const call = listener.bind(undefined);
    this.listeners.add(call);
    return () => void this.listeners.delete(call);
  }

  /** Whether a listener may be waiting for the service to close. */
  isAwaited(service: string): boolean {
    return (this.states.get(service) ?? "closed") !== "closed";
  }

  /** Notes a service's state. The first one is no change. */
  observe(service: string, to: State): void {
    const from = this.states.get(service);
    if (to === from || to === "unknown") return;
    this.states.set(service, to);
    if (this.states.size > SERVICES_MAX) this.states.delete(this.states.keys().next().value ?? "");
    // A listener may call the library, which is in the middle of an update.
    if (from && this.hasListeners) queueMicrotask(this.deliver.bind(this, { type: "stateChanged", service, from, to }));
  }

  deliver(event: BreakerEvent): void {
    for (const listener of [...this.listeners]) {
      runDetached(listener, event, event.type === "rejected" ? "silent" : "announced").catch((error: unknown) => {
        this.log.warn(() => `a listener of breakerd threw ${inspect(error)}`, "listener");
      });
    }
  }
}
