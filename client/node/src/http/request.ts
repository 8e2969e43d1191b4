// Reads and copies the arguments of fetch without changing their meaning.

import { hasMethod, isObject, property } from "../base/shape";

export type Input = Parameters<typeof fetch>[0];

/** fetch also finds these on a prototype, as when the options are a `Request`. */
const OPTIONS = [
  ...["method", "headers", "body", "referrer", "referrerPolicy", "mode", "credentials", "cache", "redirect"],
  ...["integrity", "keepalive", "signal", "window", "duplex", "priority", "dispatcher"],
];

export function requestIn(input: Input): Request | undefined {
  return isObject(input) && "url" in input ? input : undefined;
}

/** Returns the URL of a request, unless it is invalid or names no server. */
export function urlOf(input: Input): URL | undefined {
  try {
    const url = new URL(requestIn(input)?.url ?? (input as string | URL));
    return url.protocol === "data:" || url.protocol === "blob:" ? undefined : url;
  } catch {
    return undefined;
  }
}

/** Reads a header by its lower-case name. Unlike `new Headers`, it neither validates the headers nor uses up an iterator. */
export function headerOf(headers: unknown, name: string): string | undefined {
  const isList = Array.isArray(headers) || (hasMethod(headers, "get") && hasMethod(headers, Symbol.iterator));
  const pairs = isList ? [...(headers as Iterable<unknown>)] : Object.entries(headers ?? {});
  const pair = pairs.find((each) => String(property(each, 0)).toLowerCase() === name);
  return pair === undefined ? undefined : String(property(pair, 1));
}

/** Returns the options with some of them replaced. */
export function withOptions(input: Input, init: RequestInit | undefined, changes: object): RequestInit {
  const given = OPTIONS.map((name) => [name, property(init, name)] as const).filter(([, value]) => value !== undefined);
  // Any option resets the referrer of a `Request`.
  const request = given.length === 0 ? requestIn(input) : undefined;
  const kept = request && keepsReferrer() && { referrer: request.referrer, referrerPolicy: request.referrerPolicy };
  return { ...kept, ...Object.fromEntries([...Object.entries(init ?? {}), ...given]), ...changes };
}

let isReferrerKept: boolean | undefined;

/** Whether fetch keeps the referrer of a `Request` without options. That depends on the version of undici. */
function keepsReferrer(): boolean {
  return (isReferrerKept ??= new Request(new Request("data:,", { referrer: "" })).referrer === "");
}

/** Copies the arguments of a call that has to wait. fetch reads them at once, so its caller may reuse them. */
export function snapshot(input: Input, init: RequestInit | undefined): [Input, RequestInit | undefined] {
  const copies = {
    ...(init?.headers && { headers: copy(init.headers) }),
    ...(init?.body && { body: copy(init.body) }),
  };
  return [input instanceof URL ? new URL(input) : input, isObject(init) ? withOptions(input, init, copies) : init];
}

function copy(value: unknown): unknown {
  if (value instanceof Headers) return new Headers(value);
  if (value instanceof URLSearchParams) return new URLSearchParams(value);
  if (value instanceof ArrayBuffer) return value.slice(0);
  if (ArrayBuffer.isView(value)) return Buffer.from(new Uint8Array(value.buffer, value.byteOffset, value.byteLength));
  if (Array.isArray(value)) return value.map(copy);
  if (value instanceof FormData) {
    const form = new FormData();
    for (const [name, field] of value) form.append(name, field);
    return form;
  }
  const isRecord =
    isObject(value) && Object.getPrototypeOf(value) === Object.prototype && !(Symbol.asyncIterator in value);
  return isRecord ? { ...value } : value;
}
