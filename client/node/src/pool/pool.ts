// Counts a client's calls in flight, and queues those that the reserve makes wait.

import { performance } from "node:perf_hooks";
import { inspect } from "node:util";

import type { Log } from "../base/log";
import { SERVICES_MAX } from "../base/protocol";
import { clearTimeout, setTimeout } from "../base/timers";
import type { Outcome } from "../outcome/outcome";
import { type Admission, Endpoint, Reserve } from "./reserve";
import type { Usage } from "./reserve-usage";
import { Level, NO_CALLS, type ScopeCalls } from "./scope-calls";
import { PooledName, ServicePool } from "./service-pool";

const WORKERS_DEFAULT = 10_000;
const WORKERS_MAX = 1_000_000;
/** Every second heartbeat. */
export const REPORT_MS = 900;
export const COUNT_MAX = 2 ** 32 - 1;

/** Receives the decision on a waiting call. */
export type Waiter = (isAllowed: boolean) => void;

export class Pool {
  readonly workers: number;
  readonly source: "option" | "default";
  total = 0;
  waiting = 0;
  readonly scopes = new Level();
  /** The calls in all wait queues. */
  permitWaiters = 0;
  /** The names with waiting calls, in the order of their turns. */
  readonly queued = new Set<PoolUse>();
  private readonly services = new Map<string, ServiceUse>();
  private timer: NodeJS.Timeout | undefined;

  constructor(
    option: number | undefined,
    private readonly hasLocalBreaker: boolean,
    private readonly log: Log,
  ) {
    const stated = statedSize(option, log);
    this.workers = stated ?? WORKERS_DEFAULT;
    this.source = stated ? "option" : "default";
  }

  /** The requests that have a call in flight. */
  get heldWorkers(): number {
    return this.scopes.otherHolders(this.total, NO_CALLS);
  }

  /** For a service without limits from the agent. */
  defaultMode(service: ServiceUse): string {
    const isWanted = this.source === "option" || this.hasLocalBreaker || service.connections.size > 0;
    return isWanted ? "enforce" : "off";
  }

  /** Sets the size of a service's own pool. */
  setConnections(name: string, size: number): void {
    const known = this.services.get(serviceOf(name));
    if (!known && this.services.size >= 2 * SERVICES_MAX) throw new RangeError("too many services have a pool");
    const service = known ?? new ServiceUse();
    service.connections.size = size;
    this.services.set(serviceOf(name), service);
    this.wake();
  }

  addName(name: string): PoolUse {
    const service = this.services.get(serviceOf(name)) ?? new ServiceUse();
    if (service.names++ === 0) this.services.set(serviceOf(name), service);
    return new PoolUse(this, service);
  }

  /** Forgets a service with its last name, unless it has a pool of its own. */
  removeName(name: string): void {
    const service = this.services.get(serviceOf(name));
    if (service && --service.names === 0 && service.connections.size === 0) this.services.delete(serviceOf(name));
  }

  warnOfWaiters(): void {
    const held = Math.min(this.heldWorkers + this.permitWaiters, this.workers);
    if (this.source !== "option" || 4 * held <= 3 * this.workers) return;
    const advice = "if this process serves requests, shorten `waitMs`";
    this.log.warn(
      () => `breakerd: waiting calls hold ${held} of ${this.workers} workers; ${advice}`,
      "waitMs",
      Infinity,
    );
  }

  /** Decides the waiting calls again. */
  wake(): void {
    if (this.queued.size > 0) this.serve();
  }

  /** The names take turns, and the calls of each keep their order. */
  private serve(): void {
    clearTimeout(this.timer);
    let due = Infinity;
    for (const use of this.queued) {
      const waitsUntil = use.serveFirst();
      if (waitsUntil === undefined) this.queued.delete(use);
      else due = Math.min(due, waitsUntil);
      if (use.hasWaiters) this.queued.add(use);
    }
    // This timer keeps the process alive, because a call is waiting.
    if (due < Infinity) this.timer = setTimeout(this.wake.bind(this), Math.max(Math.ceil(due - performance.now()), 1));
  }
}

/** The part of a pool that all names below one service share. */
class ServiceUse {
  readonly reserve = new Reserve();
  readonly connections = new ServicePool(this.reserve);
  readonly scopes = new Level();
  names = 0;
  held = 0;
  waiting = 0;
  permitWaiters = 0;
}

