// A port of client/src/reserve.rs, which specifies the rule and explains the fields and constants.

const SHARE = 3;
const EXTENDED_SHARE = 7;
const USUALLY = 1 / 3;
const PATIENCE_MIN_MS = 750;
const PATIENCE_FACTOR = 4;
const SLOW_MIN_MS = 100;
const SLOW_FACTOR = 3;
const SAMPLE_EVERY_MS = 100;
const SAMPLES_MAX = 3000;
const FIRST_SAMPLES = 20;
const LEARNING_PAUSE_MS = 10_000;
const AGENT_WAIT_MS = 250;
export const PROMPT_FOR_MS = 60_000;
const BURST_MIN_MS = 20;
const QUIET_GAPS = 20;
const GAPS_PER_CALL = 3;
const MILLION = 1e6;
export const NEVER = -Infinity;

/** The use of a pool, without the call that asks or has just ended. */
export interface Usage {
  readonly workers: number;
  readonly total: number;
  readonly own: number;
  readonly endpoint: number;
  readonly waiting: number;
  readonly ownWaiting: number;
  readonly scoped: number;
  readonly parallel: number;
}

/** A number is the time until which the call waits. */
export type Admission = "allow" | "reject" | number;

/** What the agent keeps for later processes. */
type Learned = readonly [samples: number, latencyMicros: number, shortagePpm: number];

interface Queue {
  readonly since: number;
  peak: number;
  settlesAt: number;
  gapMin: number;
  early?: number | undefined;
}

interface Shortage {
  readonly since: number;
  lastSent: number;
}

/** What one pool knows about one name. */
export class Endpoint {
  recent = 0;
  promptAt = NEVER;
  suspectUntil = 0;
  isExtended = false;
  isRejected = false;
  shortage: Shortage | undefined;
}

/** What one pool knows about one service, with all names below it. */
export class Reserve {
  shortage: Shortage | undefined;
  private samples = 0;
  private usual = 0;
  private usualShortage = 0;
  private nextSampleAt = 0;
  /** When the latest of the first samples ended. Calls that began earlier count too. */
  private firstUntil = 0;
  private agentDue: number | undefined;
  private hasHung = false;
  private isFanOut = false;
  private queue: Queue | undefined;
  private promptAt: readonly [number, number] = [NEVER, NEVER];

  get learned(): Learned {
    // Whole nanoseconds come first, because 1.001 * 1000 is less than 1001.
    const nanos = Math.round(this.usual * MILLION);
    return [this.samples, Math.floor(nanos / 1000), Math.round(this.usualShortage * MILLION)];
  }

  adopt([samples, latencyMicros, shortagePpm]: Learned): void {
    if (this.agentDue !== 0 && samples > this.samples) {
      this.samples = Math.min(samples, SAMPLES_MAX);
      this.usual = latencyMicros / 1000;
      this.usualShortage = shortagePpm / MILLION;
      this.firstUntil = 0;
    }
    this.agentDue = 0;
  }

  /** Returns until when a call waits for the agent's first reply. */
  awaitsAgent(now: number, usage: Usage): number | undefined {
    if (this.samples > 0 || hasRoom(usage)) return undefined;
    this.agentDue ??= now + AGENT_WAIT_MS;
    return now < this.agentDue ? this.agentDue : undefined;
  }

