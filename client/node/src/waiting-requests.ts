import type { Scope } from "./scope";

/** Counts the waiting calls of one service by their request scopes. */
export class WaitingRequests {
  scoped = 0;
  /** The calls whose request has several. */
  parallel = 0;
  private readonly calls = new WeakMap<Scope, number>();

  count(request: Scope | undefined, change: 1 | -1): void {
    if (!request) return;
    const before = this.calls.get(request) ?? 0;
    const after = before + change;
    this.calls.set(request, after);
    this.scoped += change;
    this.parallel += (after > 1 ? after : 0) - (before > 1 ? before : 0);
  }
}
