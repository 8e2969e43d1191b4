// Chooses the instances of a call that is already guarded, for a client's own balancer such as gRPC's.

import { performance } from "node:perf_hooks";

import { type Agent, Permit } from "../call/permit";
import { CANCELLED, type Outcome } from "../outcome/outcome";
import { RejectedError } from "../outcome/rejected";
import { Choice } from "./choice";
import { type CallersFailures, followCaller } from "./last-failure";

/** What a balancer can choose from. */
export interface ReadyInstances {
  readonly entries: readonly string[];
  /** Whether others are connecting. A call then waits for them instead of being rejected. */
  mayGrow(): boolean;
  /** Repeats the picks that were pending. */
  repick(): void;
}

/** One try of a call at one instance. It counts only for the instance's weight. */
export class RoutedAttempt {
  isSent = false;
  outcome: Outcome | undefined;

  constructor(
    readonly choice: Choice,
    readonly entry: string,
  ) {}

  /** The report follows later, because only the guard can judge the call's last attempt. */
  end(outcome: Outcome): void {
    this.outcome = outcome;
    this.choice.rest("timed");
  }
}

/** Asks an instance's breaker, which the permit of the service must not overrule. */
class InstancePermit extends Permit {
  override get isHonoured(): boolean {
    return false;
  }
}

export class Route {
  hasEnded = false;
  private readonly caller: CallersFailures;
  private readonly attempts = new Set<RoutedAttempt>();
  private isPending = false;
  private hasAwaitedWeights = false;
  private asking: Permit | undefined;
  /** An entry whose breaker has allowed the call, although its weight is zero. */
  private permitted: string | undefined;

  /** Must run in the caller's context. */
  constructor(
    private readonly agent: Agent,
    private readonly service: string,
    private readonly permit: Permit,
    private readonly onRejection: (rejection: RejectedError) => void,
  ) {
    this.caller = followCaller(service, performance.now());
  }

  /** Prefers another instance than the previous attempt's. Returns nothing while the pick is pending. */
  pick(ready: ReadyInstances): RoutedAttempt | undefined {
    if (this.isPending) return undefined;
    for (const attempt of this.attempts) if (attempt.outcome || !attempt.isSent) this.report(attempt);
    const choice = new Choice(this.agent.balancer(this.service), ready.entries, "untested", { ...this.caller });
    const weights = choice.awaitWeights();
    if (weights && !this.hasAwaitedWeights) {
      this.hasAwaitedWeights = true;
      this.repickAfter(weights, ready);
      return undefined;
    }
    const picked = choice.beginAttempt(this.permitted);
    if (!picked) {
      if (!ready.mayGrow()) this.repickAfter(this.askBreakers(choice), ready);
      return undefined;
    }
    this.caller.failed = picked.instance;
    if (this.permit.isQuiet) choice.rest("untimed");
    const attempt = new RoutedAttempt(choice, picked.entry);
    this.attempts.add(attempt);
    return attempt;
  }

  /** Marks the start of a stream's response. */
  responded(): void {
    for (const { choice } of this.attempts) choice.rest("timed");
  }

  /** Precedes the permit's report, which also counts for the attempt that has this outcome or is still open. */
  end(outcome?: Outcome): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.asking?.report(CANCELLED);
    const sent = [...this.attempts].filter(({ isSent }) => isSent);
    // Any of several hedged attempts may have answered. An invalid message can look like a failure to the balancer.
    const matching = sent.findLast((each) => each.outcome?.result === outcome?.result);
    const decisive = matching ?? (outcome?.result === "ignored" ? sent.at(-1) : undefined);
    if (decisive) this.permit.choice = decisive.choice;
    for (const attempt of this.attempts) if (attempt !== decisive) this.report(attempt);
  }

  private report(attempt: RoutedAttempt): void {
    this.attempts.delete(attempt);
    attempt.choice.record(attempt.outcome ?? CANCELLED);
    attempt.choice.end();
  }

  private repickAfter(work: Promise<void>, ready: ReadyInstances): void {
    this.isPending = true;
    work.then(
      () => {
        this.isPending = false;
        ready.repick();
      },
      (error: unknown) => {
        // Any other error says that the caller has left.
        if (error instanceof RejectedError && !this.hasEnded) this.onRejection(error);
      },
    );
  }

  /** Gets an instance's grant as an inner guard, and leaves it to the call's permit. */
  private async askBreakers(choice: Choice): Promise<void> {
    const { permit } = this;
    const inner = (this.asking = new InstancePermit(this.agent, this.service, permit, permit.waitMs));
    inner.choice = choice;
    const acquiring = inner.acquire(permit.signal);
    permit.setPaused(true);
    await acquiring;
    inner.report(CANCELLED);
    permit.setPaused(false);
    this.permitted = choice.entry;
  }
}
