// Guards the calls to one service.

import { performance } from "node:perf_hooks";

import { discardBody } from "./base/discard";
import type { Answer, Key } from "./cache/fallback";
import { InnerCalls } from "./call/inner";
import { Limit, waitForPermit } from "./call/limit";
import { type Agent, announceRejection, enclosingPermit, Permit, PlainCall } from "./call/permit";
import { Choice, type PickRule } from "./choose/choice";
import type { State } from "./events";
import { attributionOf, isOutage } from "./outcome/attribution";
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

/** The argument that a guarded function receives. */
export interface Call {
  /**
   * Is aborted when the policy's timeout expires, when the caller's signal is aborted, or when the other attempt of a
   * repeatable call has won.
   */
  readonly signal: AbortSignal;
  /** False while retries could overload the service. */
  readonly mayRetry: boolean;
}

export interface GuardOptions<F> {
  /**
   * Provides the result if the call is rejected or fails. Errors that do not count against the service, such as a 404,
   * are thrown instead.
   */
  readonly fallback?: (error: unknown) => F | PromiseLike<F>;
  /**
   * Ends the call when it is aborted. If the reason is a `TimeoutError`, the call counts as a timeout. With any other
   * reason, it counts as abandoned.
   */
  readonly signal?: AbortSignal | undefined;
  /**
   * Classifies an error of the call. If this function returns nothing, the default classification applies. The default
   * also applies if the function throws or returns an invalid value, which the client logs once a minute.
   */
  readonly classify?: (error: unknown) => Outcome | undefined;
}

export interface ChooseOptions<F> extends GuardOptions<F> {
  /**
   * States that the function may run twice, even at the same time. The call then gets one more attempt on another
   * instance, as soon as the first attempt has failed or is late. An attempt is late if it takes clearly longer than
   * the service's recent successful ones. A second attempt needs a closed breaker, room in the retry budget, and a free
   * worker and permit. There is none after an ignored answer, a 429, a `Retry-After` or a rejection.
   *
   * The first attempt keeps running unless the second succeeds. If both fail, you get the result of the first, and the
   * fallback runs once. The signal of the losing attempt is aborted. A result that you do not get is closed if it is a
   * response, a stream or a disposable. Your `signal` covers both attempts, and the policy's timeout applies to each.
   *
   * A repeatable call inside another repeatable call runs only once.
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
  /** Runs after an error, before any fallback. `classified` is the result of `classify`. */
  readonly [ON_ERROR]?: (error: unknown, outcome: Outcome, classified: Outcome | undefined) => void;
}

const RECOVER = Symbol("recover");
const ON_ERROR = Symbol("onError");

/** A handle for a dependency that the program calls, such as an API or a database. */
export class Service {
  /** @internal */
  constructor(
    private readonly agent: Agent,
    readonly name: string,
    private readonly waitMs: number,
  ) {}

  /**
   * Runs `call` unless the breaker rejects it, and reports the outcome. A rejection is a `RejectedError`. The guard
   * ends when the call's signal is aborted, even if `call` ignores that signal.
   *
   * An error is classified by `outcomeOfError`. A result that is an HTTP response counts by its status, and is returned
   * without running the fallback. A result is recognized as a response if it comes from an HTTP client, or if it has
   * `status`, `headers` and otherwise only a response's fields, such as `body`. So `{ status, body }` is plain data,
   * and a success.
   *
   * An `abort()` without a reason does not show whether a timer or a user caused it. If such an abort comes from inside
   * `call`, it is treated as a missed deadline once the call has lasted 90 ms and longer than the service's latest
   * successful call. The fallback then runs.
   *
   * A nested guard for the same service, a parent or an endpoint shares this call's permit and worker. If the context
   * of `AsyncLocalStorage` is lost between the two guards, the call counts twice, but the service can still recover.
   *
   * A nested guard for the same service or a parent is neither rejected nor delayed by a trip or a limit, so that a
   * transaction can still be rolled back. This exemption does not apply to a nested guard that runs in parallel with
   * another, or to a breaker that is forced open. It ends after ten consecutive failures of calls that would otherwise
   * have been rejected.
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
   * Like `guard`, but also selects one of the instances and passes it to `call`. It prefers healthy instances, and
   * those to which this process has fewer calls in flight. The call runs at most once unless it is `repeatable`, and is
   * rejected only if the service or every instance rejects it. The list may change between calls. An empty list fails
   * with a `TypeError`.
   *
   * After an instance has failed, two choices prefer another one: the next choice of the code that awaited the failed
   * call, and the next choice in the process. With a retry library, a retry counts as the former only if your function
   * calls `choose` before its first `await`.
   */
  choose<T, F = never>(
    instances: readonly string[],
    call: (instance: string, call: Call) => T | PromiseLike<T>,
    options?: ChooseOptions<F>,
  ): Promise<T | F> {
    return this.guardChosen(instances, "any", call, options);
  }

