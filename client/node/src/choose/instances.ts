// What this process knows about the instances of one service.

import { isValidName } from "../base/name";
import { isAbridged, nameOf } from "./instance-name";

export const INSTANCES_MAX = 10_000;
const CACHED_LENGTH_MAX = 2048;
/** The first entries of a list, with which later names are compared. It bounds the cost of a choice. */
const COMPARED_MAX = 64;
const FAILURES_MAX = 5;
const TRIAL_MS = 5000;
const IDLE_MS = 120_000;
const SWEEP_MS = 10_000;

export class Instance {
  /** The name of its own breaker, if that is valid. */
  readonly endpoint: string | undefined;
  hasAbridgedEntry = false;
  inFlight = 0;
  usedAt = 0;
  private failures = 0;
  private triedAt = 0;

  constructor(
    service: string,
    readonly name: string,
  ) {
    const path = `${service}/${name}`;
    this.endpoint = isValidName(path) ? path : undefined;
  }

  hasJustFailed(now: number): boolean {
    return this.failures > 0 && now - this.triedAt < TRIAL_MS;
  }

  /** Whether the process's own calls show it failing, and no trial call is due. */
  isFailing(now: number): boolean {
    return this.failures >= FAILURES_MAX && this.hasJustFailed(now);
  }

  begin(now: number): void {
    this.inFlight++;
    this.triedAt = now;
  }

  record(hasFailed: boolean, now: number): void {
    this.failures = hasFailed ? this.failures + 1 : 0;
    this.triedAt = this.usedAt = now;
  }
}

export class InstanceTable {
  private readonly byName = new Map<string, Instance>();
  private readonly byEntry = new Map<unknown, Instance>();
  private sweptAt = 0;

  constructor(private readonly service: string) {}

  /** Returns the instance of a list's entry. Its position names it, if it has no name or that of an earlier entry. */
  at(entries: readonly unknown[], index: number, now: number): Instance {
    const entry = entries[index];
    const instance = this.of(entry, now);
    if (!instance.hasAbridgedEntry || !isAbridged(String(entry), instance.name)) return instance;
    const isNamesake = (other: unknown): boolean => other !== entry && this.of(other, now).name === instance.name;
    const needsPosition = !instance.name || entries.slice(0, Math.min(index, COMPARED_MAX)).some(isNamesake);
    return needsPosition ? this.of(`unnamed-${index + 1}`, now) : instance;
  }

  /** A full table does not keep a new instance. */
  private of(entry: unknown, now: number): Instance {
    if (now - this.sweptAt >= SWEEP_MS) this.sweep(now);
    const instance = this.byEntry.get(entry) ?? this.add(String(entry));
    instance.usedAt = now;
    return instance;
  }

  private add(entry: string): Instance {
    const name = nameOf(entry);
    const known = this.byName.get(name);
    const instance = known ?? new Instance(this.service, name);
    instance.hasAbridgedEntry ||= isAbridged(entry, name);
    if (!known && this.byName.size >= INSTANCES_MAX) return instance;
    this.byName.set(name, instance);
    // Many entries can have one name, as signed URLs do.
    if (this.byEntry.size >= INSTANCES_MAX) this.byEntry.clear();
    if (entry.length <= CACHED_LENGTH_MAX) this.byEntry.set(entry, instance);
    return instance;
  }

  private sweep(now: number): void {
    this.sweptAt = now;
    for (const { name, inFlight, usedAt } of this.byName.values())
      if (inFlight === 0 && now - usedAt >= IDLE_MS) this.byName.delete(name);
    for (const [entry, { name }] of this.byEntry) if (!this.byName.has(name)) this.byEntry.delete(entry);
  }
}
