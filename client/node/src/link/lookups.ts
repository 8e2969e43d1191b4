// The DNS answers that the agent has yet to hear of. They outlast a short wait for the connection.

import { performance } from "node:perf_hooks";

import { wireText } from "../base/protocol";

/** An unchanged answer is left out for this long, and an unsent one is then dropped. */
const FRESH_MS = 5000;
const ADDRESSES_PER_LINE = 64;
const NAMES_MAX = 1024;
const UNSENT_MAX = 256;

export class Lookups {
  /** The latest reported answer of each service and name, in the order of their times. */
  private readonly latest = new Map<string, { readonly answer: string; readonly at: number }>();
  private readonly unsent: { readonly lines: string; readonly at: number }[] = [];

  /** Returns whether the answer is reported. */
  add(service: string, name: string, instances: readonly string[]): boolean {
    const now = performance.now();
    const sorted = [...new Set(instances)].sort();
    const [subject, answer] = [`${service}\t${wireText(name, 512)}`, sorted.join()];
    const known = this.latest.get(subject);
    if (known?.answer === answer && now - known.at < FRESH_MS) return false;
    this.latest.delete(subject);
    for (const [each, { at }] of this.latest) {
      if (this.latest.size < NAMES_MAX && now - at < FRESH_MS) break;
      this.latest.delete(each);
    }
    this.latest.set(subject, { answer, at: now });
    let lines = "";
    for (let start = 0; start < sorted.length; start += ADDRESSES_PER_LINE)
      lines += `lookup\t${subject}\t${Number(start > 0)}\t${sorted.slice(start, start + ADDRESSES_PER_LINE).join()}\n`;
    if (this.unsent.push({ lines, at: now }) > UNSENT_MAX) this.unsent.shift();
    return true;
  }

  takeLines(): string {
    let due = "";
    for (const { lines, at } of this.unsent.splice(0)) if (performance.now() - at < FRESH_MS) due += lines;
    return due;
  }

  /** Another agent knows none of the answers. */
  restart(): void {
    this.latest.clear();
  }
}
