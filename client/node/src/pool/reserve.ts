// A port of client/src/reserve.rs, which specifies the rule and explains the fields and constants.

import { Queue } from "./reserve-queue";
import {
  alone,
  hasExtendedRoom,
  hasRoom,
  isCrowded,
  isWide,
  mayHoldConnections,
  type Usage,
  withMore,
  withoutBackground,
  withParallelCalls,
} from "./reserve-usage";

const USUALLY = 1 / 3;
export const PATIENCE_MIN_MS = 3000;
const ANSWER_WEIGHT = 2;
const LATE_MIN_MS = 750;
const LATE_FACTOR = 4;
const SLOW_MIN_MS = 100;
const SLOW_FACTOR = 3;
const SAMPLE_EVERY_MS = 100;
const SAMPLES_MAX = 3000;
const FIRST_SAMPLES = 20;
const HANG_LINGERS_MS = 10_000;
const AGENT_WAIT_MS = 250;
export const PROMPT_FOR_MS = 60_000;
export const SILENCE_MAX_MS = 10_000;
const MILLION = 1e6;
export const NEVER = -Infinity;

/** A number is the time until which the call waits. */
export type Admission = "allow" | "reject" | number;

/** What is known of the program that makes a call. */
export type Role = "server" | "job" | "unknown";

/** What the agent keeps for later processes. */
type Learned = readonly [samples: number, latencyMicros: number, shortagePpm: number];

/** What is known of more requests than workers. */
interface Crowd {
  isOvertaken: boolean;
  isFanOut: boolean;
}

interface Shortage {
  readonly since: number;
  lastSent: number;
  endsAt: number;
}

/** What one pool knows about one name. */
export class Endpoint {
  recent = 0;
  promptAt = NEVER;
  suspectUntil = 0;
  isExtended = false;
  answeredAt = 0;
  answeringUntil = 0;
  answerDue: number | undefined;
  isRejected = false;
  shortage: Shortage | undefined;
  crowd: Crowd | undefined;
  scopedCrowd: Crowd | undefined;

  /** Returns until when a call waits for the name's next answer, if the waiting requests fit the share. */
  awaitsAnswer(now: number, requests: Usage): number | undefined {
    if (this.isRejected || !hasRoom(withMore(requests, requests.ownWaiting))) return undefined;
    this.answerDue ??= now + SILENCE_MAX_MS;
    return now < this.answerDue ? this.answerDue : undefined;
  }

  get hasCrowd(): boolean {
    return this.crowd !== undefined || this.scopedCrowd !== undefined;
  }

  asSuspect(now: number, usage: Usage): Usage {
    return now < this.suspectUntil ? { ...usage, own: Math.max(usage.own, 1) } : usage;
  }

