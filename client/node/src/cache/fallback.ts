// The last known `fallback` of a service's policy, with its cache.

import { performance } from "node:perf_hooks";

import type { Log } from "../base/log";
import { text } from "../base/shape";
import { Snapshot } from "./snapshot";

/** The result of `Service.guardWithPolicy`. Its `source` says where the value comes from. */
export type Answer<T> =
  | { readonly source: "fresh" | "default" | "fallback"; readonly value: T }
  | { readonly source: "cached"; readonly value: T; readonly ageMs: number };

/**
 * Identifies a result in the cache. Results are cached only under string keys, because a number cannot distinguish user
 * 7 from product 7.
 */
export type Key = string | number | bigint;

export interface Rule {
  readonly strategy: string;
  readonly maxAgeMs: number;
  readonly maxEntries: number;
  readonly maxBytes: number;
  readonly json: string;
  /** The names in the policy's `exceptions`, and after a `!` those in its `ignore`. */
  readonly listed: readonly string[];
}

export const NO_RULE: Rule = { strategy: "off", maxAgeMs: 0, maxEntries: 0, maxBytes: 0, json: "", listed: [] };

const INVALIDATED_BYTES_MAX = 65_536;
const INVALIDATIONS_MAX = 1024;

export class PolicyFallback {
  private rule = NO_RULE;
  /** The least recently used comes first. */
  private readonly entries = new Map<Key, { value: unknown; bytes: number; storedAt: number }>();
  private bytes = 0;
  private readonly invalidatedAt = new Map<Key, number>();
  private invalidatedBytes = 0;
  /** Stands in for the times that have been dropped. */
  private forgottenAt = 0;
  private loggedStrategy = "off";

  constructor(
    private readonly service: string,
    private readonly log: Log,
  ) {}

  /** Whether the rule can answer calls by itself. */
  get canAnswer(): boolean {
    return this.rule.strategy === "cached_response" || this.rule.strategy === "default_value";
  }

  get listed(): readonly string[] {
    return this.rule.listed;
  }

  update(rule: Rule): void {
    this.rule = rule;
    this.evict();
  }

  /** Returns whether a call with this fallback function follows the rule, and logs once if it cannot. */
  isFollowed(fallback: unknown): boolean {
    const { strategy } = this.rule;
    if (this.canAnswer || strategy === "off" || (strategy === "degraded_function" && fallback)) return true;
    if (strategy !== this.loggedStrategy)
      this.log.warn(() => `calls to ${this.service} cannot follow the fallback strategy ${strategy}`);
    this.loggedStrategy = strategy;
    return false;
  }

  /**
   * Replaces the key's result, unless it was invalidated since the call `began`. One that cannot be kept still removes
   * the older one.
   */
  store(key: Key, result: unknown, began: number): void {
    if (this.rule.strategy !== "cached_response" || !this.checkKey(key)) return;
    if (began < (this.invalidatedAt.get(key) ?? this.forgottenAt)) return;
    this.remove(key);
    try {
      const keyBytes = Buffer.byteLength(key);
      const { value, bytes } = new Snapshot(result, this.rule.maxBytes - keyBytes);
      this.entries.set(key, { value, bytes: keyBytes + bytes, storedAt: performance.now() });
      this.bytes += keyBytes + bytes;
      this.evict();
    } catch (error) {
      this.log.warn(() => `breakerd does not cache a result of ${this.service}: ${text(error, "message")}`, "cache");
    }
  }

  /** Removes the key's result, and keeps the calls in flight from restoring it. */
  invalidate(key: Key): void {
    if (typeof key !== "string") return;
    this.remove(key);
    if (!this.invalidatedAt.has(key)) this.invalidatedBytes += Buffer.byteLength(key);
    this.invalidatedAt.set(key, performance.now());
    if (this.invalidatedAt.size > INVALIDATIONS_MAX || this.invalidatedBytes > INVALIDATED_BYTES_MAX) {
      this.forgottenAt = performance.now();
      this.invalidatedAt.clear();
      this.invalidatedBytes = 0;
    }
  }

  answer(key: Key): Answer<unknown> | undefined {
    try {
      return this.rule.strategy === "default_value"
        ? { source: "default", value: JSON.parse(this.rule.json) }
        : this.find(key);
    } catch (error) {
      this.log.warn(() => `breakerd cannot read the fallback of ${this.service}: ${text(error, "message")}`, "cache");
      return undefined;
    }
  }

  /** Returns whether a key can be cached, and warns once if it cannot. */
  private checkKey(key: Key): key is string {
    if (typeof key === "string") return true;
    const advice = 'use a string that begins with the operation, such as "product:7"';
    this.log.warn(
      () => `breakerd does not cache a result of ${this.service}: its key has the type ${typeof key}; ${advice}`,
      "key",
      Infinity,
    );
    return false;
  }

  private find(key: Key): Answer<unknown> | undefined {
    const entry = this.entries.get(key);
    const ageMs = performance.now() - (entry?.storedAt ?? 0);
    if (!entry || ageMs > this.rule.maxAgeMs) return undefined;
    this.entries.delete(key);
    this.entries.set(key, entry);
    return { source: "cached", value: new Snapshot(entry.value).value, ageMs };
  }

  private evict(): void {
    for (const key of this.entries.keys()) {
      if (this.entries.size <= this.rule.maxEntries && this.bytes <= this.rule.maxBytes) return;
      this.remove(key);
    }
  }

  private remove(key: Key): void {
    this.bytes -= this.entries.get(key)?.bytes ?? 0;
    this.entries.delete(key);
  }
}
