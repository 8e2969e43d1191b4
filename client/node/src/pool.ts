// Counts a client's calls in flight, and queues those that the reserve makes wait.

import { performance } from "node:perf_hooks";
import { inspect } from "node:util";

import type { Log } from "./log";
import type { Outcome } from "./outcome";
import { type Admission, Reserve, type Usage } from "./reserve";
import { clearTimeout, setTimeout } from "./timers";

const WORKERS_DEFAULT = 10_000;
const WORKERS_MAX = 1_000_000;
/** Every second heartbeat. */
const REPORT_MS = 900;
const COUNT_MAX = 2 ** 32 - 1;

/** Receives the decision on a waiting call. */
export type Waiter = (isAllowed: boolean) => void;

export class Pool {
  readonly workers: number;
  readonly source: "option" | "default";
  total = 0;
  /** An agent that cannot state a mode protects the pool by itself. */
  hasOlderAgent = false;
  /** The services with waiting calls. */
  readonly queued = new Set<PoolUse>();

  constructor(
    option: number | undefined,
    private readonly hasLocalBreaker: boolean,
    log: Log,
  ) {
    const stated = statedSize(option, log);
    this.workers = stated ?? WORKERS_DEFAULT;
    this.source = stated ? "option" : "default";
  }

  /** For a service without limits from the agent. */
  get defaultMode(): string {
    return !this.hasOlderAgent && (this.source === "option" || this.hasLocalBreaker) ? "enforce" : "off";
  }

  /** Decides the waiting calls again. */
  wake(): void {
    if (this.queued.size > 0) for (const use of this.queued) use.serve();
  }
}

/** One service's part of a pool. */
export class PoolUse {
  readonly reserve = new Reserve();
  /** In the order of their arrival. */
  readonly waiters = new Set<Waiter>();
  held = 0;
  /** The held workers whose calls wait for the breaker's decision. */
  undecided = 0;
  mode: string | undefined;
  maxConcurrent = 0;
  rejected = 0;
  reportedAt = -Infinity;
  private wouldReject = 0;
  private reportsOwed = 0;
  private timer: NodeJS.Timeout | undefined;

  constructor(readonly pool: Pool) {}

  /** Whether another call needs neither the rule nor a duration. */
  get isAmple(): boolean {
    return 2 * (this.pool.total + 1) < this.pool.workers && !this.reserve.shortage;
  }

  private get usage(): Usage {
    return { workers: this.pool.workers, total: this.pool.total, own: this.held };
  }

  /** Applies the rule in the service's mode. */
  admit(): Admission {
    const mode = this.mode ?? this.pool.defaultMode;
    if (this.isAmple || (mode !== "enforce" && mode !== "shadow")) return "allow";
    const admission = this.reserve.admit(performance.now(), this.usage);
    if (mode === "enforce") return admission;
    if (admission === "reject") this.wouldReject++;
    return "allow";
  }

  /** Decides the waiting calls in order. */
  serve(allowsAll = false): void {
    clearTimeout(this.timer);
    for (const waiter of this.waiters) {
      const admission = allowsAll ? "allow" : this.admit();
      if (typeof admission === "number") {
        // This timer keeps the process alive, because a call is waiting.
        this.timer = setTimeout(this.pool.wake.bind(this.pool), Math.max(Math.ceil(admission - performance.now()), 1));
        this.pool.queued.add(this);
        return;
      }
      this.waiters.delete(waiter);
      waiter(admission === "allow");
    }
    this.pool.queued.delete(this);
  }

  recordEnd({ result }: Outcome, tookMs: number): void {
    const isAnswer = result === "success" || result === "ignored";
    if (!this.reserve.recordEnd(performance.now(), this.usage, isAnswer, tookMs) || this.waiters.size === 0) return;
    const demand = [...this.pool.queued].reduce((calls, { waiters }) => calls + waiters.size, this.pool.total);
    if (demand >= this.pool.workers) this.serve(true);
  }

  /** Calls need a report, and one more after it. */
  noteCalls(): void {
    this.reportsOwed = 2;
  }

  /** Returns the `pool` line if it is due, and otherwise an empty text. */
  takeReport(service: string): string {
    const [now, counts] = [performance.now(), [this.rejected, this.wouldReject]];
    const hasRejected = this.rejected + this.wouldReject > 0;
    if (hasRejected || this.held > 0) this.noteCalls();
    if (!hasRejected && (this.reportsOwed === 0 || now - this.reportedAt < REPORT_MS)) return "";
    [this.reportedAt, this.rejected, this.wouldReject] = [now, 0, 0];
    this.reportsOwed--;
    const rejections = counts.map((count) => Math.min(count, COUNT_MAX)).join("\t");
    return `pool\t${service}\t${this.pool.workers}\t${this.pool.source}\t0\t0\t${this.held}\t${rejections}\n`;
  }
}

function statedSize(option: number | undefined, log: Log): number | undefined {
  const text = process.env.BREAKERD_WORKERS?.trim() ?? "";
  const size = option ?? (/^\d+$/.test(text) ? Number(text) : 0);
  if (Number.isInteger(size) && size >= 1 && size <= WORKERS_MAX) return size;
  const expected = `an integer from 1 to ${WORKERS_MAX}`;
  if (option !== undefined) throw new RangeError(`workers must be ${expected}, not ${inspect(option)}`);
  if (text) log.warn(() => `breakerd ignores BREAKERD_WORKERS=${JSON.stringify(text)}: expected ${expected}`);
  return undefined;
}
