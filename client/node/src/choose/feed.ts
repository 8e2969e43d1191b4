// The subscription to one service's weights, and their copy.

import { performance } from "node:perf_hooks";

import { ALL_CALLS, type Fields, parseMs } from "../base/protocol";
import type { Weight } from "./pick";

const RENEWAL_MS = 5000;
/** The agent pushes changes for a minute. */
const VALID_MS = 50_000;
const WEIGHTS_MAX = 100_000;

/** What choices need from the link. */
export interface ChoiceChannel {
  /** Whether the agent's first heartbeat is about to arrive. */
  readonly isConnecting: boolean;
  /** Identifies the connection. It is zero without one. */
  readonly choiceSession: number;
  subscribeToWeights(line: string): void;
  /** Appends a line about an instance. Returns the session that gets it, or zero if it is dropped. */
  appendChoice(line: string): number;
  /** Tells the agent at once that a test begins. */
  announceTest(service: string, instance: string): void;
  reportLookup(service: string, name: string, instances: readonly string[]): void;
  /** Lists the service in the next batch. */
  noteChange(service: string): void;
  flush(): Promise<boolean>;
}

export interface Weights {
  readonly byName: ReadonlyMap<string, Weight>;
  /** The instances that only get tests, unless no other is usable. */
  readonly out: ReadonlySet<string>;
  /** The instances that this process is asked to test. */
  readonly toTest: ReadonlySet<string>;
  readonly guardsAll: boolean;
  readonly slowMs: number;
  readonly spread: number;
}

export class WeightFeed {
  private latest: Weights | undefined;
  private incoming = new Map<string, Weight>();
  private incomingOut = new Set<string>();
  private incomingTests = new Set<string>();
  private answering: Promise<void> | undefined;
  private session = 0;
  private renewedAt = 0;
  private stated = 0;
  private longest = 0;

  constructor(
    private readonly service: string,
    private readonly channel: ChoiceChannel,
  ) {}

  /** Those of the connected agent. */
  get weights(): Weights | undefined {
    return this.session === this.channel.choiceSession ? this.latest : undefined;
  }

  /** Keeps the weights subscribed for a list of this length. Returns a promise only while they are awaited. */
  request(offered: number): Promise<void> | undefined {
    return this.channel.isConnecting
      ? this.channel.flush().then(() => this.subscribe(offered))
      : this.subscribe(offered);
  }

  receive([verb, , ...fields]: Fields): void {
    if (verb === "weights") {
      const [guardsAll, slowAfter, spread] = fields;
      this.latest = {
        byName: this.incoming,
        out: this.incomingOut,
        toTest: this.incomingTests,
        guardsAll: guardsAll === "1",
        slowMs: parseMs(slowAfter) || Infinity,
        spread: Number(spread) / ALL_CALLS,
      };
      this.incoming = new Map();
      this.incomingOut = new Set();
      this.incomingTests = new Set();
    } else if (verb === "out" || verb === "test") {
      const names = verb === "out" ? this.incomingOut : this.incomingTests;
      if (names.size < WEIGHTS_MAX) names.add(fields[0] ?? "");
    } else if (this.incoming.size < WEIGHTS_MAX) {
      const [name = "", weight, failing, guarded] = fields;
      this.incoming.set(name, {
        value: Number(weight) / ALL_CALLS,
        isFailing: failing === "1",
        isGuarded: guarded === "1",
      });
    }
  }

  private subscribe(offered: number): Promise<void> | undefined {
    const { channel } = this;
    if (!channel.choiceSession) return undefined;
    const now = performance.now();
    const begins = this.session !== channel.choiceSession || now - this.renewedAt >= VALID_MS;
    this.longest = Math.max(begins ? 0 : this.longest, offered);
    if (begins || offered > this.stated || now - this.renewedAt >= RENEWAL_MS) {
      channel.subscribeToWeights(`choosing\t${this.service}\t${this.longest}\n`);
      [this.stated, this.longest, this.renewedAt] = [this.longest, 0, now];
    }
    if (begins) {
      [this.session, this.latest] = [channel.choiceSession, undefined];
      this.incoming.clear();
      this.incomingOut.clear();
      this.incomingTests.clear();
      const answering = channel.flush().then(() => {
        if (this.answering === answering) this.answering = undefined;
      });
      this.answering = answering;
    }
    return this.answering;
  }
}
