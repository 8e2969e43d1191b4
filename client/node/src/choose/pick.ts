// The rules that pick an index of a list. There is none if every weight is zero.

export interface Weight {
  /** From 0 to 1. */
  readonly value: number;
  /** Whether an ordered list leaves the instance. */
  readonly isFailing: boolean;
  /** Whether its calls need its own breaker. */
  readonly isGuarded: boolean;
}

export const FULL: Weight = { value: 1, isFailing: false, isGuarded: false };
export const GUARDED: Weight = { ...FULL, isGuarded: true };
export const REJECTING: Weight = { ...GUARDED, value: 0 };

export interface Candidates {
  readonly size: number;
  weight(index: number): Weight;
  inFlight(index: number): number;
}

export function pickInOrder(list: Candidates): number | undefined {
  let firstFailing: number | undefined;
  for (let index = 0; index < list.size; index++) {
    const { value, isFailing } = list.weight(index);
    if (value === 0) continue;
    if (!isFailing || (list.inFlight(index) === 0 && Math.random() < value)) return index;
    firstFailing ??= index;
  }
  return firstFailing;
}

/** Accepts two random instances by their weights, and takes the less busy one. A spread call takes any. */
export function pickAny(list: Candidates, isSpread: boolean): number | undefined {
  // The shuffle stores only the positions that it has changed.
  const moved = new Map<number, number>();
  let accepted: number | undefined;
  let drawn: number | undefined;
  let total = 0;
  for (let left = list.size; left > 0; left--) {
    const position = Math.floor(Math.random() * left);
    const index = moved.get(position) ?? position;
    moved.set(position, moved.get(left - 1) ?? left - 1);
    const { value } = list.weight(index);
    if (value === 0) continue;
    if (isSpread) return index;
    if (Math.random() < value) {
      if (accepted !== undefined) return list.inFlight(index) < list.inFlight(accepted) ? index : accepted;
      accepted = index;
    } else {
      total += value;
      if (Math.random() < value / total) drawn = index;
    }
  }
  return accepted ?? drawn;
}
