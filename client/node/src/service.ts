// Guards the calls to one service.

import { performance } from "node:perf_hooks";

import { discardBody } from "./base/discard";
import type { Answer, Key } from "./cache/fallback";
import { InnerCalls } from "./call/inner";
import { Limit, waitForPermit } from "./call/limit";
import { type Agent, announceRejection, enclosingPermit, Permit, PlainCall } from "./call/permit";
import { Choice, type PickRule } from "./choose/choice";
import type { State } from "./events";
import { outcomeOfError, rejectionOf } from "./outcome/errors";
import {
  ABORTED,
  CALLERS_ACT,
  CANCELLED,
  isFailure,
  isNegative,
  isUnserved,
  isOutcome,
  type Outcome,
  outcomeOfValue,
  SUCCESS,
  TIMEOUT,
} from "./outcome/outcome";
import { type Result, runRepeatable } from "./repeat/call";
import type { Contender } from "./repeat/contender";
import { rememberOutcome, type RetryOptions, retryPredicate } from "./retries";
import { isJob } from "./wait-option";

/** What a guarded function receives. */
export interface Call {
  /** Aborted at the policy's timeout, with the caller's signal, and when an attempt of a repeatable call loses. */
  readonly signal: AbortSignal;
  /** False while retries could overload the service. */
  readonly mayRetry: boolean;
}

export interface GuardOptions<F> {
  /** Provides the result if the call is rejected or fails. Errors that do not count, such as a 404, are thrown. */
  readonly fallback?: (error: unknown) => F | PromiseLike<F>;
  /** Ends the call. A `TimeoutError` counts as a timeout, and any other reason abandons the call. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Classifies an error. If it returns nothing, the default applies. The same holds if it throws or returns an invalid
   * value, which the client logs once a minute.
   */
  readonly classify?: (error: unknown) => Outcome | undefined;
}

export interface ChooseOptions<F> extends GuardOptions<F> {
  /**
   * States that the function may run twice, also at the same time. It then gets one more attempt on another instance, as
   * soon as the first has failed or is late by the service's recent answers. That needs a closed breaker, room in the
   * retry budget, and a free worker and permit. An ignored answer, a 429, `Retry-After` and a rejection are final.
   *
   * Only a success of the second attempt ends the first. If both fail, you get the result of the first, and the fallback
   * runs once. The loser's signal is aborted. A result that you do not get is closed if it is a response, a stream or a
   * disposable. Your `signal` covers both attempts, and the policy's timeout applies to each.
   *
   * A repeatable call inside another one runs once.
   */
  readonly repeatable?: boolean | undefined;
}

/** What a guard has made of an error. */
interface Judgement<F> {
  readonly outcome: Outcome;
  /** Runs the fallback, or throws the error. */
  readonly deliver: () => Promise<F>;
}

interface RunOptions<F> extends GuardOptions<F> {
  /** Replaces `fallback`, and counts its own attempts. */
  readonly [RECOVER]?: (error: unknown) => Promise<F>;
  /** Runs after an error, before any fallback. */
  readonly [ON_ERROR]?: (isNegativeAnswer: boolean) => void;
}

const RECOVER = Symbol("recover");
const ON_ERROR = Symbol("onError");

/** Something that the program calls. */
export class Service {
  /** @internal */
  constructor(
    private readonly agent: Agent,
    readonly name: string,
    private readonly waitMs: number,
  ) {}