/** One name's part of a pool. */
export class PoolUse {
  held = 0;
  /** The held workers whose calls wait for the breaker's decision, outside of a kept slot. */
  undecided = 0;
  /** The slots that guards keep, without a held worker of this name in them. */
  idleSlots = 0;
  mode: string | undefined;
  maxConcurrent = 0;
  rejected = 0;
  reportedAt = -Infinity;
  readonly scopes = new Level();
  private wouldReject = 0;
  private reportsOwed = 0;
  private hasAnswered = false;
  private readonly endpoint = new Endpoint();
  private readonly pooled = new PooledName();
  /** In the order of their arrival. */
  private readonly waiters = new Map<Waiter, ScopeCalls | undefined>();

  constructor(
    readonly pool: Pool,
    readonly service: ServiceUse,
  ) {}

  /** Whether another call needs neither the rule nor a duration. */
  get isAmple(): boolean {
    const isHalfFull = 2 * (this.pool.total + this.pool.permitWaiters + 1) >= this.pool.workers;
    return !isHalfFull && this.hasAnswered && !this.isShort && this.service.connections.size === 0;
  }

  /** An ample pool of the default size saves the cost of counting by request. */
  get countsRequests(): boolean {
    return this.pool.source === "option" || !this.isAmple;
  }

  /** Describes the use of the pool that has no room. */
  get fullness(): string {
    const { size } = this.service.connections;
    if (this.pooled.waitsSince === undefined) return `${this.pool.heldWorkers} of ${this.pool.workers} workers`;
    return `${Math.min(this.held, size)} of ${size} connections`;
  }

  get hasWaiters(): boolean {
    return this.waiters.size > 0;
  }

  private get isShort(): boolean {
    return this.service.reserve.shortage !== undefined || this.endpoint.shortage !== undefined;
  }

  /** Leaves out the request of a call. `queued` is 1 if the reserve holds that call. */
  private usage(request: ScopeCalls | undefined, queued: 0 | 1): Usage {
    const { pool, service, scopes } = this;
    const inPool = request?.at(pool.scopes) ?? NO_CALLS;
    const inService = request?.at(service.scopes) ?? NO_CALLS;
    const inName = request?.at(scopes) ?? NO_CALLS;
    // A scoped call is left out with its scope.
    const self = request ? 0 : queued;
    const endpoint = scopes.otherHolders(this.held, inName);
    return {
      workers: pool.workers,
      total: pool.scopes.otherHolders(pool.total, inPool),
      own: service.scopes.otherHolders(service.held, inService),
      endpoint,
      waiting: pool.scopes.otherWaiters(pool.waiting - self, inPool),
      ownWaiting: service.scopes.otherWaiters(service.waiting - self, inService),
      scoped: service.scopes.holding - inService.holds,
      scopedWaiting: service.scopes.waiting - inService.waits,
      parallel: this.held - inName.inFlight - endpoint,
      isScoped: request !== undefined,
      hasCall: inName.inFlight > 0,
      hasPool: service.connections.size > 0,
    };
  }

  /** Changes the calls of a request at all levels. */
  countRequest(request: ScopeCalls | undefined, inFlight: number, waiting: number): void {
    request?.count(this.pool.scopes, inFlight, waiting);
    request?.count(this.service.scopes, inFlight, waiting);
    request?.count(this.scopes, inFlight, waiting);
  }

  /** Decides a call without a wait. `queued` is 1 if the reserve already holds it. */
  admit(request: ScopeCalls | undefined, queued: 0 | 1): Admission {
    if (this.isAmple) return "allow";
    const usage = this.usage(request, queued);
    return this.applyRule({ ...usage, total: usage.total + this.pool.permitWaiters }, false);
  }

  /** Decides a call with a wait. The other waiters do not count as calls in flight, or they would block each other. */
  admitAttempt(request: ScopeCalls | undefined, queued: 0 | 1, isJob: boolean): Admission {
    if (this.isAmple) return "allow";
    const usage = this.usage(request, 0);
    const waiting = usage.waiting + this.pool.permitWaiters - queued;
    const ownWaiting = usage.ownWaiting + this.service.permitWaiters - queued;
    return this.applyRule({ ...usage, waiting, ownWaiting }, queued > 0, isJob);
  }

  /** Decides a second attempt, which neither passes a waiting call of its service nor waits for a connection. */
  admitSpare(request: ScopeCalls | undefined): boolean {
    const { waiting, permitWaiters, held, connections } = this.service;
    if (waiting + permitWaiters > 0 || (connections.size > 0 && held >= connections.size)) return false;
    if (this.isAmple) return true;
    const usage = this.usage(request, 0);
    return this.applyRule({ ...usage, total: usage.total + this.pool.permitWaiters }, true) === "allow";
  }

