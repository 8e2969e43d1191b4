// The caller of the suite for HTTP adapters, whose commands tests/adapters/callers.py describes. Its argument is `fetch`
// or `agent`. The agent is used through axios, or through got for a case of retries.

import https from "node:https";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";

import axios from "axios";
import got from "got";

import { Client, guardAgent, guardFetch, rejectionOf } from "../dist/index.js";

const PIECE = 65_536;
const unread = [];
const callers = new Map();

function* pieces(length) {
  for (let at = 0; at < length; at += PIECE) yield Buffer.alloc(Math.min(PIECE, length - at), "x");
}

async function lengthOf(body, read, pause) {
  let length = 0;
  if (pause) await sleep(Number(pause));
  for await (const piece of body) {
    if (read === "first") break;
    if (read && Buffer.from(piece).includes("error")) throw new Error("an error event");
    if (pause && !length) await sleep(Number(pause));
    length += piece.length;
  }
  return length;
}

/** Node's own undici has no export, but its first request leaves an instance of its `Agent` in this global. */
async function limitedDispatcher(connections) {
  await fetch("data:,");
  const own = globalThis[Symbol.for("undici.globalDispatcher.2")];
  return new own.constructor({ connections });
}

const kinds = {
  async fetch({ pool, retries, guard }, client, options) {
    if (retries) return undefined;
    const dispatcher = pool && (await limitedDispatcher(Number(pool)));
    const create = () => (client ? guardFetch(client, { fetch, ...options }) : fetch);
    const shared = create();
    return async ({ url, method, body, signal }) => {
      const response = await (guard ? create() : shared)(url, { method, body, signal, dispatcher, duplex: "half" });
      return { status: response.status, body: response.body, close: () => response.body.cancel(), response };
    };
  },

  agent({ http2, pool, retries, guard }, client, options) {
    if (http2 === "1") return undefined;
    const own = new https.Agent({ keepAlive: true, maxSockets: pool && Number(pool) });
    const create = () => (client ? guardAgent(client, own, options) : own);
    create();
    return async ({ url, method, body, signal, timeout }) => {
      const agent = guard ? create() : own;
      if (retries) {
        const retry = { calculateDelay: ({ attemptCount }) => (attemptCount <= 2 ? 1 : 0) };
        const response = await got(url, { agent: { https: agent }, retry, timeout: { request: timeout } });
        return { status: response.statusCode, body: [response.rawBody] };
      }
      const settings = { httpsAgent: agent, responseType: "stream", validateStatus: null, proxy: false, timeout };
      const { status, data } = await axios({ url, method, data: body, signal, ...settings });
      return { status, body: data, close: () => data.destroy() };
    };
  },
};

const verbs = {
  async open(number, settings) {
    const workers = settings.workers && Number(settings.workers);
    const client = settings.mode === "plain" ? undefined : new Client({ workers });
    const name = settings.named && ((url) => url.searchParams.get("service"));
    const options = { balance: settings.mode === "balanced", name };
    const request = !settings.hook && (await kinds[process.argv[2]](settings, client, options));
    callers.set(number, { client, request });
    return request ? "ok" : "unsupported";
  },

  async send(_, { client, url, timeout, upload, source, read, pause, around, cancel }) {
    const body = upload && (source ? Readable.from(pieces(Number(upload))) : "x".repeat(Number(upload)));
    const caller = new AbortController();
    const timer = cancel
      ? setTimeout(() => caller.abort(), Number(cancel))
      : setTimeout(() => caller.abort(new DOMException("timed out", "TimeoutError")), Number(timeout));
    const call = async () => {
      const request = { url, method: upload ? "POST" : "GET", body, signal: caller.signal, timeout: Number(timeout) };
      const reply = await callers.get(client).request(request);
      if (read === "never") unread.push(reply);
      if (read === "none") await reply.close();
      const isUnread = read === "never" || read === "none";
      return `answered ${reply.status} ${isUnread ? 0 : await lengthOf(reply.body, read, pause)}`;
    };
    try {
      const service = around && callers.get(client).client?.service(around);
      return await (service ? service.guard(call) : call());
    } catch (error) {
      return `${rejectionOf(error) ? "rejected" : "failed"} ${JSON.stringify(`${error} ${error.cause ?? ""}`)}`;
    } finally {
      clearTimeout(timer);
    }
  },

  async close(_, { client }) {
    await callers.get(client).client?.close();
    callers.delete(client);
    return "ok";
  },
};

createInterface({ input: process.stdin })
  .on("line", async (line) => {
    const [number, verb, ...words] = line.split(" ");
    console.log(number, await verbs[verb](number, Object.fromEntries(words.map((word) => word.split(/=(.*)/)))));
  })
  .on("close", () => process.exit());
