// The reserve of a worker pool. It follows client/src/reserve.rs, which explains the fields and constants.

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

/** The use of a pool, without the call that asks or has just ended. */
export interface Usage {
  readonly workers: number;
  readonly total: number;
  readonly own: number;
}

/** A number is the time until which the call waits. */
export type Admission = "allow" | "reject" | number;

/** What one pool knows about one service. */
export class Reserve {
  shortage: { readonly since: number; lastSent: number } | undefined;
  private samples = 0;
  private usual = 0;
  private usualShortage = 0;
  private nextSampleAt = 0;
  private recent = 0;
  private hasHung = false;
  private suspectUntil = 0;
  private isExtended = false;

  admit(now: number, usage: Usage): Admission {
    if (now < this.suspectUntil) usage = { ...usage, own: Math.max(usage.own, 1) };
    const mayFill = !this.hasHung && (this.samples === 0 || this.usualShortage > USUALLY);
    if (hasRoom(usage) || mayFill || (this.isExtended && hasExtendedRoom(usage))) return "allow";
    const patience = Math.max(this.usual * PATIENCE_FACTOR, PATIENCE_MIN_MS);
    const { since, lastSent } = (this.shortage ??= { since: now, lastSent: now });
    if (now < since + patience) return since + patience;
    this.isExtended = false;
    if (hasExtendedRoom(usage) && now >= lastSent + Math.max(lastSent - since, patience * 2)) return "allow";
    this.nextSampleAt = now + LEARNING_PAUSE_MS;
    return "reject";
  }

  /** Records that the breaker has allowed the call too. */
  recordSent(now: number): void {
    if (this.shortage) this.shortage.lastSent = now;
  }

  /** Returns whether the service responds in time. */
  recordEnd(now: number, usage: Usage, isAnswer: boolean, took: number): boolean {
    const isShort = this.shortage !== undefined || !hasRoom(usage);
    const isNew = this.samples < FIRST_SAMPLES && this.nextSampleAt <= now + SAMPLE_EVERY_MS;
    if (isAnswer && isNew) this.learn(now, took, isShort);
    const slow = Math.max(this.usual * SLOW_FACTOR, SLOW_MIN_MS);
    this.recent = (this.recent * 7 + Math.min(took, slow * 4)) / 8;
    this.hasHung = !isAnswer && took > slow;
    const isInTime = !this.hasHung && this.recent <= slow;
    if (isAnswer && now >= this.nextSampleAt && (isInTime || !isShort)) this.learn(now, Math.min(took, slow), isShort);
    this.suspectUntil = isInTime ? 0 : now + took;
    if (isInTime) [this.shortage, this.isExtended] = [undefined, isShort];
    return isInTime;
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

function hasRoom(usage: Usage): boolean {
  return usage.workers <= 1 || usage.own <= SHARE * spare(usage);
}

function hasExtendedRoom(usage: Usage): boolean {
  return spare(usage) >= 2 && usage.own <= EXTENDED_SHARE * spare(usage);
}
