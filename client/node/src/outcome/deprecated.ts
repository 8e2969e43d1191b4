// Deprecated guesses, for documented behaviour that no type or code can give. Do not extend them.
// The options `classify` and `fetch` replace them.

import { AsyncLocalStorage } from "node:async_hooks";

import type { Log } from "../base/log";
import { namesOf, text } from "../base/shape";
import { outcomeOfCode } from "./codes";
import { outcomeOfRedis } from "./database";
import { ABANDONED, type Outcome } from "./outcome";

/** The classes of node-redis and Kysely, which set no `name`, and the codes that they stand for. */
const CLASSES = { WatchError: "conflict", NoResultError: "no_rows", TimeoutError: "timeout" };
const CLOSED_BY_CALLER =
  /^(Connection terminated$|Disconnects client$|The command was aborted|Command aborted while waiting)/;
const MISUSES = [
  /^(Client was (closed and|passed a null)|Client has already been connected|Cannot use a pool after)/,
  /^(A query must have either|Query values must be|Prepared statements must be|Release called on client)/,
  /^(Bind parameters must|Pool is closed\.|Connection in subscriber mode|"arguments\[\d+\]" must be of type)/,
  /^(Undefined binding\(s\) detected|WHERE parameter "[^"]*" has invalid|Socket already opened$)/,
  /^(Do not know how to serialize a BigInt|Converting circular structure|circular reference detected)/,
];
/** A stack whose first frame with a file is where node-redis or ioredis encodes the arguments of a command. */
const COMMAND_BUILDERS = /^[^/]*(\/\S*)?\/(@redis\/client\/dist\/lib\/commands\/|ioredis\/built\/Command\.js)/;

/** Classifies the errors of drivers that have neither a `name` nor a code of their own. */
export function guessOutcome(error: object): Outcome | undefined {
  const [names, message] = [namesOf(error), text(error, "message")];
  if (names.includes("ErrorReply")) return outcomeOfRedis(error);
  if (names.includes("TransactionRollbackError")) return { result: "ignored", kind: "rollback" };
  const code = Object.entries(CLASSES).find(([name]) => names.includes(name))?.[1];
  if (code) return outcomeOfCode(code);
  if (CLOSED_BY_CALLER.test(message)) return ABANDONED;
  const isMisuse = MISUSES.some((pattern) => pattern.test(message)) || isRefusedArgument(error);
  return isMisuse ? outcomeOfCode("misuse") : undefined;
}

/** Whether a driver has failed to encode an argument. Postgres.js replaces the stack, and attaches the query. */
function isRefusedArgument(error: object): boolean {
  if (!["TypeError", "RangeError"].includes(text(error, "name"))) return false;
  return ("query" in error && "args" in error) || COMMAND_BUILDERS.test(text(error, "stack"));
}

/** The causes without a code with which fetch refuses its arguments. The one for a redirected stream has no message. */
const FETCH_MISTAKES = ["bad port", "unknown scheme", "unexpected redirect", "integrity mismatch", ""];

/** Whether a `TypeError` of fetch without a code is due to its arguments. */
export function guessMistake({ cause, message }: TypeError): boolean {
  if (cause) return text(cause, "name") === "Error" && FETCH_MISTAKES.includes(text(cause, "message"));
  // Mocks imitate a network error without its cause.
  return !/^(fetch failed|Failed to fetch)$/.test(message);
}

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