  /**
   * Runs `call` unless the breaker rejects it, and reports the outcome. A rejection is a `RejectedError`. The guard
   * ends when the call's signal is aborted, even if `call` ignores it.
   *
   * `outcomeOfError` classifies an error. A result that is an HTTP response counts by its status, and is returned
   * without the fallback. It must come from an HTTP client, or have `status`, `headers` and only such other fields as
   * `body`. So `{ status, body }` is plain data, and a success.
   *
   * A bare `abort()` does not say whether a timer or a user called it. Inside `call`, it is taken for a deadline if the
   * call has lasted 90 ms and longer than the latest success, and the fallback then runs.
   *
   * A guard inside `call` for the same service, a parent or an endpoint shares the permit and the worker. Where the
   * context of `AsyncLocalStorage` is lost, the call counts twice, but the service still recovers.
   *
   * A trip or a limit neither rejects nor delays an inner guard for the same service or a parent, unless it runs beside
   * another. That ends once ten calls in a row that would have been rejected have failed.
   */
  guard<T, F = never>(call: (call: Call) => T | PromiseLike<T>, options?: GuardOptions<F>): Promise<T | F> {
    // This is no async function, which would cost each call a second promise.
    const plain = options?.signal || this.waitMs > 0 ? undefined : PlainCall.begin(this.agent, this.name);
    if (!plain) return this.guardWithPermit(call, options);
    const fail = (error: unknown): Promise<F> => this.fail(plain.end().permit(), error, options ?? {});
    try {
      return Promise.resolve(plain.run(call, new RunningCall(plain.grant.terms.mayRetry))).then((value) => {
        plain.end().report(outcomeOfValue(value));
        return value;
      }, fail);
    } catch (error) {
      return fail(error);
    }
  }

  /**
   * Like `guard`, but passes `call` one of the instances. It prefers healthy ones, and those with fewer of this process's
   * calls in flight. The call runs at most once unless it is `repeatable`, and is rejected only if the service or every
   * instance rejects it. The list may change between calls. An empty one fails with a `TypeError`.
   *
   * After a failure, the next choice of the code that awaited it and that of the process prefer another instance. A retry
   * library counts as that code if your attempt calls this before its first `await`.
   */
  choose<T, F = never>(
    instances: readonly string[],
    call: (instance: string, call: Call) => T | PromiseLike<T>,
    options?: ChooseOptions<F>,
  ): Promise<T | F> {
    return this.guardChosen(instances, "any", call, options);
  }

  /**
   * Like `choose`, for a primary with backups. It takes the first instance that neither rejects the call nor clearly
   * fails. Load, latency and a single failure do not matter.
   */
  chooseInOrder<T, F = never>(
    instances: readonly string[],
    call: (instance: string, call: Call) => T | PromiseLike<T>,
    options?: ChooseOptions<F>,
  ): Promise<T | F> {
    return this.guardChosen(instances, "ordered", call, options);
  }

  private guardChosen<T, F>(
    instances: readonly string[],
    rule: PickRule,
    call: (instance: string, call: Call) => T | PromiseLike<T>,
    options?: ChooseOptions<F>,
  ): Promise<T | F> {
    if (!Array.isArray(instances) || typeof instances[0] !== "string")
      return Promise.reject(new TypeError(`the instances of ${this.name} must be a non-empty array of strings`));
    if (options?.repeatable === true && enclosingPermit()?.contender?.standing !== "open")
      return this.guardRepeatable(new Choice(this.agent.balancer(this.name), instances.slice(), rule), call, options);
    const choice = new Choice(this.agent.balancer(this.name), instances, rule);
    const result = this.guardWithPermit((running) => call(choice.begin(), running), options, undefined, choice);
    choice.releaseList();
    return result;
  }

  private async guardRepeatable<T, F>(
    first: Choice,
    call: (instance: string, call: Call) => T | PromiseLike<T>,
    options: GuardOptions<F>,
  ): Promise<T | F> {
    const { signal } = options;
    const permit = this.permit();
    permit.choice = first;
    try {
      signal?.throwIfAborted();
      const acquiring = permit.acquire(signal);
      if (acquiring) await waitForPermit(permit, acquiring, signal);
    } catch (error) {
      return this.fail(permit, error, options);
    }
    return runRepeatable(this.agent, this.name, permit, signal, {
      run: (contender) => {
        const choice = contender.permit.choice ?? first;
        return this.attempt(contender, (running) => call(choice.begin(), running), options);
      },
      findPlace: () => {
        const choice = first.another();
        return choice && { choice };
      },
    });
  }