  reviewCrowds(usage: Usage): void {
    if (this.hasCrowd && hasRoom(alone(usage)) && usage.ownWaiting === 0 && !this.shortage)
      this.crowd = this.scopedCrowd = undefined;
  }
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
  private firstCallAt: number | undefined;
  private hasFilledAtOnce = false;
  private hangUntil = 0;
  private rejectedAt = 0;
  private hasHung = false;
  /** Until when a slow fan-out in scopes may exceed the share. */
  private fanOutUntil = 0;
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
    this.followStart(now, usage);
    if (this.samples > 0 || hasRoom(usage) || usage.hasCall) return undefined;
    this.agentDue ??= now + AGENT_WAIT_MS;
    return now < this.agentDue ? this.agentDue : undefined;
  }

  admit(endpoint: Endpoint, now: number, usage: Usage, role: Role): Admission {
    this.followStart(now, usage);
    // Its request holds a worker already.
    if (usage.hasCall) return "allow";
    const queue = this.followQueue(endpoint, now, usage);
    usage = withoutBackground(usage);
    // A reserve would only slow down a batch job or a crowd.
    if (role === "unknown" && usage.isScoped) role = "server";
    if (this.passesInCrowd(endpoint, now, usage, queue) || this.mayFill(now, role)) return "allow";
    // Parallel calls that are slow but answered do not hang, so the wait begins again.
    if (this.passesAsSlowFanOut(endpoint, now, usage)) {
      this.shortage = endpoint.shortage = undefined;
      return "allow";
    }
    // Within its share, it leaves workers to the others.
    const requests = usage;
    usage = this.count(endpoint, now, usage);
    const { strict, mayExtend } = this.share(endpoint, now, usage);
    if (hasRoom(strict) || (mayExtend && hasExtendedRoom(strict))) return "allow";
    // If only parallel calls are in its way, their first answer shows that they are not locked.
    const answerDue = usage.own > requests.own ? endpoint.awaitsAnswer(now, requests) : undefined;
    if (answerDue !== undefined) return answerDue;
    // A pause costs no call. If slow answers have ended it, the next calls get their time too.
    const shortages = this.beginShortage(endpoint, now, usage);
    const since = Math.min(shortages[0].since, shortages[1].since);
    const waitEnds = since + this.wait(now);
    const nextAnswerDue = Math.min(endpoint.answeredAt, waitEnds) + this.slow;
    const deadline = now < this.hangUntil ? waitEnds : Math.max(waitEnds, nextAnswerDue);
    if (now < deadline) return now < queue.settlesAt ? Math.min(queue.settlesAt, deadline) : deadline;
    // A probe notices a recovery while the earlier calls are stuck. The calls that have waited must not all become one.
    endpoint.isExtended &&= now < endpoint.promptAt + this.slow;
    const due = Math.max(since + this.patience + this.late, ...shortages.map((each) => probeDue(each, this.late)));
    if (hasExtendedRoom(strict) && now >= due) return "allow";
    this.nextSampleAt = now + HANG_LINGERS_MS;
    endpoint.isRejected = true;
    return this.reject(now);
  }

  /** Returns how long calls wait for room. The patience is spent once in a hang. */
  wait(now: number): number {
    return now < this.hangUntil ? this.slow : this.patience;
  }

  /** Returns the new start of a wait, unless this answer in time ends it. It was one of `held` calls. */
  afterAnswer(since: number, now: number, took: number, held: number): number | undefined {
    const moved = Math.max(since, now - this.wait(now) * 2) + (took * ANSWER_WEIGHT) / held;
    return moved < now ? moved : undefined;
  }

  /** Records that such a wait has ended without room. */
  reject(now: number): Admission {
    this.rejectedAt = now;
    this.hangUntil = now + HANG_LINGERS_MS;
    return "reject";
  }

  /** Records that the breaker has allowed the call too. */
  recordSent(endpoint: Endpoint, now: number): void {
    if (this.shortage) this.shortage.lastSent = now;
    if (endpoint.shortage) endpoint.shortage.lastSent = now;
  }

  recordEnd(endpoint: Endpoint, now: number, usage: Usage, isAnswer: boolean, took: number): void {
    endpoint.reviewCrowds(usage);
    const isShort = this.shortage !== undefined || !hasRoom(this.asConnections(endpoint, now, usage));
    const fillsPool =
      !endpoint.hasCrowd && !this.queue?.peak && (mayHoldConnections(usage) ? !hasRoom(usage) : isShort);
    const isFirst = isAnswer && (this.samples === 0 || (this.samples < FIRST_SAMPLES && !this.hasRejected(now)));
    if (isFirst) this.firstUntil = now;
    if (isFirst || (isAnswer && Math.max(now - took, 0) < this.firstUntil)) this.learn(now, took, fillsPool);
    const { slow } = this;
    endpoint.recent = (endpoint.recent * 7 + Math.min(took, slow * 4)) / 8;
    this.hasHung = !isAnswer && took > slow;
    // In a partial hang, the room that stuck calls leave can take longer to fill again.
    if (now < Math.min(this.hangUntil, this.rejectedAt + took)) this.hangUntil = now + HANG_LINGERS_MS;
    // A service that usually fills the pool is in a rush, and may answer more slowly than at its start.
    const isExcused = isAnswer && this.usualShortage > USUALLY && took <= this.patience;
    const isSlow = !isExcused && (this.hasHung || endpoint.recent > slow);
    if (isAnswer && now >= this.nextSampleAt && !(isSlow && isShort)) this.learn(now, Math.min(took, slow), fillsPool);
    endpoint.suspectUntil = isSlow ? now + took : 0;
    const isNeeded = isShort || endpoint.shortage !== undefined;
    if (isAnswer) {
      endpoint.answeredAt = now;
      const isAwaited = isNeeded || endpoint.answerDue !== undefined || isWide(usage);
      endpoint.answeringUntil = isAwaited ? now + Math.max(took, slow) : 0;
      endpoint.answerDue = undefined;
    }
    // A crowd of slow calls has been served, so the next one may wait again.
    if (isAnswer && endpoint.hasCrowd && !endpoint.isRejected && usage.own + usage.ownWaiting === 0)
      this.shortage = endpoint.shortage = endpoint.crowd = endpoint.scopedCrowd = undefined;
    if (isExcused || (!isSlow && took <= slow)) {
      endpoint.isExtended = isNeeded;
      const rest = endpoint.shortage;
      const since = rest && now < rest.endsAt ? this.afterAnswer(rest.since, now, took, usage.endpoint + 1) : undefined;
      const endsAt = Math.min(rest?.endsAt ?? Infinity, now + SLOW_MIN_MS);
      endpoint.shortage = rest && since !== undefined ? { ...rest, since, endsAt } : undefined;
      this.shortage = undefined;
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

  private get late(): number {
    return Math.max(this.usual * LATE_FACTOR, LATE_MIN_MS);
  }

  get patience(): number {
    return Math.max(this.late, PATIENCE_MIN_MS);
  }

  private hasRejected(now: number): boolean {
    return this.nextSampleAt > now + SAMPLE_EVERY_MS;
  }

  private followStart(now: number, usage: Usage): void {
    this.firstCallAt ??= now;
    this.hasFilledAtOnce ||= now < this.firstCallAt + AGENT_WAIT_MS && !hasRoom(usage);
  }

  private mayFill(now: number, role: Role): boolean {
    const isStarting = this.hasFilledAtOnce && now < (this.firstCallAt ?? NEVER) + this.patience;
    const isNew = this.samples === 0 && (role === "job" || isStarting);
    return role !== "server" && !this.hasHung && (isNew || this.usualShortage > USUALLY);
  }

  private followQueue(endpoint: Endpoint, now: number, usage: Usage): Queue {
    endpoint.reviewCrowds(usage);
    const isEmpty = usage.own < usage.workers && usage.ownWaiting === 0;
    if (!this.queue || (isEmpty && !this.shortage && !endpoint.shortage)) this.queue = new Queue(now);
    this.queue.follow(now, usage);
    return this.queue;
  }

  /**
   * In a crowd, the size may be that of a connection pool. So a name that does not answer leaves room to a healthy
   * sibling, unless its calls are a fan-out, which ends by itself.
   */
  private passesInCrowd(endpoint: Endpoint, now: number, usage: Usage, queue: Queue): boolean {
    const kind = usage.isScoped ? "scopedCrowd" : "crowd";
    // Calls add up during any long wait, so a crowd must show early.
    const begins = isCrowded(usage) && now < (endpoint.shortage?.since ?? now) + this.late;
    if (endpoint.isRejected || (!endpoint[kind] && !begins)) return false;
    const crowd = (endpoint[kind] ??= { isOvertaken: false, isFanOut: false });
    const since = Math.min(this.shortage?.since ?? now, endpoint.shortage?.since ?? now);
    crowd.isOvertaken ||= this.siblingPromptAt(endpoint) > since + this.slow;
    crowd.isFanOut ||= !usage.isScoped && queue.hasSettled(now, usage, this.late);

    // The first answers may belong to calls from before a lock, and long ones may be queueing for connections.
    const isAnswering = this.keepsUp(endpoint, now) && endpoint.answeredAt > queue.since + this.slow;
    const areSiblingsStuck = now >= since + this.late && usage.own > usage.endpoint;
    const hasHealthySibling = crowd.isOvertaken || (this.hasSibling(endpoint, now) && !areSiblingsStuck);
    return isAnswering || (!this.hasHung && (crowd.isFanOut || !hasHealthySibling));
  }

  /** Quick answers do not count, because they also come while some of the calls hang. */
  private passesAsSlowFanOut(endpoint: Endpoint, now: number, usage: Usage): boolean {
    if (this.hasHung || endpoint.isRejected) return false;
    const isSlow = endpoint.answeringUntil > endpoint.answeredAt + this.slow;
    if (isWide(usage) && isSlow && this.keepsUp(endpoint, now)) {
      this.fanOutUntil = endpoint.answeringUntil;
      return true;
    }
    // Its siblings must not be left without room.
    return usage.endpoint === 0 && now < this.fanOutUntil;
  }

  /** Whether the name's latest answer is fresh, and took at most twice as long as a late call. */
  private keepsUp(endpoint: Endpoint, now: number): boolean {
    return now < endpoint.answeringUntil && endpoint.answeringUntil <= endpoint.answeredAt + this.late * 2;
  }

  /** Returns the use that counts against a name. */
  private count(endpoint: Endpoint, now: number, usage: Usage): Usage {
    if (now >= endpoint.answeringUntil) usage = this.asConnections(endpoint, now, usage);
    // If all services together exceed the workers, each gets its share as if it were alone.
    return usage.total + usage.waiting >= usage.workers ? alone(usage) : usage;
  }

  /** Programs have stated their connections as the size. A locked table must then leave some to its siblings. */
  private asConnections(endpoint: Endpoint, now: number, usage: Usage): Usage {
    return mayHoldConnections(usage) && this.hasSibling(endpoint, now) ? withParallelCalls(usage) : usage;
  }

  /**
   * Returns the use that must fit the share, and whether the larger share will do. A name that has just been slow does
   * not get the pool's last worker, and a busy one leaves the last of the share to a sibling.
   */
  private share(endpoint: Endpoint, now: number, usage: Usage): { strict: Usage; mayExtend: boolean } {
    const isBusy = usage.endpoint > 0 || (usage.own > 0 && now < endpoint.suspectUntil);
    const isPrompt = endpoint.isExtended && now < endpoint.promptAt + this.slow;
    const leavesOne = isBusy && !isPrompt && this.hasSibling(endpoint, now);
    return {
      strict: withMore(endpoint.asSuspect(now, usage), Number(leavesOne)),
      mayExtend: endpoint.isExtended || !isBusy,
    };
  }

  /** Returns the name's shortage, and that of its service if no sibling has room either. */
  private beginShortage(endpoint: Endpoint, now: number, usage: Usage): readonly [Shortage, Shortage] {
    const fresh = { since: now, lastSent: now, endsAt: Infinity };
    if (endpoint.shortage && now >= endpoint.shortage.endsAt) endpoint.shortage = undefined;
    const own = (endpoint.shortage ??= { ...fresh });
    own.endsAt = Infinity;
    return [own, hasRoom(endpoint.asSuspect(now, usage)) ? own : (this.shortage ??= fresh)];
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

function probeDue({ since, lastSent }: Shortage, late: number): number {
  return lastSent + Math.max(lastSent - since, late * 2);
}