  admit(endpoint: Endpoint, now: number, usage: Usage): Admission {
    const { patience } = this;
    const isOverdue = now >= (this.shortage?.since ?? Infinity) + patience;
    const queue = this.trackQueue(endpoint, now, usage);
    const isWide = width(usage) >= usage.workers;
    const begins = isWide && !isOverdue && this.isBurst(endpoint, now, usage, queue);
    this.isFanOut = begins || (this.isFanOut && !hasRoom(alone(usage)));
    const hasAnswered = this.isAnswering(endpoint, now) && endpoint.promptAt > queue.since + this.slow;
    const exceedsPool = (queue.peak > 0 || usage.scoped > 0) && usage.own + usage.ownWaiting >= usage.workers;
    if (exceedsPool && hasAnswered) return "allow";
    if (usage.total + usage.waiting >= usage.workers) usage = alone(usage);
    const isSuspect = now < endpoint.suspectUntil;
    const isBusy = usage.endpoint > 0 || (usage.own > 0 && isSuspect);
    if (isSuspect) usage = { ...usage, own: Math.max(usage.own, 1) };
    const strict = isBusy && this.leavesOne(endpoint, now) ? withOneMore(usage) : usage;
    const mayFill = this.mayFill(endpoint);
    if (hasRoom(strict) || mayFill || ((endpoint.isExtended || !isBusy) && hasExtendedRoom(strict))) return "allow";
    const own = (endpoint.shortage ??= { since: now, lastSent: now });
    const shared = hasRoom(usage) ? own : (this.shortage ??= { since: now, lastSent: now });
    const since = Math.min(own.since, shared.since);
    const deadline = since + patience;
    if (now < deadline && usage.own + usage.ownWaiting >= usage.workers) {
      queue.early = now < queue.since + SLOW_MIN_MS ? usage.ownWaiting : (queue.early ?? 0);
    }
    if (now < deadline) return now < queue.settlesAt ? Math.min(queue.settlesAt, deadline) : deadline;
    if (queue.early !== undefined) {
      this.isFanOut ||= queue.early * 2 > usage.ownWaiting || !this.protectsSibling(endpoint, now, usage, since);
      queue.early = undefined;
      if (this.mayFill(endpoint)) return "allow";
    }
    endpoint.isExtended = false;
    if (hasExtendedRoom(strict) && now >= Math.max(probeDue(own, patience), probeDue(shared, patience))) return "allow";
    this.nextSampleAt = now + LEARNING_PAUSE_MS;
    endpoint.isRejected = true;
    return "reject";
  }

  /** Records that the breaker has allowed the call too. */
  recordSent(endpoint: Endpoint, now: number): void {
    if (this.shortage) this.shortage.lastSent = now;
    if (endpoint.shortage) endpoint.shortage.lastSent = now;
  }

  recordEnd(endpoint: Endpoint, now: number, usage: Usage, isAnswer: boolean, took: number): void {
    this.isFanOut &&= !hasRoom(alone(usage));
    const isShort = this.shortage !== undefined || !hasRoom(usage);
    const fillsPool = isShort && !this.isFanOut && !this.queue?.peak;
    const isFirst = isAnswer && this.samples < FIRST_SAMPLES && this.nextSampleAt <= now + SAMPLE_EVERY_MS;
    if (isFirst) this.firstUntil = now;
    if (isFirst || (isAnswer && Math.max(now - took, 0) < this.firstUntil)) this.learn(now, took, fillsPool);
    const { slow } = this;
    endpoint.recent = (endpoint.recent * 7 + Math.min(took, slow * 4)) / 8;
    this.hasHung = !isAnswer && took > slow;
    const isSlow = this.hasHung || endpoint.recent > slow;
    if (isAnswer && now >= this.nextSampleAt && !(isSlow && isShort)) this.learn(now, Math.min(took, slow), fillsPool);
    endpoint.suspectUntil = isSlow ? now + took : 0;
    if (!isSlow && took <= slow) {
      endpoint.isExtended = isShort || endpoint.shortage !== undefined;
      this.shortage = endpoint.shortage = undefined;
      endpoint.isRejected = false;
      this.promptAt = [now, this.siblingPromptAt(endpoint)];
      endpoint.promptAt = now;
    } else if (isSlow && this.promptAt.includes(endpoint.promptAt)) {
      this.promptAt = [this.siblingPromptAt(endpoint), NEVER];
    }
  }

  get slow(): number {
    return Math.max(this.usual * SLOW_FACTOR, SLOW_MIN_MS);
  }

  get patience(): number {
    return Math.max(this.usual * PATIENCE_FACTOR, PATIENCE_MIN_MS);
  }

