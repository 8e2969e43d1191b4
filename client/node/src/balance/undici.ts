// Takes requests over from the default dispatcher of fetch, and borrows its client and connector.
//
// Passing a `dispatcher` would replace one that a `Request` or a wrapper of fetch holds, which cannot be seen. A request
// that reaches the default dispatcher has no other. Its classes also match the built-in fetch, unlike those of a package.
//
// undici has no public way to read a dispatcher's options, so this file reads its symbols. A dispatcher of any other
// shape is left alone.

import type { EventEmitter } from "node:events";
import type { Socket } from "node:net";
import { isDeepStrictEqual } from "node:util";

import { isObject, property } from "../base/shape";

export interface DispatchOptions {
  readonly origin: string | URL;
  readonly allowH2?: boolean;
}

export interface Dispatcher extends EventEmitter {
  readonly closed: boolean;
  readonly destroyed: boolean;
  /** Returns false if it is busy until the event `drain`. */
  dispatch: (options: DispatchOptions, handler: object) => boolean;
  close(callback: () => void): void;
}

/** A connector dials `hostname`, and takes the name for TLS from other fields. */
export interface Target {
  readonly hostname: string;
  readonly protocol: string;
  readonly port: string;
}

export type OnConnect = (...result: [error: Error] | [error: null, socket: Socket]) => void;
export type Connector = (target: Target, callback: OnConnect) => Socket;
/** Creates the dispatcher of a single connection. */
export type ClientFactory = (origin: string, options: object) => Dispatcher;
/** Returns whether it has taken the request. */
export type Interceptor = (options: DispatchOptions, handler: object) => boolean;

const GLOBALS = [Symbol.for("undici.globalDispatcher.1"), Symbol.for("undici.globalDispatcher.2")];

const inspected = new WeakSet<object>();

/** Gives each global dispatcher without settings one interceptor. */
export function interceptDefault(create: (factory: ClientFactory) => Interceptor): void {
  // Node creates its dispatcher when a class of fetch is first read.
  property(globalThis, "Response");
  for (const key of GLOBALS) {
    const agent = property(globalThis, key) as Dispatcher | undefined;
    if (!isObject(agent) || inspected.has(agent)) continue;
    inspected.add(agent);
    const factory = defaultFactoryOf(agent);
    if (!factory) continue;
    const intercept = create(factory);
    const prototype = Object.getPrototypeOf(agent) as Dispatcher;
    agent.dispatch = (options, handler) =>
      (!agent.closed && !agent.destroyed && intercept(options, handler)) ||
      prototype.dispatch.call(agent, options, handler);
  }
}

export function connectorOf(client: Dispatcher): Connector {
  return internal(client, "connector") as Connector;
}

function defaultFactoryOf(agent: Dispatcher): ClientFactory | undefined {
  try {
    if (!isDefault(agent)) return undefined;
    const create = internal(agent, "factory") as ClientFactory;
    const factory: ClientFactory = (origin, options) => create(origin, { ...options, connections: 1 });
    // A client connects only for a request.
    return typeof connectorOf(factory("http://localhost", {})) === "function" ? factory : undefined;
  } catch {
    // The constructors of other dispatchers need arguments.
    return undefined;
  }
}

/** Whether it equals `new Agent()`. A subclass, a composed dispatcher and one with listeners do not. */
function isDefault(agent: Dispatcher): boolean {
  const prototype = Object.getPrototypeOf(agent) as object;
  if (!internal(prototype, "dispatch") || !internal(agent, "factory") || !internal(agent, "options")) return false;
  if (agent.dispatch !== property(Object.getPrototypeOf(prototype), "dispatch")) return false;
  if (!Object.isExtensible(agent) || agent.eventNames().length > 0) return false;
  const plain = new (agent.constructor as new () => object)();
  return ["factory", "options"].every((name) => isDeepStrictEqual(internal(agent, name), internal(plain, name)));
}

function internal(owner: object, name: string): unknown {
  const key = Object.getOwnPropertySymbols(owner).find(({ description }) => description === name);
  return key && property(owner, key);
}
