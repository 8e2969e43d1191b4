// Classifies errors, as agent/docs/libraries.md specifies.

import { isObject, namesOf, property, text } from "../base/shape";
import { outcomeOfClientError } from "./client-errors";
import { outcomeOfCode, outcomeOfType } from "./codes";
import { outcomeOfDatabaseError } from "./database";
import { guessOutcome } from "./deprecated";
import {
  ABANDONED,
  ABORTED,
  CALLERS_ACT,
  CANCELLED,
  GOAWAY,
  header,
  ignoredStatus,
  isFailure,
  type Outcome,
  outcomeOfStatus,
  OWN_FAULT,
  SEVERITY,
  statusOf,
  SUCCESS,
  TIMEOUT,
} from "./outcome";
import { RejectedError } from "./rejected";

const OWN_FAULTS =
  /\b(ENOTFOUND|EAI_AGAIN|EMFILE|ENFILE|EADDRNOTAVAIL|ENETDOWN|ENETUNREACH|EHOSTUNREACH|ENOBUFS|Name resolution)\b/;
/** The messages of undici and of `node:http2` for a graceful `GOAWAY`. */
const GOAWAYS =
  /^(HTTP\/2: "GOAWAY" frame received with code 0|New streams cannot be created after receiving a GOAWAY)$/;
const TIMEOUT_WORDS = /\b(timeout|timed out|deadline)\b/i;
/** Where errors keep their cause: the standard, Sequelize, TypeORM, Objection and node-redis. */
const CAUSE_KEYS = ["cause", "original", "driverError", "nativeError", "originalError"];
export const CAUSES_MAX = 10;
const SEARCHED_MAX = 100;

const callersErrors = new WeakSet<object>();

/** Marks an error as the caller's own, so that the guards further out do not count it either. */
export function attributeToCaller(error: unknown): void {
  if (isObject(error)) callersErrors.add(error);
}

/** Whether `attributeToCaller` has marked it. */
export function isCallers(error: object): boolean {
  return callersErrors.has(error);
}

/**
 * Finds the rejection behind an error. That is the error itself, or a `RejectedError` that it holds as its cause, in
 * any other property, or in a list of errors. Returns `undefined` if there is none. That includes errors that keep only
 * the rejection's message, as Elasticsearch's do.
 */
export function rejectionOf(error: unknown): RejectedError | undefined {
  const errors = new Set(isObject(error) ? [error] : []);
  for (const each of errors) {
    if (each instanceof RejectedError) return each.cause instanceof RejectedError ? each.cause : each;
    for (const inner of errorsIn(each)) if (errors.size < SEARCHED_MAX) errors.add(inner);
  }
  return undefined;
}

/** Other objects are left out, because a request or an agent can lead to the errors of other calls. */
function errorsIn(error: object): object[] {
  try {
    const own = Object.values(Object.getOwnPropertyDescriptors(error)).flatMap(({ value }): unknown => value);
    return [causeOf(error), ...own.filter((value) => value instanceof Error || Error.isError(value))].filter(isObject);
  } catch {
    // A proxy can refuse inspection.
    return [];
  }
}

/** Whether a response has `Retry-After` with any value, or an error has such a response among its causes. */
export function asksForPause(answer: unknown): boolean {
  for (let cause = answer, depth = 0; isObject(cause) && depth < CAUSES_MAX; cause = causeOf(cause), depth++)
    if (header(property(property(cause, "response") ?? cause, "headers"), "retry-after")) return true;
  return false;
}

/**
 * Classifies an error by the innermost of its causes that one of these rules recognizes.
 *
 * - Another guard's `RejectedError` is not counted. Neither is an error that a framework uses for control flow, such as
 *   Next.js's `redirect` and `notFound` or BullMQ's `DelayedError`. No fallback runs for the latter kind.
 * - A `TimeoutError`, a code such as `ETIMEDOUT`, and a plain `Error` that says "timeout", "timed out" or "deadline"
 *   are timeouts. An `AbortError` counts as abandoned.
 * - An HTTP or gRPC status, as in the errors of axios, got and grpc-js, counts as that status.
 * - Throttling errors of the AWS SDK are classified by their codes. So are the errors of pg, Postgres.js, mysql2,
 *   ioredis and node-redis, even if Prisma, Sequelize, Knex or Drizzle has wrapped them. A driver's error without a
 *   `name` or a code is recognized by its class, message or stack. That heuristic is deprecated, so use the option
 *   `classify` for such errors.
 * - MongoDB's errors are classified by the server's code. Mongoose's validation errors and missing cloud credentials
 *   are ignored.
 * - A full connection pool is a timeout of the kind `pool_timeout`, which does not count against the service while the
 *   service answers other calls.
 * - A failed name lookup, a missing route and a lack of sockets are failures on this host only.
 * - Anything else is a failure. A policy's `ignore` list can match the error's class, `name` and `code`.
 */
export function outcomeOfError(error: unknown, depth = 0): Outcome {
  try {
    return outcomeOfCauses(error, depth);
  } catch {
    // A proxy can refuse inspection, and its call must still end.
    return { result: "failure", kind: text(error, "name") };
  }
}

