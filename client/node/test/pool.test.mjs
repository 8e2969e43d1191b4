// The reserve of workers: its rule, and how calls take and free a worker.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { Client } from "breakerd";

import { Reserve } from "../dist/reserve.js";
import { noTimerIsLeft, startAgent, until } from "./support.mjs";

/** Starts a client with four workers, of which `pay` gets three. `running` has the functions that end its calls. */
async function startPool(context, options) {
  const agent = await startAgent(context, { workers: 4, revision: 2, ...options });
  const running = [];
  const hold = (options) => agent.pay.guard(() => new Promise((end) => running.push(end)), options);
  return { ...agent, running, hold, pool: agent.client.agent.pool };
}

test("the reserve makes calls wait, rejects them, and tries again", () => {
  const usage = (own) => ({ workers: 32, total: own, own });
  let reserve = new Reserve();
  const admit = (now, own) => reserve.admit(now, usage(own));
  assert.equal(admit(0, 31), "allow");
  reserve.recordEnd(0, usage(0), true, 10);
  assert.deepEqual([admit(0, 23), admit(0, 24), admit(750, 24), admit(1500, 24)], ["allow", 750, "reject", "allow"]);
  reserve.recordSent(1500);
  assert.equal(admit(1500, 25), "reject");
  reserve.recordEnd(1510, usage(24), true, 10);
  assert.deepEqual([admit(2000, 27), admit(2000, 28)], ["allow", 2750]);

  reserve = new Reserve();
  reserve.recordEnd(0, usage(31), true, 10);
  assert.equal(admit(0, 31), "allow");
  reserve.recordEnd(1000, usage(31), false, 1000);
  assert.equal(admit(1000, 31), 1750);
});

test("the pool follows the last limits, and reports its rejections", async (context) => {
  const { client, hold, running, verbs, send, kill, pool } = await startPool(context);
  const reports = [];
  verbs.pool = (...fields) => reports.push(fields.join());
  for (let call = 0; call < 3; call++) hold();
  const reason = "slow calls hold 3 of 4 workers, and the rest are reserved";
  await assert.rejects(hold(), {
    code: "pool_full",
    state: "closed",
    evidence: "own",
    retryAfterMs: undefined,
    reason,
  });
  for (const mode of ["shadow", "off"]) {
    send(`limits\tpay\t${mode}\t6`);
    await client.flush();
    hold();
  }
  assert.deepEqual(
    reports.filter((line) => !line.endsWith("0,0")),
    ["4,option,0,0,3,1,0", "4,option,0,0,4,0,1"],
  );
  kill();
  await until(async () => !(await client.flush()));
  hold();
  await assert.rejects(hold(), { code: "max_concurrent", reason: "6 calls in flight (max_concurrent)" });
  assert.deepEqual([running.length, pool.total], [6, 6]);
});

test("an older agent turns the rule off", async (context) => {
  const { hold, running } = await startPool(context, { revision: 1 });
  for (let call = 0; call < 5; call++) hold();
  assert.equal(running.length, 5);
});

test("a waiting call can leave, and an answer releases a fan-out", async (context) => {
  const { hold, running, pool } = await startPool(context);
  const leaving = new AbortController();
  for (let call = 0; call < 8; call++) hold();
  const left = hold({ signal: leaving.signal });
  leaving.abort();
  await assert.rejects(left, { name: "AbortError" });
  assert.equal(running.length, 3);
  running.pop()();
  await nextTurn();
  assert.deepEqual([running.length, pool.total], [7, 7]);
  await noTimerIsLeft();
});

test("nested guards and quiet streams hold no further worker", async (context) => {
  const { client, pay, pool } = await startPool(context);
  await client.service("page").guard(async () => {
    assert.equal(await pay.guard(() => pay.guard(() => pool.total)), 1);
    assert.equal(pool.total, 1);
  });
  const stream = pay.permit();
  await stream.acquire();
  stream.expectStream();
  assert.equal(pool.total, 0);
  stream.established();
  assert.equal(pool.total, 0);
});

test("the size comes from the option or the environment", async (context) => {
  context.after(() => delete process.env.BREAKERD_WORKERS);
  for (const [workers, variable, ...expected] of [
    [8, "x", 8, 0],
    [undefined, " 32 ", 32, 0],
    [undefined, "", 10_000, 0],
    [undefined, "1e3", 10_000, 1],
  ]) {
    process.env.BREAKERD_WORKERS = variable;
    const { pool, warnings } = await startPool(context, { workers });
    assert.deepEqual([pool.workers, warnings.length], expected);
  }
  assert.throws(() => new Client({ socket: "absent", workers: 0 }), RangeError);
});

test("a call frees its worker if its result, its error or a callback cannot be evaluated", async (context) => {
  const { pay, pool } = await startPool(context);
  const broken = () => {
    throw new Error("broken");
  };
  for (const value of [{ status: 503, headers: { get: broken } }, new Proxy({}, { has: broken })]) {
    for (const options of [{}, { signal: new AbortController().signal, classify: broken, fallback: broken }]) {
      const [returned] = await Promise.allSettled([
        pay.guard(() => value, options),
        pay.guard(() => Promise.reject(value), options),
      ]);
      assert.equal(pool.total, 0);
      assert.equal(returned.value, value);
    }
  }
});
