// Which failures of real HTTP clients the cache answers.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";

import axios from "axios";
import { guardFetch } from "breakerd";

import { errorWith, isAnswered } from "../cache-support.mjs";
import "../clock.mjs";

async function serve(t, onRequest) {
  const server = createServer((socket) => {
    t.after(() => socket.destroy());
    socket.on("error", () => undefined).once("data", () => onRequest(socket));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${server.address().port}/`;
  if (onRequest) t.after(() => server.close());
  else await once(server.close(), "close");
  return url;
}

test("the failures of real clients are answered, but no denial", async (t) => {
  const reply = (status) => (socket) =>
    socket.end(`HTTP/1.1 ${status} X\r\nContent-Length: 0\r\nConnection: close\r\n\r\n`);
  let deadline;
  const urls = {
    403: await serve(t, reply(403)),
    503: await serve(t, reply(503)),
    reset: await serve(t, (socket) => socket.resetAndDestroy()),
    cut: await serve(t, (socket) => socket.end("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\ncut")),
    garbage: await serve(t, (socket) => socket.end("garbage\r\n\r\n")),
    tls: (await serve(t, reply(200))).replace("http", "https"),
    timeout: await serve(t, () => deadline?.abort(new DOMException("late", "TimeoutError"))),
    refused: await serve(t),
  };
  const read = async (get, url) => {
    deadline = new AbortController();
    const response = await get(url, { signal: deadline.signal });
    if (response.status === 403) throw new Error("no access");
    if (!response.ok) throw Object.assign(new Error("no price"), { status: response.status });
    return response.text();
  };
  const clients = {
    fetch: (url) => read(fetch, url),
    guardFetch: (url, client) => read(guardFetch(client), url).catch(() => Promise.reject(errorWith({}))),
    axios: (url) => axios.get(url, { timeout: url === urls.timeout ? 20 : 0, proxy: false }),
  };
  for (const [name, get] of Object.entries(clients))
    for (const [ending, url] of Object.entries(urls))
      assert.equal(await isAnswered((client) => get(url, client)), ending !== "403", `${name}: ${ending}`);
});
