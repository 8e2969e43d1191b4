// The line protocol, as agent/docs/internals/lines.md specifies it.

import { performance } from "node:perf_hooks";

import type { Rule } from "../cache/fallback";
import type { State } from "../events";
import type { Outcome } from "../outcome/outcome";
import type { Rejection } from "../outcome/rejected";

export const HELLO = Buffer.from("BRKD\x02\x80\x02\x80", "latin1");
/** Shares are in parts per million. */
export const ALL_CALLS = 1_000_000;
/** Services about which a client remembers anything. */
export const SERVICES_MAX = 16_384;

/** How a call is made and reported. The terms come from a decision or from a permit. */
export interface Terms {
  readonly ticket: string;
  readonly share: number;
  /** Zero if the policy has none. */
  readonly timeoutMs: number;
  readonly mayRetry: boolean;
  readonly isPermit: boolean;
  /** Whether only an outer permit allows the call. */
  readonly isHonoured?: boolean;
}

/** The copy of the agent's decision for one service. */
export interface Decision {
  readonly terms: Terms;
  /** `none`, `tracking` or `required`. */
  readonly permits: string;
  readonly timesAll: boolean;
  readonly state: State;
  /** Whether it allows all calls without a permit. */
  readonly allowsAll: boolean;
  /** Whether it also has no timeout. */
  readonly isPlain: boolean;
  rejection(): Rejection;
  /** Whether this is the first call after the retry time. The next decision arrives slightly later. */
  claimRetry(): boolean;
}

/** The values of a line from the agent. */
export type Fields = readonly string[];

export function unguardedTerms(timeoutMs: number): Terms {
  return { ticket: "", share: 0, timeoutMs, mayRetry: true, isPermit: false };
}

export function honouredTerms(timeoutMs: number): Terms {
  return { ...unguardedTerms(timeoutMs), mayRetry: false, isHonoured: true };
}

export function parseMs(field: string | undefined): number {
  return Number(field ?? 0) / 1000;
}

/** Reads the fields that `decision` and `granted` share. */
export function parseTerms([verb, , ticket = "", share, timeout, retry]: Fields): Terms {
  return {
    ticket,
    share: Number(share),
    timeoutMs: parseMs(timeout),
    mayRetry: retry === "1",
    isPermit: verb === "granted",
  };
}

export function parseRejection(
  [service = "", state = "", code = "", evidence = "", wait, reason = ""]: Fields,
  ageMs = 0,
): Rejection {
  return {
    service,
    state,
    code,
    evidence,
    reason,
    retryAfterMs: wait ? Math.max(Math.ceil(parseMs(wait) - ageMs), 0) : undefined,
  };
}

export function parseDecision(fields: Fields): Decision {
  const received = performance.now();
  const rejection = (): Rejection => parseRejection(fields.slice(8), performance.now() - received);
  let retryAt = fields[12] ? received + parseMs(fields[12]) : Infinity;
  const claimRetry = (): boolean => {
    // The caller's timer can fire up to a millisecond early.
    if (performance.now() + 1 < retryAt) return false;
    retryAt = Infinity;
    return true;
  };
  const state = (fields[9] ?? "unknown") as State;
  const terms = parseTerms(fields);
  const allowsAll = terms.share === ALL_CALLS && fields[6] === "none";
  const isPlain = allowsAll && !terms.timeoutMs;
  return {
    state,
    allowsAll,
    isPlain,
    terms,
    permits: fields[6] ?? "",
    timesAll: fields[7] === "1",
    rejection,
    claimRetry,
  };
}

export function parseRule([, , strategy = "off", age, entries = "", bytes = "", json = "", names = ""]: Fields): Rule {
  return {
    strategy,
    maxAgeMs: parseMs(age),
    maxEntries: Number(entries),
    maxBytes: Number(bytes),
    json,
    listed: names.split(","),
  };
}

/** Returns why a greeting is no welcome. */
export function refusalIn(greeting: Buffer): string | undefined {
  const code = greeting.toString("latin1", 0, 4) === "BRKD" ? greeting.readUInt16LE(6) : -1;
  if (code === 1) return "the agent is too old for this library, or for namespaces; upgrade it";
  if (code === 2) return "the agent has reached its limit of connections; use one client per process";
  return code === 0 ? undefined : "the socket does not belong to a breakerd agent";
}

/** Returns why the agent rejects a namespace, if it does. An empty one is none. */
export function namespaceProblem(namespace: unknown): string | undefined {
  if (typeof namespace === "string" && /^[\w.-]{0,63}$/.test(namespace)) return undefined;
  return `invalid namespace ${JSON.stringify(namespace)}: expected 1 to 63 of A-Z a-z 0-9 . _ -`;
}

/** The first bytes of a connection. */
export function helloIn(namespace: string): Buffer {
  const preface = namespace && `BRKD\x03\x80\x03\x80${String.fromCharCode(namespace.length)}${namespace}`;
  return Buffer.concat([Buffer.from(preface, "latin1"), HELLO]);
}

export function reportLine(service: string, ticket: string, outcome: Outcome, tookMs: number): string {
  return `report\t${service}\t${ticket}\t${outcomeFields(outcome, tookMs)}\n`;
}

/** Formats the fields that `report` and `chosen` share. */
export function outcomeFields(outcome: Outcome, tookMs: number): string {
  const { result, kind, ownFault, retryAfterMs, classes } = outcome;
  const details = [
    wireText(kind ?? ""),
    ownFault ? "host" : "service",
    micros(retryAfterMs ?? 0),
    wireText(classes?.join() ?? "", 1024),
  ];
  return `${result}\t${micros(tookMs)}\t${details.join("\t")}`;
}

/** Formats a duration, which is absent if it is zero. */
export function micros(ms: number): string {
  return ms > 0 ? String(Math.min(Math.round(ms * 1000), Number.MAX_SAFE_INTEGER)) : "";
}

/** Makes a text fit into a line. A name that it changes is invalid, and stays so. */
export function wireText(text: string, lengthMax = 256): string {
  return text.slice(0, lengthMax).replace(/[\p{Cc}\p{Cs}]/gu, " ");
}
