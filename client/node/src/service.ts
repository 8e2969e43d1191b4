// Guards the calls to one service.

import { Limit, untilAborted, waitForPermit } from "./limit";
import { isFailure, type Outcome, outcomeOfError, outcomeOfValue } from "./outcome";
import { type Agent, Permit } from "./permit";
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
  /** Classifies an error. If it returns nothing, the default applies. */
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
    let outcome = outcomeOfError(error);
    try {
      // A rejection is not the application's to classify.
      if (outcome.result !== "cancelled") outcome = classify?.(error) ?? outcome;
    } finally {
      permit.report(outcome);
    }
    const hasFailed = isFailure(outcome) && !(signal?.aborted && outcome.result !== "timeout");
    if (!fallback || !(hasFailed || outcome.result === "cancelled")) throw error;
    return this.fallBack(error, fallback);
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
