// What a client knows about the connections to one origin: which are bad, and how many may be retired.
// tests/data/retirement.json has the cases of this rule.

import type { Agent } from "../call/permit";
import { isFailure, type Outcome } from "../outcome/outcome";

/** Enough to leave a sick instance at once with a typical pool, and few more handshakes for a service that is down. */
const TOKENS_MAX = 10;
const TOKEN_MS = 1000 / 3;
/** So many new connections in a row may fail before the fault counts as that of all instances. */
const SPARES_MAX = 5;
/** A run of bad calls that is less likely than this is no accident. */
const CHANCE_MAX = 0.001;
/** The share of bad calls covers about a hundred calls. */
const SHARE_WEIGHT = 0.01;
/** A slow success is forgotten after some dozens of quick ones. */
const DECAY = 0.9;
/** A busy event loop explains a shorter wait. */
const HANG_MIN_MS = 50;
const HANG_WITHOUT_BASELINE_MS = 250;
/** An origin that is in use gets a new connection sooner. */
const IDLE_MS = 120_000;
const UPSTREAMS_MAX = 1024;
/** Before a test of an address that is not out. A rare caller must not lose most of its calls to tests. */
const CALLS_BETWEEN_TESTS = 10;

/** An attempt that another one has beaten. */
export const OVERTAKEN: Outcome = { result: "cancelled", kind: "overtaken" };

export interface History {
  /** A connection's bad calls in a row. Undefined before its first good or bad call. */
  badRun?: number;
}

export class Upstream {
  /** How long the latest connection took to open, or zero. */
  connectMs = 0;
  openedAt = 0;
  /** Whether the latest connection that offered HTTP/2 got it. */
  hasHttp2: boolean | undefined;
  /** When the token bucket is full again. */
  private fullAt = 0;
  private spares = 0;
  /** Of the recent successes. */
  private slowestMs = 0;
  /** Of the calls that follow a success on their connection. */
  private badShare = 0;
  private callsSinceTest = 0;

  /** Notes the end of a call on a connection that is in use, and returns whether that must be retired. */
  judge(history: History, outcome: Outcome, tookMs: number, now: number): boolean {
    const isBad = this.isBad(outcome, tookMs);
    if (outcome.result === "success") this.slowestMs = Math.max(tookMs, this.slowestMs * DECAY);
    else if (!isBad) return false;
    if (history.badRun === 0) this.badShare += (Number(isBad) - this.badShare) * SHARE_WEIGHT;
    else if (history.badRun === undefined && !isBad) this.spares = SPARES_MAX;
    history.badRun = isBad ? (history.badRun ?? 0) + 1 : 0;
    return isBad && (this.takeToken(now) || this.takeSpare(history.badRun));
  }

  takeToken(now: number): boolean {
    if (this.fullAt - now > (TOKENS_MAX - 1) * TOKEN_MS + 1e-6) return false;
    this.fullAt = Math.max(this.fullAt, now) + TOKEN_MS;
    return true;
  }

  countCall(): void {
    this.callsSinceTest++;
  }

  countTest(): void {
    this.callsSinceTest = 0;
  }

  /** Whether an address that is not out may be tested. */
  get mayTestSuspects(): boolean {
    return this.callsSinceTest > CALLS_BETWEEN_TESTS;
  }

  /** Without a token, a connection goes only if a new one would probably do better. */
  private takeSpare(badRun: number): boolean {
    if (this.spares === 0 || this.badShare ** badRun >= CHANCE_MAX) return false;
    this.spares--;
    return true;
  }

  private isBad(outcome: Outcome, tookMs: number): boolean {
    if (outcome.result === "abandoned")
      return tookMs >= (this.slowestMs ? Math.max(2 * this.slowestMs, HANG_MIN_MS) : HANG_WITHOUT_BASELINE_MS);
    return isFailure(outcome) ? outcome.kind !== "pool_timeout" : outcome.kind === OVERTAKEN.kind;
  }
}

/** In the order of their latest connections. */
const upstreams = new WeakMap<Agent, Map<string, Upstream>>();

/** Returns the upstream of a new connection, and forgets idle ones. */
export function upstreamOf(agent: Agent, origin: string, now: number): Upstream {
  const known = upstreams.getOrInsertComputed(agent, () => new Map());
  const upstream = known.get(origin) ?? new Upstream();
  known.delete(origin);
  for (const [name, { openedAt }] of known) {
    if (known.size < UPSTREAMS_MAX && now - openedAt <= IDLE_MS) break;
    known.delete(name);
  }
  known.set(origin, upstream);
  upstream.openedAt = now;
  return upstream;
}
