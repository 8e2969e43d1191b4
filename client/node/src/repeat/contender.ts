// One attempt of a repeatable call, as its permit and those inside it see it.
//
// Connections and async contexts refer to it for long, so it must not hold a response.

import { follow } from "../base/follow";
import { isBelow, type Permit } from "../call/permit";
import { asksForPause, attributeToCaller } from "../outcome/errors";
import { CALLERS_ACT, type Outcome } from "../outcome/outcome";

export class Contender {
  /** The caller gets the result of the `chosen` one. A `lost` one was cancelled, and a `dropped` one had ended. */
  standing: "open" | "chosen" | "lost" | "dropped" = "open";
  /** Whether an answer has asked for less load. */
  isThrottled = false;
  /** How its own permit has ended. */
  reported: Outcome | undefined;
  /** How the latest related call inside it has ended, which the attempt's result may not show. */
  inner: Outcome | undefined;
  private readonly controller = new AbortController();
  readonly signal: AbortSignal = this.controller.signal;
  private readonly deferred: (() => void)[] = [];

  constructor(
    private readonly service: string,
    readonly permit: Permit,
    readonly isSecond: boolean,
    caller: AbortSignal | undefined,
  ) {
    permit.contender = this;
    if (caller) follow(caller, this.controller);
  }

  get hasLost(): boolean {
    return this.standing === "lost";
  }

  /** Whether it has lost although it began earlier. */
  get isOvertaken(): boolean {
    return this.hasLost && !this.isSecond;
  }

  isRelated({ name }: Permit): boolean {
    return isBelow(name, this.service) || isBelow(this.service, name);
  }

  noteBegin(permit: Permit): void {
    if (this.isRelated(permit)) this.inner = undefined;
  }

  noteEnd(permit: Permit, outcome: Outcome): void {
    this.isThrottled ||= outcome.result === "throttled" || outcome.retryAfterMs !== undefined;
    if (permit === this.permit) this.reported = outcome;
    else if (this.isRelated(permit) && outcome !== CALLERS_ACT && outcome.result !== "abandoned") this.inner = outcome;
  }

  /** Notes a response or an error that is no success. */
  noteAnswer(answer: unknown): void {
    this.isThrottled ||= asksForPause(answer);
  }

  /** Runs an action once it is certain that the caller gets this attempt's result. */
  ifChosen(action: () => void): void {
    if (this.standing === "chosen") action();
    else if (this.standing === "open") this.deferred.push(action);
  }

  choose(): void {
    this.standing = "chosen";
    for (const action of this.deferred.splice(0)) action();
  }

  drop(): void {
    if (this.standing === "open") this.standing = "dropped";
  }

  cancel(): void {
    if (this.standing !== "open") return;
    this.standing = "lost";
    this.permit.withdraw();
    const reason = new DOMException("another attempt has ended the call", "AbortError");
    attributeToCaller(reason);
    this.controller.abort(reason);
  }
}