  addPermitWaiters(change: 1 | -1): void {
    this.service.permitWaiters += change;
    this.pool.permitWaiters += change;
    this.pool.wake();
  }

  /** Follows the name's mode. */
  private applyRule(usage: Usage, isRepeated: boolean, isJob = false): Admission {
    const [{ reserve }, now] = [this.service, performance.now()];
    const agentDue = reserve.awaitsAgent(now, usage);
    if (agentDue !== undefined) return agentDue;
    const mode = this.mode ?? this.pool.defaultMode(this.service);
    if (mode !== "enforce" && mode !== "shadow") return "allow";
    const held = { own: this.service.held, endpoint: this.held };
    const pooled = this.service.connections.admit(this.pooled, now, held, usage);
    const role = isJob || this.pool.source === "default" ? "job" : "unknown";
    const admission = pooled === "allow" ? reserve.admit(this.endpoint, now, usage, role) : pooled;
    if (mode === "enforce") return admission;
    if (admission === "reject" && !isRepeated) this.wouldReject++;
    return "allow";
  }

  enqueue(waiter: Waiter, request: ScopeCalls | undefined): void {
    this.waiters.set(waiter, request);
    this.countRequest(request, 0, 1);
    this.service.waiting++;
    this.pool.waiting++;
    this.pool.queued.add(this);
  }

  /** Returns whether the call was still waiting. */
  dequeue(waiter: Waiter): boolean {
    this.countRequest(this.waiters.get(waiter), 0, -1);
    if (!this.waiters.delete(waiter)) return false;
    this.service.waiting--;
    this.pool.waiting--;
    return true;
  }

  /** Decides the first waiting call, or returns until when it waits. */
  serveFirst(): number | undefined {
    const [first] = this.waiters;
    if (!first) return undefined;
    const admission = this.decide(...first);
    if (admission === "allow") this.serveRequest(first[1]);
    return typeof admission === "number" ? admission : undefined;
  }

  /** Decides the waiting calls of a request that has got a worker, so that it does not wait behind others. */
  serveRequest(request: ScopeCalls | undefined): void {
    if (!request?.at(this.scopes).waiting) return;
    for (const [waiter, owner] of this.waiters) {
      if (owner !== request) continue;
      if (this.decide(waiter, request) !== "allow" || request.at(this.scopes).waiting === 0) return;
    }
  }

  /** Removes a waiting call from the queue, unless it has to wait on. */
  private decide(waiter: Waiter, request: ScopeCalls | undefined): Admission {
    const admission = this.admit(request, 1);
    if (typeof admission === "number") return admission;
    this.dequeue(waiter);
    waiter(admission === "allow");
    return admission;
  }

  recordSent(): void {
    if (this.isShort) this.service.reserve.recordSent(this.endpoint, performance.now());
  }

  recordEnd(request: ScopeCalls | undefined, { result }: Outcome, tookMs: number): void {
    const isAnswer = result === "success" || result === "ignored";
    this.hasAnswered ||= isAnswer;
    const now = performance.now();
    this.service.reserve.recordEnd(this.endpoint, now, this.usage(request, 0), isAnswer, tookMs);
    if (isAnswer) this.service.connections.recordAnswer(this.pooled, now, tookMs);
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
    const { reserve, connections } = this.service;
    const details = [...reserve.learned, ...(connections.size > 0 ? [0, connections.size] : [])].join("\t");
    const held = this.pooled.waitsSince !== undefined ? this.held : this.scopes.otherHolders(this.held, NO_CALLS);
    return `pool\t${service}\t${this.pool.workers}\t${this.pool.source}\t0\t0\t${held}\t${rejections}\t${details}\n`;
  }
}

function serviceOf(name: string): string {
  return name.split("/", 1)[0] ?? name;
}

export function checkPoolSize(size: number): void {
  if (!isSize(size)) throw new RangeError(`pool must be an integer from 1 to ${WORKERS_MAX}, not ${inspect(size)}`);
}

function isSize(size: number): boolean {
  return Number.isInteger(size) && size >= 1 && size <= WORKERS_MAX;
}

function statedSize(option: number | undefined, log: Log): number | undefined {
  const text = process.env.BREAKERD_WORKERS?.trim() ?? "";
  const size = option ?? (/^\d+$/.test(text) ? Number(text) : 0);
  if (isSize(size)) return size;
  const expected = `an integer from 1 to ${WORKERS_MAX}`;
  if (option !== undefined) throw new RangeError(`workers must be ${expected}, not ${inspect(option)}`);
  if (text) log.warn(() => `breakerd ignores BREAKERD_WORKERS=${JSON.stringify(text)}: expected ${expected}`);
  return undefined;
}
