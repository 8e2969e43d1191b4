// Turns a pool's counts of calls into counts of requests, as client/src/reserve/scopes.rs does.

/** Sums up the scopes at a pool, a service or a name. */
export class Level {
  inFlightCalls = 0;
  waitingCalls = 0;
  /** The scopes with a call in flight, and those whose calls all wait. */
  holding = 0;
  waiting = 0;

  /** Returns how many requests these calls in flight belong to, without the scope that has `own`. */
  otherHolders(calls: number, own: Calls): number {
    return calls - this.inFlightCalls + this.holding - own.holds;
  }

  /** Does the same for waiting calls. */
  otherWaiters(calls: number, own: Calls): number {
    return calls - this.waitingCalls + this.waiting - own.waits;
  }
}

/** The calls of one scope at one level. */
class Calls {
  level: Level | undefined = undefined;
  inFlight = 0;
  waiting = 0;

  get holds(): number {
    return this.inFlight > 0 ? 1 : 0;
  }

  get waits(): number {
    return this.inFlight === 0 && this.waiting > 0 ? 1 : 0;
  }
}

export const NO_CALLS = new Calls();

/** The calls of one scope. They stay counted after its end. */
export class ScopeCalls {
  /** Calls to one name at a time need no map, which is costly. */
  private readonly first = [new Calls(), new Calls(), new Calls()];
  private more: Map<Level, Calls> | undefined = undefined;

  at(level: Level): Calls {
    return this.firstAt(level) ?? this.more?.get(level) ?? NO_CALLS;
  }

  count(level: Level, inFlight: number, waiting: number): void {
    const known = this.at(level);
    const calls = known === NO_CALLS ? this.add(level) : known;
    const { holds, waits } = calls;
    calls.inFlight += inFlight;
    calls.waiting += waiting;
    level.inFlightCalls += inFlight;
    level.waitingCalls += waiting;
    level.holding += calls.holds - holds;
    level.waiting += calls.waits - waits;
    if (calls.inFlight + calls.waiting > 0) return;
    calls.level = undefined;
    this.more?.delete(level);
  }

  private firstAt(level: Level | undefined): Calls | undefined {
    return this.first.find((calls) => calls.level === level);
  }

  private add(level: Level): Calls {
    const free = this.firstAt(undefined);
    const calls = free ?? new Calls();
    calls.level = level;
    if (!free) (this.more ??= new Map()).set(level, calls);
    return calls;
  }
}
