// Runs the attempts of a repeatable call, and selects the caller's result, as agent/docs/repeating.md specifies.

import { performance } from "node:perf_hooks";

import { offAbort, onAbort } from "../base/abort";
import { discard } from "../base/discard";
import { clearTimeout, setImmediate, setTimeout, TIMER_MAX_MS } from "../base/timers";
import { waitForPermit } from "../call/limit";
import { type Agent, enclosingPermit, Permit } from "../call/permit";
import type { Choice } from "../choose/choice";
import type { History } from "../link/history";
import { CANCELLED, isFailure, isUnserved, type Outcome } from "../outcome/outcome";
import { Contender } from "./contender";
import { Lateness } from "./lateness";
import { isPlainFailure } from "./retry-loops";

export type Cause = "failed" | "late";

/** How an attempt has ended. */
export interface Result<T> {
  readonly outcome: Outcome;
  /** Its value or error. */
  readonly answer: unknown;
  readonly isError: boolean;
  /** The function's own promise, which may outlast the attempt. */
  readonly work?: unknown;
  /** Returns or throws what the caller gets. */
  deliver(): T | Promise<T>;
}

/** What differs between a choice and a request. */
export interface Plan<T> {
  /** Makes an attempt that has its permit. The promise never rejects. */
  run(contender: Contender): Promise<Result<T>>;
  /** Finds another instance or connection. Without a failure, the first attempt is late. */
  findPlace(failure: Result<T> | undefined): { readonly choice?: Choice } | undefined;
}

interface Running<T> {
  readonly contender: Contender;
  readonly began: number;
  readonly ending: Promise<Result<T>>;
  result?: Result<T>;
}

/** Makes a call whose first attempt has just got its permit. */
export async function runRepeatable<T>(
  agent: Agent,
  service: string,
  permit: Permit,
  signal: AbortSignal | undefined,
  plan: Plan<T>,
): Promise<T> {
  const result = await new Promise<Result<T>>((end) => new RepeatableCall(agent, service, permit, signal, plan, end));
  return result.deliver();
}

