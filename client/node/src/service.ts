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
  async guard<T, F = never>(call: (call: Call) => T | PromiseLike<T>, options: GuardOptions<F> = {}): Promise<T | F> {
    const { signal } = options;
    signal?.throwIfAborted();
    const permit = this.permit();
    let limit: Limit | undefined;
    try {
      const acquiring = permit.acquire();
      if (acquiring) await waitForPermit(permit, acquiring, signal);
      limit = signal || permit.timeoutMs ? new Limit(permit, signal) : undefined;
      const result = permit.run(call, new RunningCall(permit.mayRetry, limit?.signal));
      const value = await (limit ? untilAborted(result, limit.signal) : result);
      permit.report(outcomeOfValue(value));
      return value;
    } catch (error) {
      let outcome = outcomeOfError(error);
      try {
        outcome = options.classify?.(error) ?? outcome;
      } finally {
        permit.report(outcome);
      }
      const hasFailed = isFailure(outcome) && !(signal?.aborted && outcome.result !== "timeout");
      if (!options.fallback || !(hasFailed || outcome.result === "cancelled")) throw error;
      return await this.fallBack(error, options.fallback);
    } finally {
      limit?.release();
    }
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

/** Creates a signal only on demand, because that costs more than the rest of a call. */
class RunningCall implements Call {
  constructor(
    readonly mayRetry: boolean,
    private limit: AbortSignal | undefined,
  ) {}

  get signal(): AbortSignal {
    return (this.limit ??= new AbortController().signal);
  }
}
