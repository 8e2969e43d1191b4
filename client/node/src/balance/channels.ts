// Follows requests to their connections through undici's diagnostics channels, which work with every dispatcher.

import { subscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";

import { text } from "../base/shape";
import { isFailure, outcomeOfStatus } from "../outcome/outcome";
import { BalancedCall } from "./call";
import { HttpConnection } from "./connection";

interface Message {
  readonly request: { readonly origin: unknown; readonly method: string; readonly path: string };
  readonly socket: Socket;
  readonly connector: object;
  readonly response: { readonly statusCode: number };
}

const calls = new WeakMap<object, BalancedCall>();
const connections = new WeakMap<object, HttpConnection>();
/** A request that has waited in a pool's queue has lost its context. The pool is known by its connector. */
const connectors = new WeakMap<Socket, object>();
const users = new WeakMap<object, HttpConnection["user"]>();
/** The ends of the open tunnels through proxies. A TLS socket inside one is another object with the same ends. */
const tunnels = new Set<string>();
let isSubscribed = false;

export function followRequests(): void {
  if (isSubscribed) return;
  isSubscribed = true;
  subscribe("undici:request:create", onCreate);
  subscribe("undici:client:connected", onConnect);
  subscribe("undici:client:sendHeaders", onSend);
  subscribe("undici:request:headers", onResponse);
  subscribe("undici:request:trailers", onEnd);
}

function onCreate(message: unknown): void {
  const { request } = message as Message;
  const call = BalancedCall.here();
  if (call?.claim(originOf(request))) calls.set(request, call);
}

function onConnect(message: unknown): void {
  const { socket, connector } = message as Message;
  connectors.set(socket, connector);
}

function onSend(message: unknown): void {
  const { request, socket } = message as Message;
  if (request.method === "CONNECT") {
    const ends = endsOf(socket);
    if (!tunnels.has(ends)) socket.once("close", () => tunnels.delete(ends));
    tunnels.add(ends);
  }
  const isProxied = !request.path.startsWith("/") || (tunnels.size > 0 && tunnels.has(endsOf(socket)));
  if (isProxied) return;
  const connection = HttpConnection.of(socket);
  connection.inFlight++;
  connections.set(request, connection);
  calls.get(request)?.sent(connection);
  const connector = connectors.get(socket);
  if (!connector || connection.pooled) return;
  if (connection.user) users.set(connector, connection.user);
  else if (users.get(connector)?.origin === originOf(request)) connection.user = users.get(connector);
}

function onResponse(message: unknown): void {
  const { request, response } = message as Message;
  if (response.statusCode >= 200) calls.get(request)?.responded(response.statusCode);
  // The connection must be retired before it is free. A request that has waited in a queue has no call.
  const outcome = outcomeOfStatus(response.statusCode);
  if (isFailure(outcome)) connections.get(request)?.judge(outcome);
}

function onEnd(message: unknown): void {
  const { request } = message as Message;
  const call = calls.get(request);
  if (call) call.isReceived = true;
  // An upgraded connection belongs to the application.
  if (!text(request, "upgrade")) connections.get(request)?.endRequest();
  // The quick collections of V8 would keep the values.
  calls.delete(request);
  connections.delete(request);
}

function originOf(request: Message["request"]): string {
  return text(request.origin, "origin") || text(request, "origin");
}

function endsOf({ localPort, remoteAddress, remotePort }: Socket): string {
  return [localPort, remoteAddress, remotePort].join();
}
