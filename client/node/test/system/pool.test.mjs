// The reserve of workers: how calls take and free a worker.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { Client } from "breakerd";

import { elapse, passDuring, passUntil } from "../clock.mjs";
import { noTimerIsLeft, startAgent } from "../support.mjs";
import { until } from "../until.mjs";

/** Starts a client with four workers, of which `pay` gets three. `running` has the functions that end its calls. */
async function startPool(context, options) {
  const agent = await startAgent(context, { workers: 4, ...options });
  const running = [];
  const hold = (options) => agent.pay.guard(() => new Promise((end) => running.push(end)), options);
  return { ...agent, running, hold, pool: agent.client.agent.pool };
}

test("the pool follows the last limits, and reports its rejections", async (context) => {
  const { client, hold, running, verbs, send, kill, pool } = await startPool(context);
  const reports = [];
  verbs.pool = (...fields) => reports.push(fields.slice(0, 7).join());
  for (let call = 0; call < 3; call++) hold();
  const reason = "slow calls hold 3 of 4 workers, and the rest are reserved";
  await assert.rejects(passDuring(hold()), {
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

test("the pool's queue allows cancelling, alternates names and releases a settled fan-out", async (context) => {
  const { client, send, pool } = await startPool(context, { workers: 16 });
  send("limits\tpay\tenforce\t0\t3000\t60000000\t0");
  await client.flush();
  const started = [];
  const call = (name) => {
    const permit = client.service(`pay/${name}`).permit();
    permit.acquire().then(() => started.push(name));
    return () => permit.report({ result: "cancelled" });
  };
  // The prompt name `pay` keeps the twelfth worker.
  const cancels = [..."abababababa", ..."aaab"].map(call);
  await until(() => started.length === 11);
  for (const index of [11, 0, 1]) cancels[index]();
  await until(() => started.length === 13);
  assert.deepEqual(started.slice(11), ["a", "b"]);
  [..."abab"].forEach(call);
  assert.deepEqual([pool.total, pool.waiting], [11, 5]);
  call("a");
  assert.deepEqual([pool.total, pool.waiting], [11, 6]);
  await passUntil(() => pool.waiting === 0);
  assert.deepEqual([pool.total, pool.waiting], [17, 0]);
  await noTimerIsLeft();
});

test("a new service awaits, adopts and reports the agent's first limits", async (context) => {
  for (const [line, learned] of [["limits new off 0 50 2000 7", "50,2000,7"], ["limits new off 0", "0,0,0"], []]) {
    const { client, pool, verbs } = await startPool(context);
    for (let call = 0; call < 4; call++) client.service("new").guard(() => new Promise(() => {}));
    assert.equal(pool.waiting, 1);
    if (line) client.agent.receive(line.split(" "));
    else await passUntil(() => pool.waiting === 0);
    assert.equal(pool.total, 4);
    if (!learned) continue;
    client.agent.receive("limits new off 0 99 1 1".split(" "));
    const reports = [];
    verbs.pool = (...fields) => reports.push(fields.join());
    await passUntil(() => reports.includes(`4,option,0,0,4,0,0,${learned}`));
  }
});

test("a name's first answer counts in an ample pool", async (context) => {
  const { client, pay, pool } = await startPool(context, { workers: 1000, isAway: true });
  await client.flush();
  for (let call = 0; call < 40; call++) pay.guard(() => new Promise(() => {}));
  await pay.guard(nextTurn);
  assert.equal(pool.services.get("pay").reserve.learned[0], 1);
});

test("nested names of a service count once", async (context) => {
  const { client, pool } = await startPool(context);
  const counts = () => [pool.total, pool.services.get("pay").held];
  const nest = ([name, ...inner]) => (name ? client.service(name).guard(() => nest(inner)) : counts());
  assert.deepEqual(await nest(["pay/a", "pay/b", "page", "pay/c"]), [1, 1]);
  assert.deepEqual(counts(), [0, 0]);
});

test("services are forgotten with their names", async (context) => {
  const { client, pool } = await startPool(context);
  for (let name = 0; name < 17_000; name++) client.agent.tally(`${name}/a`);
  assert.equal(pool.services.size, 16_384);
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

test("a call frees its worker if evaluating its result, error or callback throws", async (context) => {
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

/** Two tables share ten connections. Twenty calls to `db/orders` hang until `unlock` is called. */
async function lockOrders(context) {
  const client = new Client({ socket: "/nonexistent/agent.sock", logger: { warn() {}, info() {} } });
  context.after(() => client.close());
  await client.flush();
  client.service("db", { pool: 10 });
  const products = client.service("db/products");
  await client.service("db/orders").guard(nextTurn);
  await products.guard(nextTurn);
  let unlock;
  const lock = new Promise((resolve) => (unlock = resolve));
  const query = (table) =>
    client
      .service(table)
      .guard(() => lock)
      .then(
        () => "ok",
        (error) => error.reason,
      );
  return { client, products, unlock, query, orders: Array(20).fill("db/orders").map(query), pool: client.agent.pool };
}

test("a locked name is rejected while another of its pool answers", async (context) => {
  const { client, products, unlock, orders, pool } = await lockOrders(context);
  await passUntil(() => products.guard(nextTurn).then(() => pool.waiting === 0));
  unlock();
  const reason = "slow calls hold 7 of 10 connections, and the rest are reserved";
  assert.deepEqual(await Promise.all(orders), [...Array(7).fill("ok"), ...Array(13).fill(reason)]);
  assert.match(client.agent.tally("db/orders").use.takeReport("db/orders"), /\t0\t10\n$/);
  for (const pool of [0, 1.5, "10", 1_000_001]) assert.throws(() => client.service("db", { pool }), RangeError);
});

test("a restart that the service's pool rides out loses no call", async (context) => {
  const { unlock, query, orders, pool } = await lockOrders(context);
  const reads = Array(20).fill("db/products").map(query);
  await elapse(1000);
  assert.deepEqual([pool.total, pool.waiting], [9, 31]);
  unlock();
  assert.deepEqual(await Promise.all([...orders, ...reads]), Array(40).fill("ok"));
});
