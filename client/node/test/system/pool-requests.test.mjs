// How the pool counts the calls of a request scope.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { withRequest } from "breakerd";

import { Scope } from "../../dist/pool/scope.js";
import "../clock.mjs";
import { startAgent } from "../support.mjs";
import { HOUR_MS, until } from "../until.mjs";

/** Starts a client that rejects no call to `pay` during a test. `running` has the functions that end its calls. */
async function startPool(context, workers) {
  const { client, send } = await startAgent(context, { workers });
  send("limits\tpay\tenforce\t0\t3000\t60000000\t0");
  await client.flush();
  const running = [];
  const hold = (name, options) => client.service(name).guard(() => new Promise((end) => running.push(end)), options);
  const request = (name, calls) => withRequest(() => Promise.all(Array.from({ length: calls }, () => hold(name))));
  /** Returns the counts other than zero that a new call without a scope sees. */
  const seen = (name) => {
    const usage = Object.entries(client.agent.tally(name).use.usage(undefined, 0));
    return Object.fromEntries(usage.filter(([key, count]) => count && key !== "workers"));
  };
  const { pool } = client.agent;
  const release = () =>
    until(() => {
      for (const end of running.splice(0)) end();
      return pool.total + pool.waiting === 0;
    });
  return { client, running, hold, request, seen, release, pool };
}

test("the parallel calls of a request hold one worker, also in an ample pool", async (context) => {
  const { client, request, seen, release } = await startPool(context, 16);
  await client.service("pay").guard(nextTurn);
  const { use } = client.agent.tally("pay");
  assert.ok(use.isAmple);
  for (let number = 0; number < 12; number++) request("pay", 4);
  assert.deepEqual(seen("pay"), { total: 12, own: 12, endpoint: 12, scoped: 12, parallel: 36 });
  assert.equal(use.fullness, "12 of 16 workers");
  await release();
  assert.deepEqual(seen("pay"), {});
});

test("a request that has got a worker does not wait behind others", async (context) => {
  const { client, hold, seen, release, pool } = await startPool(context, 16);
  const [scope, leaving] = [new Scope(), new AbortController()];
  const first = client.service("pay").permit();
  await first.acquire();
  for (let call = 0; call < 11; call++) hold("pay");
  scope.run(() => hold("pay"));
  const other = withRequest(() => hold("pay", { signal: leaving.signal }));
  scope.run(() => hold("pay"));
  const held = { total: 12, own: 12, endpoint: 12 };
  assert.deepEqual(seen("pay"), { ...held, waiting: 2, ownWaiting: 2, scopedWaiting: 2 });
  first.report({ result: "cancelled" });
  assert.equal(pool.waiting, 1);
  scope.run(() => hold("pay"));
  leaving.abort();
  await assert.rejects(other, { name: "AbortError" });
  assert.deepEqual(seen("pay"), { ...held, scoped: 1, parallel: 2 });
  await release();
  assert.deepEqual(seen("pay"), {});
});

test("a request does not wait behind background calls", async (context) => {
  const { client, hold, request, seen, release } = await startPool(context, 4);
  await client.service("pay/b").guard(nextTurn);
  for (let call = 0; call < 4; call++) hold("pay/a");
  request("pay/a", 1);
  assert.deepEqual([seen("pay/a").scoped, seen("pay/a").waiting], [1, 2]);
  await release();
});

test("nested guards, streams, waits and calls that outlive their scope keep it exact", async (context) => {
  const { client, hold, running, seen, release } = await startPool(context, 16);
  const [scope, stream] = [new Scope(), client.service("pay/b").permit()];
  await scope.run(async () => {
    client.service("pay/a").guard(() => client.service("page").guard(() => hold("pay/b")));
    client.service("pay/b", { waitMs: HOUR_MS }).guard(() => new Promise((end) => running.push(end)));
    await stream.acquire();
    await until(() => running.length === 2);
  });
  scope.end();
  const one = { total: 1, own: 1, endpoint: 1, scoped: 1 };
  assert.deepEqual(seen("pay/b"), { ...one, parallel: 2 });
  stream.expectStream();
  assert.deepEqual(seen("pay/b"), { ...one, parallel: 1 });
  stream.established();
  await release();
  assert.deepEqual(["pay/a", "pay/b", "page"].map(seen), [{}, {}, {}]);
  assert.equal(scope.calls.more.size, 0);
});

test("a service's own pool counts each call of a request", async (context) => {
  const { client, request, seen, release, pool } = await startPool(context, 8);
  client.service("pay", { pool: 10 });
  const sibling = () => withRequest(() => client.service("pay/b").guard(nextTurn));
  await sibling();
  const calls = request("pay/a", 8);
  await sibling();
  assert.deepEqual([client.agent.tally("pay/a").use.held, pool.waiting], [7, 1]);
  assert.deepEqual(seen("pay/a"), { total: 1, own: 1, endpoint: 1, scoped: 1, parallel: 6, hasPool: true });
  await release();
  await calls;
  assert.deepEqual(seen("pay/a"), { hasPool: true });
});
