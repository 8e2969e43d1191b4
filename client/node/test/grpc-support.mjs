// gRPC servers and calls without generated code. Messages are raw bytes.

import { promisify } from "node:util";

import grpc from "@grpc/grpc-js";

export const KINDS = ["unary", "server", "client", "bidi"];
const HANDLER_TYPES = { unary: "unary", server: "serverStream", client: "clientStream", bidi: "bidi" };

const serialize = (message) => Buffer.from(message);
const deserialize = (bytes) => bytes;

/** Starts a server. Each method is a path, a kind and a handler. */
export async function listen(methods, options) {
  const server = new grpc.Server(options);
  for (const [path, kind, handle] of methods)
    server.register(path, handle, serialize, deserialize, HANDLER_TYPES[kind]);
  const port = await promisify(server.bindAsync.bind(server))("127.0.0.1:0", grpc.ServerCredentials.createInsecure());
  return { server, port, address: `127.0.0.1:${port}` };
}

export function connect(addresses, options) {
  const direct = { "grpc.enable_http_proxy": 0, ...options };
  return new grpc.Client(`ipv4:${addresses}`, grpc.credentials.createInsecure(), direct);
}

/** Sends one message. The result is a promise of all that the caller sees, and has the `call`. */
export function invoke(channel, path, kind, message, settings = {}) {
  const { metadata = new grpc.Metadata(), ends = true, reads = true, onReply, ...options } = settings;
  const seen = { messages: [] };
  const reply = (error, value) => {
    if (error) seen.error = error;
    else seen.messages.push(value);
    onReply?.(error, value);
  };
  const method = [path, serialize, deserialize];
  const call = {
    unary: () => channel.makeUnaryRequest(...method, message, metadata, options, reply),
    server: () => channel.makeServerStreamRequest(...method, message, metadata, options),
    client: () => channel.makeClientStreamRequest(...method, metadata, options, reply),
    bidi: () => channel.makeBidiStreamRequest(...method, metadata, options),
  }[kind]();
  call.on("error", reply).on("metadata", (headers) => (seen.headers = headers));
  if (reads) call.on("data", (value) => reply(null, value));
  call.write?.(message);
  if (ends) call.end?.();
  const ended = new Promise((resolve) =>
    call.on("status", (status) => setImmediate(() => resolve({ ...seen, ...status }))),
  );
  return Object.assign(ended, { call });
}

export function orThrow({ error, messages }) {
  if (error) throw error;
  return messages.join();
}
