// Allows the inner calls of a running guard, so that a trip cannot reject the rollback of a transaction.

import { honouredTerms, type Terms } from "../base/protocol";
import type { Tally } from "../link/tally";
import { isFailure, type Outcome } from "../outcome/outcome";
import { RejectedError } from "../outcome/rejected";
import { type Caller, Worker } from "../pool/worker";
import { type Decider, Refusal, verdictOf } from "./attempt";
import type { Grant } from "./grant";

const FAILURES_MAX = 10;

/** Follows the honoured calls of an outer permit: those that would have been rejected without it. */
export class Honour {
  /** Whether the latest inner call was one. */
  isInUse = false;
  private failures = 0;

  get isSpent(): boolean {
    return this.failures >= FAILURES_MAX;
  }

  record({ isHonoured }: Terms, outcome: Outcome): void {
    if (this.isSpent) return;
    if (outcome.result === "success" || outcome.result === "ignored") this.failures = 0;
    else if (isHonoured && isFailure(outcome)) this.failures++;
  }
}

/** Grants an inner call without a wait, unless an operator has forced the breaker open. */
export function acquireHonoured(link: Decider, tally: Tally, caller: Caller): Grant | Promise<Grant> {
  const worker = new Worker(tally.use);
  worker.takeRegardless(caller);
  const { decision } = tally;
  if (decision?.allowsAll) return worker.send(tally.allow(decision.terms, decision.timesAll));
  const honour = (): Grant => worker.send(tally.allow(honouredTerms(tally.timeoutMs), true));
  // The agent would count a rejection.
  if (decision && !decision.terms.mayRetry) return honour();
  return link.sendAcquire(tally, worker, caller, 0, 0).then(async (answer) => {
    const verdict = verdictOf(link, tally, worker, answer);
    if (verdict instanceof Refusal)
      return verdict.rejection.state === "forced_open"
        ? worker.giveBack(new RejectedError(verdict.rejection))
        : honour();
    if (verdict.drillDelayMs) await tally.waitForDrill(verdict.drillDelayMs);
    return worker.send(verdict.grant);
  });
}
