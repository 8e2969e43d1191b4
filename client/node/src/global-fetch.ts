// Chooses the `fetch` behind a guarded one when the application replaces the global function.

import { AsyncLocalStorage } from "node:async_hooks";

import type { Log } from "./log";

const NO_PARAMETERS = /^[\w$\s]*\(\s*\)/;
/** Source that does not show what happens to the arguments. A bound function or a proxy is native code. */
const OPAQUE = /\barguments\b|\[native code\]/;
const WAITS = /\b(await|yield)\b|\.then\b|\bPromise\s*\(/;
/** What precedes a result: `return`, or the head of an arrow function whose body is an expression. */
const BEFORE_RESULT = /\breturn\b|^[\w$\s]*(?:\([^)]*\))?\s*=>(?!\s*\{)/;
/** An expression that creates a response, a stand-in for one, or a rejection. */
const RESPONSE = /^[\s(]*(Promise\.resolve\(\s*)?(new Response\b|Response\.|Promise\.reject\b|\{)/;

const NOT_FOLLOWED =
  "breakerd: the global `fetch` was replaced after `guardFetch`, which still sends with the earlier one. " +
  "To choose the function and remove this warning, pass the option `fetch`";

/** The guarded functions that have called a mock of the global `fetch`, further up the current call. */
const delegating = new AsyncLocalStorage<readonly (typeof fetch)[]>();

/**
 * Sends with the current global `fetch`, or with a later mock unless that leads back to the guarded function. Any other
 * replacement may be a wrapper around the guarded function, which must not run twice: it would sign a request again, or
 * wait for its own lock.
 */
export function globalFetchFor(guarded: typeof fetch, log: Log): typeof fetch {
  const original = fetch;
  let isInstalled = false;
  let hasWarned = false;
  // This notices that the guarded function or its wrapper was installed, before a mock wraps that.
  queueMicrotask(() => (isInstalled ||= fetch === guarded || (fetch !== original && !isMock(fetch))));
  return (input, init) => {
    const callers = delegating.getStore() ?? [];
    isInstalled ||= fetch === guarded || callers.includes(guarded);
    if (fetch === original || fetch === guarded || callers.includes(guarded)) return original(input, init);
    if (!isInstalled && isMock(fetch)) return delegating.run([...callers, guarded], fetch, input, init);
    if (!hasWarned) log.warn(() => NOT_FOLLOWED);
    hasWarned = true;
    return original(input, init);
  };
}

/** Recognizes the marks that mocking libraries put on their functions. */
function isMock(send: unknown): boolean {
  if (typeof send !== "function") return false;
  if (isInterceptor(send)) return true;
  if (["mock", "isSinonProxy"].some((mark) => Reflect.get(send, mark))) return true;
  return answersItself(Function.prototype.toString.call(send));
}

/** Whether this is the `fetch` of nock or MSW, which earlier versions mark with a symbol. */
function isInterceptor(send: object): boolean {
  if (Object.getOwnPropertySymbols(send).some(({ description }) => description === "isPatchedModule")) return true;
  return Symbol.for("fetch-interceptor") in globalThis && Reflect.get(send, "name") === "fetchProxy";
}

/**
 * Whether a function's source rules out that it forwards a request. To do so, it would have to take the request, and
 * either return or wait for another function's response.
 */
function answersItself(source: string): boolean {
  if (OPAQUE.test(source)) return false;
  if (NO_PARAMETERS.test(source)) return true;
  const [, ...results] = source.split(BEFORE_RESULT);
  if (results.length === 0) return /\bthrow\b/.test(source);
  return !WAITS.test(source) && results.every((result) => RESPONSE.test(result));
}