  /**
   * Like `choose`, but for a primary with backups. It takes the first instance in the list that neither rejects the
   * call nor keeps failing. Load, latency and a single failure do not affect the choice.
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
   * Like `guard`, but uses the fallback that the service's policy configures if the call is rejected, fails or returns
   * a failed response. If the policy has no answer, the option `fallback` runs. Without that option, the call ends with
   * its own result or error.
   *
   * `key` identifies the result in a cache that all calls to the service share. It must therefore contain the operation
   * and everything that the result depends on.
   *
   * The cache answers only rejections and the service's failures. An error of your own evicts the key instead, unless it
   * has a failure's `status` or such a `cause`, follows a failure that a nested guard has seen, or is a failure by
   * `classify` or the policy's `exceptions`. Each member of an `AggregateError` must qualify.
   *
   * A result is not cached if its key is not a string, or if the result contains a `Response` or a stream. Plain
   * objects, arrays, maps, sets, dates and buffers are copied, and instances of other classes are shared. Strings, keys
   * and buffers count towards `max_bytes` with their size in bytes, and any other value counts as 8 bytes.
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
    const recovering: RunOptions<T | F> = {
      ...others,
      [ON_ERROR]: (error, outcome, classified) => {
        const policy = this.agent.usePolicy(this.name, fallback);
        const isAttributed =
          (options.signal?.aborted && error === options.signal.reason) ||
          (classified && isMark(classified)
            ? classified.result !== "success" && !isNegative(classified)
            : (attributionOf(error, policy.listed) ?? inner.outage !== undefined));
        if (!isAttributed || inner.hasNegativeAnswer || (isNegative(outcome) && !inner.hasFailed))
          policy.invalidate(key);
      },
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
    else if (
      inner.hasNegativeAnswer ||
      isNegative(outcome) ||
      (inner.hasFailed && !inner.outage && !isFailure(outcome))
    )
      policy.invalidate(key);
    if (isFailure(outcome) || inner.hasFailed) {
      const error = Object.assign(new Error(`${this.name} returned a failed response`), { response: value });
      answer = await this.answer<T | F>(key, error, fallback);
      // A fallback function has received the response, and may still use it.
      if (answer && answer.source !== "fallback") discardBody(value);
    }
    return answer ?? { source: "fresh", value };
  }

  /**
   * Returns a predicate for p-retry's option `shouldRetry`, for calls to this service. The predicate allows the retry
   * of a failure if the breaker and the retry budget permit it, and first waits for any `Retry-After`. p-retry then
   * adds its own backoff. To retry a failed `fetch` response, throw an error that has the response in its property
   * `response`.
   *
   * Retry only calls that may be repeated: reads, or writes with an idempotency key.
   *
   * While retries of quick failures succeed, each successful call earns another retry. To track the outcomes of
   * retries, this method marks the current async context, so call it anew for each `pRetry`. A predicate that is shared
   * between several `pRetry` calls earns retries only if each attempt calls the guard before its first `await`.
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
    const classified = classify && !isRejection ? this.classified(error, classify) : undefined;
    const outcome = classified ?? byDefault;
    const deadline = outcome === ABORTED && !signal?.aborted ? permit.missedDeadline() : undefined;
    permit.report(deadline ?? outcome);
    options[ON_ERROR]?.(error, signal?.aborted ? CANCELLED : outcome, classified);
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

/** Whether `classify` has decided, and has not only passed on what `outcomeOfError` makes of an unknown error. */
function isMark(classified: Outcome): boolean {
  return !isFailure(classified) || isOutage(classified);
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