class RepeatableCall<T> {
  private readonly history: History;
  private readonly lateness: Lateness;
  private readonly outerSignal = enclosingPermit()?.signal;
  private readonly isProbe: boolean;
  private readonly first: Running<T>;
  private second: Running<T> | undefined;
  /** Of the latest request for a second attempt. */
  private cause: Cause = "late";
  private isQuickFailure = false;
  private isAsking = false;
  private hasEnded = false;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly agent: Agent,
    private readonly service: string,
    permit: Permit,
    private readonly signal: AbortSignal | undefined,
    private readonly plan: Plan<T>,
    private readonly onEnd: (result: Result<T>) => void,
  ) {
    this.history = agent.history(service);
    this.lateness = this.history.lateness ??= new Lateness();
    this.isProbe = !agent.isClosed(permit.name);
    this.first = this.start(new Contender(service, permit, false, signal));
    this.askWhenLate(this.lateness.lateMs);
  }

  private start(contender: Contender): Running<T> {
    const attempt: Running<T> = { contender, began: performance.now(), ending: this.plan.run(contender) };
    void attempt.ending.then(this.receive.bind(this, attempt));
    return attempt;
  }

  private receive(attempt: Running<T>, result: Result<T>): void {
    const { contender, began } = attempt;
    const { retries } = this.history;
    const outcome = result.outcome.result === "success" ? (contender.inner ?? result.outcome) : result.outcome;
    const [hasSucceeded, tookMs] = [outcome.result === "success", performance.now() - began];
    attempt.result = { ...result, outcome };
    if (this.hasEnded) return;
    if (hasSucceeded) this.lateness.recordSuccess(tookMs);
    else contender.noteAnswer(result.answer);
    if (!contender.isSecond) this.isQuickFailure = isPlainFailure(outcome) && retries.isQuick(tookMs);
    else if (this.cause === "failed" && this.isQuickFailure && (hasSucceeded || isFailure(outcome)))
      retries.earned.recordRetry(hasSucceeded);
    const isFinal = !contender.isSecond && (!isUnserved(outcome) || contender.isThrottled || this.signal?.aborted);
    if (hasSucceeded || isFinal) this.end(attempt, attempt.result);
    else this.continueAfterFailure();
  }

  private continueAfterFailure(): void {
    const { first, second } = this;
    if (!first.result || this.isAsking || this.hasEnded) return;
    if (!second) {
      if (this.cause === "late") void this.ask("failed");
      else this.end(first, first.result);
    } else if (second.result) {
      // A cancelled call ends with the signal's reason. So does one whose first response the signal has destroyed.
      const { isError, outcome } = second.result;
      const endsWithAbort = this.signal?.aborted && isError && (!first.result.isError || outcome.result !== "timeout");
      if (endsWithAbort) this.end(second, second.result);
      else this.end(first, first.result);
    }
  }

  private get awaitsOnlyFirst(): boolean {
    return !this.first.result && !this.second;
  }

  private askWhenLate(lateMs: number): void {
    if (lateMs > TIMER_MAX_MS || !this.awaitsOnlyFirst) return;
    const delayMs = Math.max(Math.ceil(this.first.began + lateMs - performance.now()), 1);
    // After a pause of this process, the answer may already be in its socket, which is polled before an immediate.
    this.timer = setTimeout(() => setImmediate(() => void this.onLate(lateMs)), delayMs);
  }

  private async onLate(lateMs: number): Promise<void> {
    // A trial is never late, or a repaired instance that is slower than its backup could not recover.
    if (!this.awaitsOnlyFirst || this.first.contender.permit.choice?.isTrial) return;
    await this.ask("late");
    this.askWhenLate(2 * lateMs);
    // These timers never end, so they must not keep the process alive.
    this.timer?.unref();
  }

  private async ask(cause: Cause): Promise<void> {
    this.cause = cause;
    const spread = this.agent.balancer(this.service).feed?.weights?.spread ?? 0;
    const place = this.mayRepeat() && Math.random() >= spread && this.plan.findPlace(this.first.result);
    const refund = place && this.spend();
    if (refund) {
      this.isAsking = true;
      if (!(await this.startSecond(place.choice))) refund();
      this.isAsking = false;
    }
    this.continueAfterFailure();
  }

  private mayRepeat(): boolean {
    if (this.hasEnded || this.signal?.aborted || this.outerSignal?.aborted) return false;
    return !this.isProbe && !this.first.contender.isThrottled && this.agent.isClosed(this.service);
  }

  /** Pays for a second attempt if the budgets allow it, and returns the function that refunds it. */
  private spend(): (() => void) | undefined {
    const { agent, service, history, lateness } = this;
    const isLate = this.cause === "late";
    if (isLate && !lateness.hasCredit) return undefined;
    if (agent.takeRetry(service, false)) {
      if (isLate) lateness.spend();
      return () => {
        history.refundRetry();
        if (isLate) lateness.refund();
      };
    }
    const { earned } = history.retries;
    return this.isQuickFailure && agent.takeRetry(service, true) ? earned.refund.bind(earned) : undefined;
  }

  /** Returns whether it has started. */
  private async startSecond(choice: Choice | undefined): Promise<boolean> {
    const { agent, service, signal } = this;
    const first = this.first.contender.permit;
    const permit = Permit.here(agent, choice?.guard ?? first.name, 0);
    const contender = new Contender(service, permit, true, signal);
    permit.choice = choice;
    // A refusal and an abort both end the permit.
    await waitForPermit(permit, permit.acquireSpare(first), signal).catch(() => undefined);
    if (permit.hasEnded || !this.mayRepeat()) {
      permit.report(CANCELLED);
      return false;
    }
    if (signal) onAbort(signal, this.onAbort);
    this.second = this.start(contender);
    return true;
  }

  /** The caller's deadline counts once, against the attempt that has had all of its time. */
  private readonly onAbort = (): void => {
    if (!this.first.result && !this.second?.result) this.second?.contender.cancel();
  };

  private end(chosen: Running<T>, result: Result<T>): void {
    const { first, second, cause } = this;
    this.hasEnded = true;
    clearTimeout(this.timer);
    if (second) {
      if (this.signal) offAbort(this.signal, this.onAbort);
      void dismiss(chosen === first ? second : first, result.answer);
      const hasSaved = chosen === second && result.outcome.result === "success";
      if (hasSaved && cause === "late") this.lateness.recordWin();
      this.agent.repeated?.(this.service, cause, hasSaved);
    }
    chosen.contender.choose();
    this.onEnd(result);
  }
}

/** Ends the attempt whose result the caller does not get, and closes that result whenever it arrives. */
async function dismiss({ contender, ending, result }: Running<unknown>, delivered: unknown): Promise<void> {
  if (result) contender.drop();
  else contender.cancel();
  const { answer, work } = await ending;
  const unused = await Promise.resolve(work ?? answer).catch((error: unknown) => error);
  if (unused !== delivered) await discard(unused);
}
