// Copies a result, so that no caller can change what the cache holds. `structuredClone` would strip objects of their classes.

import { types } from "node:util";

import { hasMethod, isObject } from "../base/shape";

/** The estimated size of a number, a reference or an empty object. */
const WORD_BYTES = 8;

export class Snapshot {
  readonly value: unknown;
  bytes = 0;
  private readonly copies = new Map<object, unknown>();

  /** Throws if the value is too large, or a part of it can be read only once. */
  constructor(
    value: unknown,
    private readonly bytesMax = Infinity,
  ) {
    this.value = this.copy(value);
  }

  private copy(value: unknown): unknown {
    this.bytes += sizeOf(value);
    if (this.bytes > this.bytesMax) throw new RangeError("it exceeds max_bytes");
    if (!isObject(value)) return value;
    if (Buffer.isBuffer(value)) return Buffer.from(value);
    if (types.isTypedArray(value) || types.isArrayBuffer(value)) return value.slice(0);
    if (types.isDate(value)) return new Date(value);
    if (isOneShot(value)) throw new TypeError("it can be read only once");
    return this.copies.get(value) ?? this.copyMembers(value);
  }

  private copyMembers(value: object): object {
    const empty = emptyLike(value);
    this.copies.set(value, empty ?? value);
    if (types.isMap(value) || types.isSet(value)) {
      for (const [key, member] of value.entries()) {
        if (empty instanceof Set) empty.add(this.copy(member));
        else {
          const entry = [this.copy(key), this.copy(member)] as const;
          if (empty instanceof Map) empty.set(...entry);
        }
      }
    }
    for (const [key, member] of Object.entries(value)) {
      if (!Array.isArray(value)) this.bytes += key.length;
      // An assignment would treat the key `__proto__` as the prototype.
      const field = { value: this.copy(member), enumerable: true, writable: true, configurable: true };
      if (empty) Object.defineProperty(empty, key, field);
    }
    return empty ?? value;
  }
}

function sizeOf(value: unknown): number {
  if (typeof value === "string") return Buffer.byteLength(value);
  if (!isObject(value)) return WORD_BYTES;
  if (value instanceof Blob) return value.size;
  return ArrayBuffer.isView(value) || types.isArrayBuffer(value) ? value.byteLength : WORD_BYTES;
}

function isOneShot(value: object): boolean {
  const isIterator = hasMethod(value, "next") && hasMethod(value, Symbol.iterator);
  return isIterator || hasMethod(value, Symbol.asyncIterator) || ("bodyUsed" in value && hasMethod(value, "text"));
}

/** Returns nothing for an instance of another class, whose private fields cannot be copied. */
function emptyLike(value: object): object | undefined {
  const type = Object.getPrototypeOf(value) as object | null;
  if (type === Map.prototype) return new Map();
  if (type === Set.prototype) return new Set();
  if (Array.isArray(type)) return [];
  return type === null || Object.getPrototypeOf(type) === null ? (Object.create(type) as object) : undefined;
}
