// A guard with inner calls keeps its slot of `max_concurrent` until it ends, as agent/docs/internals/lines.md specifies.

import type { Grant } from "../call/grant";
import type { PoolUse } from "./pool";

/** The link's part in keeping a slot. */
export interface SlotHolder {
  /** Returns false if no agent can hold it. */
  hold(service: string, ticket: string): boolean;
  release(service: string, ticket: string): void;
}

export const NO_SLOTS: readonly Slot[] = [];

/** Is lent to one worker at a time. The library tracks the loan itself, because the agent does not see an honoured call. */
export class Slot {
  isLent = false;
  hasEnded = false;
  /** Empty unless the agent holds this slot or its parent. */
  ticket: string;
  private holder: SlotHolder | undefined;

  private constructor(
    readonly service: string,
    readonly use: PoolUse,
    /** The slot that the guard has borrowed. */
    private readonly parent: Slot | undefined,
  ) {
    this.ticket = parent?.ticket ?? "";
    this.count(1);
  }

  /** Keeps the slot of a guard's grant, if it may have one. */
  static keep({ worker, terms, ledger, isUsed }: Grant, holder: SlotHolder): Slot | undefined {
    if (!worker || isUsed || !(terms.isPermit || worker.use.maxConcurrent > 0 || worker.slot)) return undefined;
    if (worker.slot?.hasEnded && worker.isInOwnSlot) {
      worker.slot.hasEnded = false;
      return worker.slot;
    }
    const slot = new Slot(ledger.name, worker.use, worker.slot);
    if (terms.isPermit && terms.ticket && terms.ticket !== slot.ticket && holder.hold(ledger.name, terms.ticket))
      [slot.ticket, slot.holder] = [terms.ticket, holder];
    worker.occupy(slot);
    return slot;
  }

  /** Whether a limit applies, or may apply because the agent has not stated the limits yet. */
  get isScarce(): boolean {
    return this.use.maxConcurrent > 0 || (this.use.mode === undefined && this.ticket !== "");
  }

  /** Follows the end of the guard. */
  end(): void {
    this.hasEnded = true;
    if (!this.isLent) this.release();
  }

  /** Follows the borrower's report, so that the next borrower's question does too. */
  takeBack(): void {
    this.isLent = false;
    if (this.hasEnded) this.release();
  }

  private release(): void {
    this.count(-1);
    this.holder?.release(this.service, this.ticket);
    this.parent?.takeBack();
  }

  private count(change: 1 | -1): void {
    if (this.parent?.use !== this.use) this.use.idleSlots += change;
  }
}
