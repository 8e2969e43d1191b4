// Classifies results and errors, as agent/docs/outcomes.md specifies.

import { RejectedError } from "./rejected";

/** The report of a call. */
export interface Outcome {
  /** `cancelled` is a call that was not made. `abandoned` is one whose caller stopped waiting. */
  readonly result: (typeof SEVERITY)[number];
  /** Names a failure, such as `connect` or `http_503`. */
  readonly kind?: string;
  /** Marks a failure of this host, such as a missing route. Other hosts do not count it against the service. */
  readonly ownFault?: boolean;
  /** The wait that the service asked for. */
  readonly retryAfterMs?: number | undefined;
  /** The class names that a policy's `exceptions` and `ignore` lists may match. */
  readonly classes?: readonly string[];
}

const SEVERITY = ["cancelled", "success", "ignored", "abandoned", "throttled", "timeout", "failure"] as const;
const OWN_FAULTS =
  /\b(ENOTFOUND|EAI_AGAIN|EMFILE|ENFILE|EADDRNOTAVAIL|ENETDOWN|ENETUNREACH|EHOSTUNREACH|ENOBUFS|Name resolution)\b/;
const NETWORK_ERRORS = /^(ECONNREFUSED|ECONNRESET|EPIPE|EHOSTDOWN|UND_ERR_SOCKET)$/;
const TIMEOUTS = /TIMEOUT$|^(ETIMEDOUT|ESOCKETTIMEDOUT|ECONNABORTED)$/;
const STREAMS = /^\s*(text\/event-stream|application\/x-ndjson|multipart\/x-mixed-replace)\s*(;|$)/i;
const CAUSES_MAX = 10;

export const SUCCESS: Outcome = { result: "success" };
export const CANCELLED: Outcome = { result: "cancelled" };
export const ABANDONED: Outcome = { result: "abandoned" };
const TIMEOUT: Outcome = { result: "timeout" };

/** Whether an outcome counts against the service. */
export function isFailure({ result }: Outcome): boolean {
  return result === "failure" || result === "timeout" || result === "throttled";
}

/** Classifies an HTTP status. `headers` is a `Headers` or a plain object with lower-case keys. */
export function outcomeOfStatus(status: number, headers?: unknown): Outcome {
  if (status < 500 && status !== 429) return status < 400 ? SUCCESS : { result: "ignored" };
  const retryAfterMs = status === 429 || status === 503 ? retryAfter(headers) : undefined;
  return { result: status === 429 ? "throttled" : "failure", kind: `http_${status}`, retryAfterMs };
}

/** Classifies a result by its HTTP status, if it is a response. Anything else is a success. */
export function outcomeOfValue(value: unknown): Outcome {
  if (typeof value !== "object" || value === null || !("headers" in value)) return SUCCESS;
  return outcomeOfStatus(statusOf(value) ?? 200, value.headers);
}

/** Classifies an error by the innermost of its causes that has a meaning. */
export function outcomeOfError(error: unknown, depth = 0): Outcome {
  const classes = new Set<string>();
  let outcome: Outcome = { result: "failure", kind: text(error, "name") };
  for (let cause = error; isObject(cause) && depth < CAUSES_MAX; cause = property(cause, "cause"), depth++) {
    if (cause instanceof RejectedError) return CANCELLED;
    classes.add(text(cause, "name")).add(text(cause, "code"));
    for (let type: unknown = Object.getPrototypeOf(cause); isObject(type); type = Object.getPrototypeOf(type)) {
      classes.add((type.constructor as { name: string } | undefined)?.name ?? "");
    }
    const found = outcomeOfCause(cause, depth);
    // Libraries implement their timeouts by aborting the request.
    if (found && !(outcome === TIMEOUT && found.result !== "timeout")) outcome = found;
  }
  return isFailure(outcome)
    ? { ...outcome, classes: [...classes].filter((name) => name && name !== "Object") }
    : outcome;
}

function outcomeOfCause(cause: object, depth: number): Outcome | undefined {
  const [name, code, members] = [text(cause, "name"), text(cause, "code"), property(cause, "errors")];
  if (name === "AggregateError" && Array.isArray(members) && members.length > 0) {
    const rank = (of: Outcome): number => SEVERITY.indexOf(of.result) - (of.ownFault ? 0.5 : 0);
    const outcomes = members.map((member) => outcomeOfError(member, depth + 1));
    const worst = outcomes.reduce((a, b) => (rank(b) > rank(a) ? b : a));
    // A rejection has aborted the other calls.
    return worst === ABANDONED && outcomes.includes(CANCELLED) ? CANCELLED : worst;
  }
  const number = property(cause, "code");
  if (typeof number === "number" && "metadata" in cause) return outcomeOfGrpc(number, text(cause, "details"));
  const response = property(cause, "response") ?? cause;
  const status = statusOf(response) ?? statusOf(cause) ?? property(property(cause, "$metadata"), "httpStatusCode");
  if (typeof status === "number" && status >= 300) return outcomeOfStatus(status, property(response, "headers"));
  if (OWN_FAULTS.test(code)) return { result: "failure", kind: "connect", ownFault: true };
  if (NETWORK_ERRORS.test(code)) return { result: "failure", kind: "connect" };
  if (name.includes("Timeout") || TIMEOUTS.test(code)) return TIMEOUT;
  return name === "AbortError" || code === "ERR_CANCELED" ? ABANDONED : undefined;
}

function outcomeOfGrpc(code: number, details: string): Outcome {
  const kind = `grpc_${code}`;
  if ([2, 13, 14, 15].includes(code))
    return { result: "failure", kind, ownFault: code === 14 && OWN_FAULTS.test(details) };
  return (
    { 0: SUCCESS, 1: ABANDONED, 4: TIMEOUT }[code] ??
    (code === 8 ? { result: "throttled", kind } : { result: "ignored" })
  );
}

/** Whether a response may never end, so that it is a success once it is established. */
export function isStream(status: number, contentType: string): boolean {
  return status === 101 || STREAMS.test(contentType);
}

/** Whether the `Accept` header of a request asks for a stream. */
export function acceptsStream(accept: string | null | undefined): boolean {
  return STREAMS.test(accept ?? "");
}

/** Reads `Retry-After` as seconds or as a date. A date counts from the response's own, because clocks differ. */
function retryAfter(headers: unknown): number | undefined {
  const get = property(headers, "get");
  const header = (name: string): string => {
    const value: unknown = typeof get === "function" ? get.call(headers, name) : property(headers, name);
    return typeof value === "string" || typeof value === "number" ? String(value).trim() : "";
  };
  const value = header("retry-after");
  const wait = /^[-\d.]+$/.test(value)
    ? Number(value) * 1000
    : Date.parse(value) - (Date.parse(header("date")) || Date.now());
  return wait > 0 ? wait : undefined;
}

function statusOf(thing: unknown): number | undefined {
  const status = [property(thing, "status"), property(thing, "statusCode")].find(Number.isInteger);
  return typeof status === "number" && status >= 100 && status < 600 ? status : undefined;
}

function isObject(thing: unknown): thing is object {
  return typeof thing === "object" && thing !== null;
}

function property(thing: unknown, name: string): unknown {
  return isObject(thing) ? (thing as Record<string, unknown>)[name] : undefined;
}

function text(thing: unknown, name: string): string {
  const value = property(thing, name);
  return typeof value === "string" ? value : "";
}
