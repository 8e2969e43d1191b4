// With the option `balance`, parallel calls use several HTTP/2 connections.

import assert from "node:assert/strict";
import { test } from "node:test";

import { startPods } from "../balance-support.mjs";
import { pass, passUntil } from "../clock.mjs";
import { until } from "../until.mjs";

const portOf = ({ socket }) => `${socket.localAddress} ${socket.remotePort}`;

/** Makes calls that wait for their headers until they use this many connections, and then ten more. */
async function overlap(site, connections, wait = until) {
  const [held, calls, used, usual] = [[], [], new Set(), site.handle];
  site.handle = (request, response, index) => used.add(portOf(request)) && held.push(() => response.end(`${index}`));
  for (let more = 10; more > 0; more -= used.size >= connections) {
    assert.ok(calls.push(site.get()) < 500);
    await wait(() => held.length === calls.length);
  }
  site.handle = usual;
  for (const end of held) end();
  return new Set(await Promise.all(calls));
}

test("one address gets a few connections, and then one", async (context) => {
  const site = await startPods(context, "h2", 1);
  await overlap(site, 6);
  const used = new Set();
  site.handle = (request, response) => used.add(portOf(request)) && response.end();
  for (let call = 0; call < 5; call++) await site.get();
  assert.deepEqual([site.sockets.length, used.size], [6, 1]);
});

test("each usable address gets one connection", async (context) => {
  const site = await startPods(context, "h2", 3);
  await site.weigh([1, 1, 1e-6]);
  assert.deepEqual([...(await overlap(site, 2))].sort(), ["0", "1"]);
  assert.equal(site.sockets.length, 2);
});

test("many first calls open a few connections", async (context) => {
  const site = await startPods(context, "h2", 1);
  await Promise.all(Array.from({ length: 60 }, () => site.get()));
  assert.equal(site.sockets.length, 6);
});

test("first calls wait for a slow handshake only once", async (context) => {
  const site = await startPods(context, "https", 1);
  site.pods[0].isFrozen = true;
  const caller = new AbortController();
  const calls = Promise.allSettled(Array.from({ length: 20 }, () => site.get("", { signal: caller.signal })));
  await until(() => site.sockets.length === 6);
  pass(1000);
  await until(() => site.sockets.length === 20);
  caller.abort();
  await calls;
});

test("streams add no connections", async (context) => {
  const site = await startPods(context, "h2", 1);
  site.handle = (_, response) => response.writeHead(200).write("a");
  const responses = [];
  while (responses.length < 5) responses.push(await site.fetch(site.url));
  assert.equal(site.sockets.length, 1);
  await Promise.all(responses.map(({ body }) => body.cancel()));
});

for (const fault of ["refused", "silent"])
  test(`a ${fault} further connection affects no call`, async (context) => {
    const site = await startPods(context, "h2", 1);
    await site.get();
    if (fault === "silent") site.pods[0].isFrozen = true;
    else site.pods[0].listener.close();
    await overlap(site, 1, passUntil);
    assert.match(await site.agent.results(), /^(success,? ?){11}$/);
    assert.ok(site.sockets.length <= 6, `${site.sockets.length} connections`);
  });