  private trackQueue(endpoint: Endpoint, now: number, usage: Usage): Queue {
    const isEmpty = usage.own < usage.workers && usage.ownWaiting === 0;
    if (isEmpty && !this.shortage && !endpoint.shortage) this.queue = undefined;
    const queue = (this.queue ??= { since: now, peak: 0, settlesAt: 0, gapMin: Infinity });
    const calls = width(usage);
    if (unscoped(usage) > 0 && calls >= usage.workers && calls > queue.peak) {
      const gap = (now - queue.since + BURST_MIN_MS) / unscoped(usage);
      queue.gapMin = Math.min(queue.gapMin, gap);
      const delayed = queue.peak > 0 ? queue.settlesAt + queue.gapMin * GAPS_PER_CALL * (calls - queue.peak) : Infinity;
      [queue.peak, queue.settlesAt] = [calls, Math.min(now + gap * QUIET_GAPS, delayed)];
    }
    return queue;
  }

  private isBurst(endpoint: Endpoint, now: number, usage: Usage, queue: Queue): boolean {
    const isOnlyName = usage.own === usage.endpoint && !this.hasSibling(endpoint, now);
    const hasSettled =
      queue.peak > 0 ? queue.settlesAt <= Math.min(now, queue.since + this.patience) : usage.scoped === 0;
    const isParallel = usage.parallel > 0 && width(usage) - unscoped(usage) >= usage.workers;
    return (isOnlyName && now < queue.since + this.slow) || hasSettled || isParallel;
  }

  private mayFill(endpoint: Endpoint): boolean {
    const fansOut = this.isFanOut && !endpoint.isRejected;
    return !this.hasHung && (this.samples === 0 || this.usualShortage > USUALLY || fansOut);
  }

  private protectsSibling(endpoint: Endpoint, now: number, usage: Usage, since: number): boolean {
    const hasAnswered = this.siblingPromptAt(endpoint) > since + this.slow;
    return this.hasSibling(endpoint, now) && (hasAnswered || usage.own === usage.endpoint);
  }

  private leavesOne(endpoint: Endpoint, now: number): boolean {
    return !this.isAnswering(endpoint, now) && this.hasSibling(endpoint, now);
  }

  private isAnswering(endpoint: Endpoint, now: number): boolean {
    return endpoint.isExtended && now < endpoint.promptAt + this.slow;
  }

  private hasSibling(endpoint: Endpoint, now: number): boolean {
    return now < this.siblingPromptAt(endpoint) + PROMPT_FOR_MS;
  }

  private siblingPromptAt(endpoint: Endpoint): number {
    return this.promptAt[this.promptAt[0] === endpoint.promptAt ? 1 : 0];
  }

  private learn(now: number, took: number, isShort: boolean): void {
    this.samples = Math.min(this.samples + 1, SAMPLES_MAX);
    this.usual += (took - this.usual) / this.samples;
    this.usualShortage += (Number(isShort) - this.usualShortage) / this.samples;
    this.nextSampleAt = now + SAMPLE_EVERY_MS;
  }
}

function spare({ workers, total }: Usage): number {
  return Math.max(workers - total - 1, 0);
}

export function hasRoom(usage: Usage): boolean {
  return usage.workers <= 1 || usage.own <= SHARE * spare(usage);
}

function hasExtendedRoom(usage: Usage): boolean {
  return spare(usage) >= 2 && usage.own <= EXTENDED_SHARE * spare(usage);
}

function unscoped({ ownWaiting, scoped }: Usage): number {
  return Math.max(ownWaiting - scoped, 0);
}

function width(usage: Usage): number {
  return usage.own + unscoped(usage) + Math.max(usage.parallel - 1, 0);
}

function alone(usage: Usage): Usage {
  return { ...usage, total: usage.own };
}

export function withOneMore(usage: Usage): Usage {
  return { ...usage, total: usage.total + 1, own: usage.own + 1 };
}

function probeDue({ since, lastSent }: Shortage, patience: number): number {
  return lastSent + Math.max(lastSent - since, patience * 2);
}
