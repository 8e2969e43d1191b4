// Which errors the cache answers, where that is specific to Node. The conformance suite has the common rules.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";

import axios from "axios";
import { FakeClient, guardFetch, outcomeOfError } from "breakerd";

const errorWith = (fields) => Object.assign(new Error("no access"), fields);
const lost = errorWith({ code: "ECONNRESET" });

/** Caches a result, and returns whether it answers the call. Otherwise the call must have evicted it. */
async function isAnswered(call, options) {
  const client = new FakeClient();
  client.cacheResponses("pay", 600_000);
  const isCached = (work, chosen) =>
    client
      .service("pay")
      .guardWithPolicy("key", () => work(client), chosen)
      .then(
        ({ source }) => source === "cached",
        () => false,
      );
  await isCached(() => "salaries");
  const answered = await isCached(call, options);
  assert.equal(await isCached(() => Promise.reject(lost)), answered);
  return answered;
}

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

test("the cache answers only errors that are attributed to the service", async () => {
  const cases = [
    [true, errorWith({ cause: lost })],
    [true, errorWith({ code: "DEPTH_ZERO_SELF_SIGNED_CERT" })],
    [true, errorWith({ code: "53300" })],
    [true, new AggregateError([lost, errorWith({ status: 503 })])],
    [false, errorWith({})],
    [false, "no access"],
    [false, errorWith({ code: "EACCES", cause: lost })],
    [false, errorWith({ status: 403, cause: lost })],
    [false, errorWith({ code: "42501" })],
    [false, errorWith({ digest: "NEXT_HTTP_ERROR_FALLBACK;403" })],
    [false, new AggregateError([lost, errorWith({})])],
    [false, new AggregateError([lost, errorWith({ status: 403 })])],
    [false, new SuppressedError(errorWith({}), lost)],
  ];
  for (const [index, [expected, error]] of cases.entries())
    assert.equal(await isAnswered(() => Promise.reject(error)), expected, `case ${index}`);
});

test("classify marks an error, unless it only repeats the default", async () => {
  const deny = () => Promise.reject(errorWith({}));
  const classify = () => ({ result: "failure" });
  assert.equal(await isAnswered(deny, { classify }), true);
  assert.equal(await isAnswered((client) => client.service("pay").guard(deny, { classify })), true);
  assert.equal(await isAnswered(deny, { classify: (error) => outcomeOfError(error) }), false);
});

test("a result does not hide an inner guard's denial", async () => {
  for (const error of [lost, errorWith({})]) {
    const call = (client) => client.service("pay").guard(() => Promise.reject(error), { fallback: () => "nothing" });
    assert.equal(await isAnswered(call), error === lost);
  }
});

test("the failures of real clients are answered, but no denial", async (t) => {
  const reply = (status) => (socket) =>
    socket.end(`HTTP/1.1 ${status} X\r\nContent-Length: 0\r\nConnection: close\r\n\r\n`);
  const urls = {
    403: await serve(t, reply(403)),
    503: await serve(t, reply(503)),
    reset: await serve(t, (socket) => socket.resetAndDestroy()),
    cut: await serve(t, (socket) => socket.end("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\ncut")),
    garbage: await serve(t, (socket) => socket.end("garbage\r\n\r\n")),
    tls: (await serve(t, reply(200))).replace("http", "https"),
    timeout: await serve(t, () => undefined),
    refused: await serve(t),
  };
  const read = async (get, url) => {
    const response = await get(url, { signal: AbortSignal.timeout(1000) });
    if (response.status === 403) throw new Error("no access");
    if (!response.ok) throw Object.assign(new Error("no price"), { status: response.status });
    return response.text();
  };
  const clients = {
    fetch: (url) => read(fetch, url),
    guardFetch: (url, client) => read(guardFetch(client), url).catch(() => Promise.reject(errorWith({}))),
    axios: (url) => axios.get(url, { timeout: 1000, proxy: false }),
  };
  for (const [name, get] of Object.entries(clients))
    for (const [ending, url] of Object.entries(urls))
      assert.equal(await isAnswered((client) => get(url, client)), ending !== "403", `${name}: ${ending}`);
});
