// Which connections the option `balance` retires, and how it opens them.

import assert from "node:assert/strict";
import dns from "node:dns";
import { EventEmitter } from "node:events";
import { readFileSync } from "node:fs";
import { performance } from "node:perf_hooks";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Dialer } from "../../dist/balance/dialer.js";
import { Race } from "../../dist/balance/race.js";
import { Upstream } from "../../dist/balance/upstream.js";
import { startPods } from "../balance-support.mjs";
import { until } from "../support.mjs";

const { scenarios } = JSON.parse(readFileSync(new URL("../../../../tests/data/retirement.json", import.meta.url)));
const turn = () => new Promise(setImmediate);

for (const { name, steps } of scenarios)
  test(name, () => {
    const [upstream, named] = [new Upstream(), new Map()];
    let now = 0;
    for (const [index, { at_ms, on, times = 1, result, kind, took_ms = 0, retired }] of steps.entries()) {
      now = at_ms ?? now;
      let count = 0;
      for (let call = 0; call < times; call++) {
        const connection = (on && named.get(on)) || {};
        named.set(on, connection);
        if (!connection.isRetired)
          count += connection.isRetired = upstream.judge(connection, { result, kind }, took_ms, now);
      }
      assert.equal(count, retired, `step ${index}`);
    }
  });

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
  let now = Math.ceil(performance.now());
  context.mock.method(performance, "now", () => now);
  for (const waitMs of [10, 1000]) {
    const caller = new AbortController();
    const giveUp = () => ((now += waitMs), caller.abort());
    assert.equal(await isRetiredBy(site, giveUp, () => site.get("", { signal: caller.signal })), waitMs === 1000);
  }
  const begin = (_, response) => response.writeHead(200, { "content-type": "text/event-stream" }).write("a");
  const cancel = ({ body }) => ((now += 1000), body.cancel());
  assert.equal(await isRetiredBy(site, begin, () => site.fetch(site.url).then(cancel)), false);
});

test("parallel first calls wait for no other handshake", async (context) => {
  const site = await startPods(context, "https", 1);
  site.pods[0].isFrozen = true;
  const caller = new AbortController();
  const calls = Promise.allSettled([1, 2, 3].map(() => site.get("", { signal: caller.signal })));
  await until(() => site.sockets.length > 0);
  assert.equal(dns.lookup.mock.callCount(), 3);
  caller.abort();
  await calls;
});

test("slow handshakes get at most two attempts", async () => {
  for (const [connectMs, expected] of [
    [1, 2],
    [700, 1],
  ]) {
    let attempts = 0;
    const connect = (_, callback) => {
      const socket = Object.assign(new EventEmitter(), { connecting: false, destroy() {} });
      attempts++;
      sleep(700).then(() => callback(null, socket));
      return socket;
    };
    const race = new Race(["a", "b", "c", "d"].values(), { connectMs }, connect);
    const { address } = await race.run(new Promise(() => {}));
    assert.deepEqual([address, attempts, race.failures.size], ["a", expected, 0]);
  }
});

test("the connect timeout includes the lookup", async (context) => {
  context.mock.method(dns, "lookup", () => {});
  const dial = new Dialer(assert.fail, 10).dial(
    { hostname: "pay.test", protocol: "http:", port: "" },
    {},
    new Upstream(),
  );
  await assert.rejects(dial, { name: "ConnectTimeoutError", code: "UND_ERR_CONNECT_TIMEOUT" });
});