  private async attempt<T, F>(
    contender: Contender,
    call: (call: Call) => T | PromiseLike<T>,
    options: GuardOptions<F>,
  ): Promise<Result<T | F>> {
    const { permit, signal } = contender;
    let work: Promise<T> | undefined;
    try {
      // A thenable, such as a query builder, may run again for each `then`.
      const answer = await runLimited(permit, (running) => (work = Promise.resolve(call(running))), undefined, signal);
      const outcome = outcomeOfValue(answer);
      permit.report(outcome);
      return { outcome, answer, isError: false, deliver: () => answer };
    } catch (error) {
      return { ...this.judge<F>(permit, error, contender.hasLost ? {} : options), answer: error, isError: true, work };
    }
  }

  private guardWithPermit<T, F>(
    call: (call: Call) => T | PromiseLike<T>,
    options?: GuardOptions<F>,
    innerCalls?: InnerCalls,
    choice?: Choice,
  ): Promise<T | F> {
    const permit = this.permit();
    permit.innerCalls = innerCalls;
    permit.choice = choice;
    const signal = options?.signal;
    const fail = (error: unknown): Promise<F> => this.fail(permit, error, options ?? {});
    try {
      signal?.throwIfAborted();
      const acquiring = permit.acquire(signal);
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

  /**
   * Like `guard`, but the policy's `fallback` answers a rejection, a failure or a failed response. `key` names the result
   * in the cache that all calls to the service share, so it must hold the operation and all that the result depends on.
   * If the policy has no answer, `fallback` runs, or else the call ends as it would have.
   *
   * A result is not cached if its key is not a string, or if it contains a `Response` or a stream. Plain objects,
   * arrays, maps, sets, dates and buffers are copied, and instances of other classes are shared. Strings, keys and
   * buffers count towards `max_bytes` by their bytes, and any other value as 8 bytes.
   */
  async guardWithPolicy<T, F = never>(
    key: Key,
    call: (call: Call) => T | PromiseLike<T>,
    options: GuardOptions<F> = {},
  ): Promise<Answer<T | F>> {
    const { fallback, ...others } = options;
    let answer: Answer<T | F> | undefined;
    const began = performance.now();
    const inner = new InnerCalls(this.name);
    const invalidateIfNegative = (isNegativeAnswer: boolean): void => {
      if (inner.hasNegativeAnswer || (isNegativeAnswer && !inner.hasFailed))
        this.agent.usePolicy(this.name, fallback).invalidate(key);
    };
    const recovering: RunOptions<T | F> = {
      ...others,
      [ON_ERROR]: invalidateIfNegative,
      [RECOVER]: async (error) => {
        answer = await this.answer<T | F>(key, error, fallback);
        if (!answer) throw error;
        return answer.value;
      },
    };
    const value = await this.guardWithPermit(call, recovering, inner);
    if (answer) return answer;
    const outcome = outcomeOfValue(value);
    const policy = this.agent.usePolicy(this.name, fallback);
    if (outcome === SUCCESS && inner.haveSucceeded) policy.store(key, value, began);
    else invalidateIfNegative(isNegative(outcome));
    if (isFailure(outcome) || inner.hasFailed) {
      const error = Object.assign(new Error(`${this.name} returned a failed response`), { response: value });
      answer = await this.answer<T | F>(key, error, fallback);
      // A fallback function has received the response, and may still use it.
      if (answer && answer.source !== "fallback") discardBody(value);
    }
    return answer ?? { source: "fresh", value };
  }

  /**
   * Returns p-retry's `shouldRetry` for calls to this service. It allows the retry of a failure while the breaker and the
   * budget do, and first waits for any `Retry-After`. p-retry then adds its backoff. To retry a failed `fetch`
   * response, throw an error that has it as its `response`.
   *
   * Retry only calls that may be repeated: reads, or writes with an idempotency key.
   *
   * While retries of quick failures succeed, each success earns another one. To follow them, this marks the async context,
   * so call it for each `pRetry`. A shared predicate earns retries only if the guard precedes the attempt's first `await`.
   *
   * If the service or the guarded `fetch` has a `waitMs` above 3000, neither the breaker nor the budget limits retries.
   */
  shouldRetry(options: RetryOptions = {}): (attempt: unknown) => Promise<boolean> {
    return retryPredicate(this.agent, this.name, isJob(this.waitMs), options);
  }

  /** Reads the state of the breaker without making a call. */
  state(): Promise<State> {
    return this.agent.state(this.name);
  }

  private async answer<T>(
    key: Key,
    error: unknown,
    fallback: GuardOptions<T>["fallback"],
  ): Promise<Answer<T> | undefined> {
    const policy = this.agent.usePolicy(this.name, fallback);
    const answer = policy.answer(key) as Answer<T> | undefined;
    if (policy.canAnswer && !isDrill(error)) this.agent.fellBack(this.name, "policy", answer !== undefined);
    return answer ?? (fallback && { source: "fallback", value: await this.fallBack(error, fallback) });
  }

  private fail<F>(permit: Permit, error: unknown, options: RunOptions<F>): Promise<F> {
    return this.judge(permit, error, options).deliver();
  }

  /** Reports a call that has ended with an error. */
  private judge<F>(permit: Permit, error: unknown, options: RunOptions<F>): Judgement<F> {
    const { classify, fallback, signal, [RECOVER]: recover } = options;
    const byDefault = outcomeOfError(error);
    // A rejection is not the application's to classify.
    const isRejection = byDefault === CANCELLED;
    const outcome = (classify && !isRejection ? this.classified(error, classify) : undefined) ?? byDefault;
    const deadline = outcome === ABORTED && !signal?.aborted ? permit.missedDeadline() : undefined;
    permit.report(deadline ?? outcome);
    // An error that `classify` counts as a success is an answer too.
    const isExcused = outcome.result === "success" && byDefault.result !== "success";
    options[ON_ERROR]?.(!signal?.aborted && (isNegative(outcome) || isExcused));
    const hasFailed = deadline !== undefined || (signal?.aborted ? outcome.result === "timeout" : isUnserved(outcome));
    const wasNotMade = outcome.result === "cancelled" && outcome !== CALLERS_ACT;
    if (!isRejection) rememberOutcome(error, hasFailed ? (deadline ? TIMEOUT : outcome) : CALLERS_ACT);
    const hidesFailure = outcome.result === "ignored" && !signal?.aborted && permit.innerCalls?.hasFailed;
    const deliver = async (): Promise<F> => {
      try {
        if (recover && (hasFailed || wasNotMade || hidesFailure)) return await recover(error);
        if (!fallback || !(hasFailed || wasNotMade)) throw error;
        return await this.fallBack(error, fallback);
      } catch (thrown) {
        if (isRejection) announceRejection();
        throw thrown;
      }
    };
    return { outcome: deadline ? TIMEOUT : outcome, deliver };
  }

  private classified(error: unknown, classify: (error: unknown) => unknown): Outcome | undefined {
    const outcome = this.agent.log.checked("classify", this.name, () => classify(error), isOutcome);
    // With a kind, the policy's `exceptions` could overrule the application.
    return outcome?.result === "ignored" ? { result: "ignored" } : outcome;
  }

  /** @internal */
  permit(waitMs = this.waitMs): Permit {
    return Permit.here(this.agent, this.name, waitMs);
  }

  /** @internal */
  async fallBack<F>(error: unknown, fallback: (error: unknown) => F | PromiseLike<F>): Promise<F> {
    let answered = false;
    try {
      const result = await fallback(error);
      answered = true;
      return result;
    } finally {
      if (!isDrill(error)) this.agent.fellBack(this.name, "function", answered);
    }
  }
}

function isDrill(error: unknown): boolean {
  return rejectionOf(error)?.code === "drill";
}

function runLimited<T>(
  permit: Permit,
  call: (call: Call) => T | PromiseLike<T>,
  acquiring: Promise<void> | undefined,
  signal: AbortSignal | undefined,
): Promise<T> {
  if (acquiring)
    return waitForPermit(permit, acquiring, signal).then(() => runLimited(permit, call, undefined, signal));
  const limit = new Limit(permit, signal);
  return limit.race(() => permit.run(call, new RunningCall(permit.mayRetry, limit.signal)));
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
