// Tells the agent how the calls to one service's instances end, which are overdue, and which instances a name has.

import { performance } from "node:perf_hooks";

import { outcomeFields } from "../base/protocol";
import { clearTimeout, setTimeout, TIMER_MAX_MS } from "../base/timers";
import { CANCELLED, type Outcome, SUCCESS, withStatusKind } from "../outcome/outcome";
import type { ChoiceChannel, WeightFeed } from "./feed";
import { nameOf } from "./instance-name";
import { type Instance, INSTANCES_MAX } from "./instances";

/** The shortest pause between two checks, so that calls share them. */
const CHECK_MS = 25;
const WATCHED_MAX = 100_000;

export interface InstanceCall {
  readonly instance: Instance;
  readonly began: number;
  /** The session that was told that the call is overdue, or zero. */
  overdueIn: number;
}

export class InstanceReports {
  /** The calls in flight that are not overdue yet, in the order of their start. */
  private readonly watched = new Set<InstanceCall>();
  private readonly successes = new Map<string, { calls: number; longestMs: number }>();
  private timer: NodeJS.Timeout | undefined;
  /** The threshold for which the timer is set. Without a timer, it is infinite. */
  private scheduledSlowMs = Infinity;

  constructor(
    private readonly service: string,
    private readonly channel: ChoiceChannel,
    private readonly feed: WeightFeed,
  ) {}

  watch(call: InstanceCall): void {
    if (this.watched.size < WATCHED_MAX) this.watched.add(call);
    this.scheduleCheck();
  }

  unwatch(call: InstanceCall): void {
    this.watched.delete(call);
  }

  report({ instance: { name }, began, overdueIn }: InstanceCall, outcome: Outcome, now: number): void {
    if (!this.channel.choiceSession) return;
    const tookMs = now - began;
    const wasOverdue = overdueIn === this.channel.choiceSession;
    // A merged line has its longest duration, so one late call would make the others look late.
    const isLate = wasOverdue || tookMs >= this.slowMs;
    if (outcome.result === "success" && !isLate && this.successes.size < INSTANCES_MAX) {
      const run = this.successes.get(name) ?? { calls: 0, longestMs: 0 };
      if (run.calls++ === 0) this.successes.set(name, run);
      run.longestMs = Math.max(run.longestMs, tookMs);
    } else {
      this.appendSuccesses();
      this.append(name, 1, wasOverdue, withStatusKind(outcome), tookMs);
    }
    this.channel.noteChange(this.service);
  }

  /** Ends a cancelled attempt. One that a later attempt has overtaken counts as overdue. */
  reportLoss(call: InstanceCall, isOvertaken: boolean, now: number): void {
    this.unwatch(call);
    if (isOvertaken && call.overdueIn !== this.channel.choiceSession) this.reportOverdue(call);
    if (call.overdueIn === this.channel.choiceSession) this.report(call, CANCELLED, now);
  }

  /** Reports a DNS answer, with the addresses of the family in use. */
  reportLookup(name: string, addresses: readonly string[]): void {
    if (addresses.length > 0) this.channel.reportLookup(this.service, name, addresses.map(nameOf));
  }

  appendSuccesses(): void {
    for (const [name, { calls, longestMs }] of this.successes) this.append(name, calls, false, SUCCESS, longestMs);
    this.successes.clear();
  }

  /** Sets the timer for the oldest call, unless it is due in time. New weights can make that call overdue sooner. */
  scheduleCheck(): void {
    const { slowMs } = this;
    if (slowMs >= this.scheduledSlowMs) return;
    const [oldest] = this.watched;
    if (!oldest) return;
    const leftMs = Math.ceil(oldest.began + slowMs - performance.now());
    clearTimeout(this.timer);
    this.timer = setTimeout(this.check.bind(this), Math.min(Math.max(leftMs, CHECK_MS), TIMER_MAX_MS)).unref();
    this.scheduledSlowMs = slowMs;
  }

  private get slowMs(): number {
    return this.feed.weights?.slowMs ?? Infinity;
  }

  private check(): void {
    const now = performance.now();
    for (const call of this.watched) {
      if (now - call.began < this.slowMs) break;
      this.watched.delete(call);
      this.reportOverdue(call);
    }
    this.scheduledSlowMs = Infinity;
    this.scheduleCheck();
  }

  private reportOverdue(call: InstanceCall): void {
    call.overdueIn = this.channel.appendChoice(`overdue\t${this.service}\t${call.instance.name}\t1\n`);
    this.channel.noteChange(this.service);
  }

  private append(name: string, calls: number, wasOverdue: boolean, outcome: Outcome, tookMs: number): void {
    const end = outcomeFields(outcome, tookMs);
    this.channel.appendChoice(`chosen\t${this.service}\t${name}\t${calls}\t${Number(wasOverdue)}\t${end}\n`);
  }
}
