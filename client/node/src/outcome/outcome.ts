// Defines outcomes, and classifies responses as agent/docs/libraries.md specifies.

import { hasMethod, isObject, property } from "../base/shape";

/** Describes how a call ended, as it is reported to the agent. */
export interface Outcome {
  /** How the call ended. `cancelled` means that it was not made, and `abandoned` that its caller stopped waiting. */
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

export const SEVERITY = ["cancelled", "success", "ignored", "abandoned", "throttled", "timeout", "failure"] as const;
const STREAMS = /^\s*(text\/event-stream|application\/x-ndjson|multipart\/x-mixed-replace)\s*(;|$)/i;
const RESPONSE_KEYS = new Set(["status", "statusCode", "statusText", "ok", "headers", "body", "data"]);

export const SUCCESS: Outcome = { result: "success" };
export const CANCELLED: Outcome = { result: "cancelled" };
/** The call was never allowed. Only the fallbacks around it get this outcome. */
export const REFUSED: Outcome = { result: "cancelled" };
export const ABANDONED: Outcome = { result: "abandoned" };
export const TIMEOUT: Outcome = { result: "timeout" };
export const POOL_TIMEOUT: Outcome = { result: "timeout", kind: "pool_timeout" };
export const CONNECT: Outcome = { result: "failure", kind: "connect" };
/** This host could not start the call. */
export const OWN_FAULT: Outcome = { ...CONNECT, ownFault: true };
/** An `AbortError`, which does not say whether a timer or a user has aborted the call. */
export const ABORTED: Outcome = { result: "abandoned" };
/** A healthy server has retired its HTTP/2 connection, and the client has dropped the call. */
export const GOAWAY: Outcome = { result: "abandoned" };
/** The caller has ended the call while the service kept up. It counts by its response, if any, and runs no fallback. */
export const CALLERS_ACT: Outcome = { result: "cancelled" };

/** Whether a value from the application can be reported. */
export function isOutcome(value: unknown): value is Outcome {
  const classes = property(value, "classes") ?? [];
  return (
    SEVERITY.some((result) => result === property(value, "result")) &&
    typeof (property(value, "kind") ?? "") === "string" &&
    typeof (property(value, "retryAfterMs") ?? 0) === "number" &&
    Array.isArray(classes) &&
    classes.every((name) => typeof name === "string")
  );
}

/** Whether an outcome counts against the service. */
export function isFailure({ result }: Outcome): boolean {
  return result === "failure" || result === "timeout" || result === "throttled";
}

/** Whether an outcome is an answer such as "forbidden" or "not found", which outdates a cached result. */
export function isNegative({ result, kind }: Outcome): boolean {
  return result === "ignored" && kind !== "http_408";
}

/** Whether an outcome calls for a retry or a fallback. */
export function isUnserved(outcome: Outcome): boolean {
  return isFailure(outcome) || outcome === GOAWAY;
}

const STATUS = Symbol("status");

/** A policy can count it by its kind. That is hidden, because programs compare such an outcome with one that has none. */
export function ignoredStatus(kind: string): Outcome {
  return Object.defineProperty<Outcome>({ result: "ignored" }, STATUS, { value: kind });
}

/** Reveals the kind of an ignored status. */
export function withStatusKind(outcome: Outcome & { readonly [STATUS]?: string }): Outcome {
  const kind = outcome[STATUS];
  return kind ? { result: "ignored", kind } : outcome;
}

/** Classifies an HTTP status. `headers` is a `Headers` or a plain object with lower-case keys. */
export function outcomeOfStatus(status: number, headers?: unknown): Outcome {
  if (status === 408) return { result: "ignored", kind: "http_408" };
  if (status < 500 && status !== 429) return status < 400 ? SUCCESS : ignoredStatus(`http_${status}`);
  const retryAfterMs = status === 429 || status === 503 ? retryAfter(headers) : undefined;
  return { result: status === 429 ? "throttled" : "failure", kind: `http_${status}`, retryAfterMs };
}

/** Classifies a result by its HTTP status, if it is a response. Anything else is a success. */
export function outcomeOfValue(value: unknown): Outcome {
  try {
    if (!isObject(value) || !("headers" in value) || !isResponse(value)) return SUCCESS;
  } catch {
    // A proxy can refuse inspection, and its call must still end.
    return SUCCESS;
  }
  return outcomeOfStatus(statusOf(value) ?? 200, property(value, "headers"));
}

/** Tells a response from a row with such columns: it has live parts, or nothing but the fields of a response. */
function isResponse(value: object): boolean {
  const headers = property(value, "headers");
  if (!isObject(headers)) return false;
  const parts = [value, ...["body", "request", "req"].map((name) => property(value, name))];
  return (
    (hasMethod(headers, "get") && !(headers instanceof Map)) ||
    parts.some((part) => hasMethod(part, "pipe")) ||
    Object.keys(value).every((key) => RESPONSE_KEYS.has(key))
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

/** Reads a header from a `Headers`, or from a plain object with lower-case keys. It is empty if unreadable. */
export function header(headers: unknown, name: string): string {
  try {
    const value = hasMethod(headers, "get") ? (headers as Headers).get(name) : property(headers, name);
    return typeof value === "string" || typeof value === "number" ? String(value).trim() : "";
  } catch {
    return "";
  }
}

/** Reads `Retry-After` as seconds or as a date. A date counts from the response's own, because clocks differ. */
function retryAfter(headers: unknown): number | undefined {
  const value = header(headers, "retry-after");
  const wait = /^[-\d.]+$/.test(value)
    ? Number(value) * 1000
    : Date.parse(value) - (Date.parse(header(headers, "date")) || Date.now());
  return wait > 0 ? wait : undefined;
}

export function statusOf(thing: unknown): number | undefined {
  const status = [property(thing, "status"), property(thing, "statusCode")].find(Number.isInteger);
  return typeof status === "number" && status >= 100 && status < 600 ? status : undefined;
}
