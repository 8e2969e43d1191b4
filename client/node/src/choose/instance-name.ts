// The name under which an instance is reported.

import { addressOf, addressOfRecord, trim } from "./address";

const NAME_BYTES_MAX = 128;

/** Returns one segment with what may be shown of a list's entry. It is empty if that is nothing. */
export function nameOf(entry: string): string {
  const name = segment(addressOf(entry));
  if (Buffer.byteLength(name) <= NAME_BYTES_MAX) return name;
  if (!name.includes("~") && !mayHavePassword(entry)) return cut(name, NAME_BYTES_MAX);
  // The hash keeps long addresses apart, and is the same on all hosts.
  const suffix = `~${fnv1a(name).toString(16).padStart(16, "0")}`;
  return cut(name, NAME_BYTES_MAX - suffix.length) + suffix;
}

/** Whether the name may omit what distinguishes two hosts. A cut can remove a character of four bytes. */
export function isAbridged(entry: string, name: string): boolean {
  return !name || mayHavePassword(entry) || Buffer.byteLength(name) > NAME_BYTES_MAX - 4;
}

function mayHavePassword(entry: string): boolean {
  return /[@=]/.test(entry) || addressOfRecord(entry) !== undefined;
}

function segment(address: string): string {
  return trim(address, "/").replace(/[/*\p{White_Space}\p{Cc}\p{Cs}]/gu, "_");
}

function cut(name: string, bytes: number): string {
  return name.slice(0, new TextEncoder().encodeInto(name, new Uint8Array(bytes)).read);
}

function fnv1a(name: string): bigint {
  let state = 0xcbf29ce484222325n;
  for (const byte of Buffer.from(name)) state = BigInt.asUintN(64, (state ^ BigInt(byte)) * 0x100000001b3n);
  return state;
}
