// Guards the calls to one service.

import { outcomeOfError } from "./errors";
import { Limit, untilAborted, waitForPermit } from "./limit";
import { ABORTED, CALLERS_ACT, CANCELLED, isFailure, isOutcome, type Outcome, outcomeOfValue } from "./outcome";
import { type Agent, announceRejection, Permit } from "./permit";
import { RejectedError } from "./rejected";

/** What a guarded function receives. */
export interface Call {
  /** Aborted at the policy's timeout, and with the caller's signal. */
  readonly signal: AbortSignal;
  /** False while retries could overload the service. */
  readonly mayRetry: boolean;
}

export interface GuardOptions<F> {
  /** Provides the result if the call is rejected or fails. Errors that do not count, such as a 404, are thrown. */
  readonly fallback?: (error: unknown) => F | PromiseLike<F>;
  /** Ends the call. A `TimeoutError` counts as a timeout, and any other reason abandons the call. */
  readonly signal?: AbortSignal | undefined;
  /** Classifies an error. If it returns nothing or an invalid value, or throws, the default applies. */
  readonly classify?: (error: unknown) => Outcome | undefined;
}

/** Something that the program calls. */
export class Service {
  /** @internal */
  constructor(
    private readonly agent: Agent,
    readonly name: string,
  ) {}

  /** Runs `call` unless the breaker rejects it, and reports the outcome. A rejection is a `RejectedError`. */
  guard<T, F = never>(call: (call: Call) => T | PromiseLike<T>, options?: GuardOptions<F>): Promise<T | F> {
    // This is no async function, which would cost each call a second promise.
    const permit = this.permit();
    const signal = options?.signal;
    const fail = (error: unknown): Promise<F> => this.fail(permit, error, options ?? {});
    try {
      signal?.throwIfAborted();
      const acquiring = permit.acquire();
      const isPlain = !acquiring && !signal && !permit.timeoutMs;
      const result = isPlain
        ? permit.run(call, new RunningCall(permit.mayRetry))
        : runLimited(permit, call, acquiring, signal);
      return Promise.resolve(result).then((value) => {
        permit.report(outcomeOfValue(value));
        return value;
      }, fail);
    } catch (error) {
      return fail(error);
    }
  }

  private async fail<F>(permit: Permit, error: unknown, { classify, fallback, signal }: GuardOptions<F>): Promise<F> {
    const byDefault = outcomeOfError(error);
    // A rejection is not the application's to classify.
    const isRejection = byDefault === CANCELLED;
    const outcome = (classify && !isRejection ? this.classified(error, classify) : undefined) ?? byDefault;
    const deadline = outcome === ABORTED && !signal?.aborted ? permit.missedDeadline() : undefined;
    permit.report(deadline ?? outcome);
    const hasFailed = deadline !== undefined || (signal?.aborted ? outcome.result === "timeout" : isFailure(outcome));
    const wasNotMade = outcome.result === "cancelled" && outcome !== CALLERS_ACT;
    try {
      if (!fallback || !(hasFailed || wasNotMade)) throw error;
      return await this.fallBack(error, fallback);
    } catch (thrown) {
      if (isRejection) announceRejection();
      throw thrown;
    }
  }

  private classified(error: unknown, classify: (error: unknown) => unknown): Outcome | undefined {
    const outcome = this.agent.log.checked("classify", this.name, () => classify(error), isOutcome);
    // With a kind, the policy's `exceptions` could overrule the application.
    return outcome?.result === "ignored" ? { result: "ignored" } : outcome;
  }

  /** @internal */
  permit(): Permit {
    return new Permit(this.agent, this.name);
  }

  /** @internal */
  async fallBack<F>(error: unknown, fallback: (error: unknown) => F | PromiseLike<F>): Promise<F> {
    let answered = false;
    try {
      const result = await fallback(error);
      answered = true;
      return result;
    } finally {
      if (!(error instanceof RejectedError && error.code === "drill")) this.agent.fellBack(this.name, answered);
    }
  }
}

async function runLimited<T>(
  permit: Permit,
  call: (call: Call) => T | PromiseLike<T>,
  acquiring: Promise<void> | undefined,
  signal: AbortSignal | undefined,
): Promise<T> {
  if (acquiring) await waitForPermit(permit, acquiring, signal);
  const limit = new Limit(permit, signal);
  try {
    return await untilAborted(permit.run(call, new RunningCall(permit.mayRetry, limit.signal)), limit.signal);
  } finally {
    limit.release();
  }
}

/** Creates a signal only on demand, because that costs more than the rest of a call. */
class RunningCall implements Call {
  constructor(
    readonly mayRetry: boolean,
    private limit?: AbortSignal,
  ) {}

  get signal(): AbortSignal {
    return (this.limit ??= new AbortController().signal);
  }
}
