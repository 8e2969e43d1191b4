// Which connections the option `balance` retires, and how it opens them.

import assert from "node:assert/strict";
import dns from "node:dns";
import { test } from "node:test";

import { startPods } from "../balance-support.mjs";
import { pass } from "../clock.mjs";
import { until } from "../until.mjs";

const turn = () => new Promise(setImmediate);

/** Returns whether a call after `act` gets a new connection. */
async function isRetiredBy(site, handle, act) {
  const usual = site.handle;
  await site.get().then(turn);
  const before = site.sockets.length;
  site.handle = handle;
  await act().then(turn, turn);
  site.handle = usual;
  await site.get().then(turn);
  return site.sockets.length > before;
}

test("a reset stream and a body that breaks off retire their connection", async (context) => {
  const site = await startPods(context, "h2", 1);
  const reset = ({ stream }) => stream.destroy(new Error("panic"));
  assert.ok(await isRetiredBy(site, reset, site.get));
  for (const type of ["text/plain", "text/event-stream"]) {
    let held;
    const begin = (_, response) => (held = response).writeHead(200, { "content-type": type }).write("a");
    const read = (response) => (reset(held), response.text());
    assert.ok(await isRetiredBy(site, begin, () => site.fetch(site.url).then(read)), type);
  }
});

test("a stream that times out retires its connection", async (context) => {
  const [site, deadline] = [await startPods(context, "h2", 1), new AbortController()];
  const begin = (_, response) => response.writeHead(200, { "content-type": "text/event-stream" }).write("a");
  const expire = (response) => (deadline.abort(new DOMException("late", "TimeoutError")), response.text());
  assert.ok(await isRetiredBy(site, begin, () => site.fetch(site.url, { signal: deadline.signal }).then(expire)));
});

test("only the cancellation of a hanging call retires its connection", async (context) => {
  const site = await startPods(context, "h2", 1);
  for (const waitMs of [10, 1000]) {
    const caller = new AbortController();
    const giveUp = () => (pass(waitMs), caller.abort());
    assert.equal(await isRetiredBy(site, giveUp, () => site.get("", { signal: caller.signal })), waitMs === 1000);
  }
  const begin = (_, response) => response.writeHead(200, { "content-type": "text/event-stream" }).write("a");
  const cancel = ({ body }) => (pass(1000), body.cancel());
  assert.equal(await isRetiredBy(site, begin, () => site.fetch(site.url).then(cancel)), false);
});

test("parallel first calls wait for no other handshake", async (context) => {
  const site = await startPods(context, "https", 1);
  site.pods[0].isFrozen = true;
  const caller = new AbortController();
  const calls = Promise.allSettled([1, 2, 3].map(() => site.get("", { signal: caller.signal })));
  await until(() => site.sockets.length === 3);
  assert.equal(dns.lookup.mock.callCount(), 3);
  caller.abort();
  await calls;
});