function outcomeOfCauses(error: unknown, depth: number): Outcome {
  const classes: string[] = [];
  let outcome: Outcome | undefined;
  let innermost = error;
  for (let cause = error; isObject(cause) && depth < CAUSES_MAX; cause = causeOf(cause), depth++) {
    if (cause instanceof RejectedError) return CANCELLED;
    if (callersErrors.has(cause)) return CALLERS_ACT;
    classes.push(...namesOf(cause));
    const found = outcomeOfCause(cause, depth);
    if (found === CALLERS_ACT) return found;
    if (found && yieldsTo(outcome, found)) {
      if (outcome?.kind && isFailure(outcome) && isFailure(found)) classes.push(outcome.kind);
      outcome = found;
    }
    innermost = cause;
  }
  if ((!outcome || outcome === ABORTED) && describesTimeout(innermost)) outcome = TIMEOUT;
  outcome ??= { result: "failure", kind: text(error, "name") };
  if (!isFailure(outcome) && !outcome.kind) return outcome;
  return { ...outcome, classes: [...new Set([...(outcome.classes ?? []), ...classes])] };
}

/** Whether the outcome of a cause replaces that of the error around it. */
function yieldsTo(outer: Outcome | undefined, cause: Outcome): boolean {
  if (outer?.kind === "pool_timeout") return cause.result === "failure";
  // Libraries implement their timeouts by aborting the request, and look for credentials on the network.
  return outer?.result !== "timeout" && outer?.kind !== "no_credentials";
}

/** Classifies the reason of an aborted signal. It may be the rejection of a concurrent call. */
export function outcomeOfAbort(reason: unknown): Outcome {
  const outcome = outcomeOfError(reason);
  if (outcome.result === "timeout") return TIMEOUT;
  return outcome === CANCELLED ? CANCELLED : ABANDONED;
}

/** Classifies an error of fetch, and gives a failure this kind. */
export function outcomeOfTransfer(error: unknown, kind: string): Outcome {
  const outcome = outcomeOfError(error);
  return outcome.result === "failure" ? { ...outcome, kind } : outcome;
}

export function causeOf(error: object): unknown {
  // axios leaves the reason in the request's signal.
  if (text(error, "code") === "ERR_CANCELED") return ["config", "signal", "reason"].reduce<unknown>(property, error);
  return CAUSE_KEYS.map((key) => property(error, key)).find(isObject);
}

/** Recognizes what an application's own timer throws, such as `new Error("timed out")`. */
export function describesTimeout(error: unknown): boolean {
  if (typeof error === "string") return TIMEOUT_WORDS.test(error);
  return text(error, "name") === "Error" && TIMEOUT_WORDS.test(text(error, "message"));
}

export function outcomeOfCause(cause: object, depth: number): Outcome | undefined {
  const [name, code, members] = [text(cause, "name"), text(cause, "code"), property(cause, "errors")];
  if (name === "AggregateError" && Array.isArray(members) && members.length > 0) {
    const rank = (of: Outcome): number => SEVERITY.indexOf(of.result) - (of.ownFault ? 0.5 : 0);
    const outcomes = members.map((member) => outcomeOfError(member, depth + 1));
    const worst = outcomes.reduce((a, b) => (rank(b) > rank(a) ? b : a));
    // A rejection has aborted the other calls.
    return worst.result === "abandoned" && outcomes.includes(CANCELLED) ? CANCELLED : worst;
  }
  const number = property(cause, "code");
  if (typeof number === "number" && "metadata" in cause) {
    // An interceptor never sees the error, so it marks the metadata.
    return isObject(cause.metadata) && isCallers(cause.metadata)
      ? CALLERS_ACT
      : outcomeOfGrpc(number, text(cause, "details"));
  }
  const response = property(cause, "response") ?? cause;
  const status = statusOf(response) ?? statusOf(cause) ?? property(property(cause, "$metadata"), "httpStatusCode");
  const isAws = "$metadata" in cause || "retryable" in cause;
  const throttled = isAws && (outcomeOfCode(`aws_${name}`) ?? outcomeOfCode(`aws_${code}`));
  if (throttled) return { ...throttled, classes: status === 503 ? ["http_503"] : [] };
  if (typeof status === "number" && status >= 300) return outcomeOfStatus(status, property(response, "headers"));
  if (OWN_FAULTS.test(code)) return OWN_FAULT;
  if (GOAWAYS.test(text(cause, "message"))) return GOAWAY;
  const known =
    outcomeOfClientError(cause) ?? outcomeOfDatabaseError(cause) ?? outcomeOfType(cause) ?? guessOutcome(cause);
  if (known) return known;
  if (name.includes("Timeout") || code.endsWith("TIMEOUT")) return TIMEOUT;
  return name === "AbortError" || code === "ERR_CANCELED" ? ABORTED : undefined;
}

export function outcomeOfGrpc(code: number, details: string): Outcome {
  const kind = `grpc_${code}`;
  if ([2, 13, 14, 15].includes(code))
    return { result: "failure", kind, ownFault: code === 14 && OWN_FAULTS.test(details) };
  return (
    { 0: SUCCESS, 1: ABANDONED, 4: TIMEOUT }[code] ?? (code === 8 ? { result: "throttled", kind } : ignoredStatus(kind))
  );
}
