// Calls that wait for their permit.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { getEventListeners, getMaxListeners } from "node:events";
import { test } from "node:test";

import { guardFetch, guardRoute } from "breakerd";

import { elapse, pass, passDuring, passUntil } from "../clock.mjs";
import { noTimerIsLeft, serve, startAgent } from "../support.mjs";
import { HOUR_MS, turns, until } from "../until.mjs";

/** Starts an agent that grants `state.slots` permits at a time. */
async function startLimited(context, { code = "max_concurrent", ...options } = {}) {
  const agent = await startAgent(context, { permits: "required", waitMs: Infinity, ...options });
  const { acquire, report, used } = agent.verbs;
  const state = { slots: 0, attempts: [], calls: undefined, rejected: { waiting: 0, pool: 0, used: 0 } };
  Object.assign(agent.verbs, {
    acquire(...fields) {
      state.attempts.push(fields.join());
      if (state.slots === 0) return agent.send(`rejected\t\tpay\tclosed\t${code}\town\t60000000\tfull`);
      state.slots--;
      acquire();
    },
    report(...fields) {
      state.slots++;
      report(...fields);
    },
    used(...fields) {
      state.rejected.used += Number(fields[1]);
      used(...fields);
    },
    pool: (...fields) => (state.rejected.pool += Number(fields[5])),
    waiting(wait, calls, rejected) {
      state.calls = Number(calls);
      state.rejected.waiting += Number(rejected);
    },
  });
  return { ...agent, state };
}

test("waiters keep their order and context, and only the first asks", async (context) => {
  const { client, pay, state, reports } = await startLimited(context);
  const [storage, order, leaving] = [new AsyncLocalStorage(), [], new AbortController()];
  const first = pay.guard(assert.fail, { signal: leaving.signal });
  await passUntil(() => state.calls === 1);
  const others = client.service("pay", { waitMs: HOUR_MS });
  const calls = [0, 1, 2].map((number) =>
    storage.run(number, () => others.guard(() => order.push(storage.getStore()))),
  );
  await passUntil(() => state.calls === 4);
  assert.deepEqual([...new Set(state.attempts)], ["0,31536000000000"]);
  await assert.rejects(client.service("pay", { waitMs: 0 }).guard(assert.fail), { code: "max_concurrent" });
  leaving.abort();
  await assert.rejects(first, { name: "AbortError" });
  await client.flush();
  const released = performance.now();
  state.slots = 1;
  await passDuring(Promise.all(calls));
  assert.ok((await reports(3))[0].tookMs <= performance.now() - released);
  assert.deepEqual([order, state.calls, state.rejected.waiting], [[0, 1, 2], 0, 0]);
  await noTimerIsLeft();
});

test("after a long wait, the pause between attempts is 75 to 100 ms", async (context) => {
  const { client, pay, state } = await startLimited(context);
  const call = assert.rejects(pay.guard(assert.fail), { code: "max_concurrent" });
  const attemptsWithin = async (ms) => {
    await client.flush().then(turns);
    state.attempts.length = 0;
    pass(ms);
    await turns().then(() => client.flush());
    return state.attempts.length;
  };
  assert.deepEqual([await attemptsWithin(HOUR_MS), await attemptsWithin(74), await attemptsWithin(26)], [1, 0, 1]);
  await Promise.all([client.close(), call]);
});

test("an expired wait is one rejection", async (context) => {
  for (const [options, code, counts] of [
    [{}, "max_concurrent", { waiting: 1 }],
    [{ code: "pool_wait" }, "pool_full", { pool: 1 }],
  ]) {
    const { client, pay, state } = await startLimited(context, { ...options, waitMs: 50 });
    const [events, began] = [[], performance.now()];
    client.listen(({ error }) => events.push(error));
    const error = await passDuring(pay.guard(assert.fail, { fallback: (cause) => cause }));
    assert.ok(performance.now() - began >= 50);
    await client.flush();
    assert.deepEqual(
      [error.code, events, state.rejected],
      [code, [error], { waiting: 0, pool: 0, used: 0, ...counts }],
    );
    assert.equal(state.calls, 0);
  }
});

test("an adapter's wait keeps the process alive until cancelled, and is not counted", async (context) => {
  const { client, pay, state, results } = await startLimited(context, { waitMs: 0 });
  const [handler, waitMs] = [context.mock.fn(), HOUR_MS];
  const { url } = await serve(context, (request, response) => guardRoute(pay, { waitMs })(request, response, handler));
  for (const send of [guardFetch(client, { fetch: handler, name: () => "pay", waitMs }), fetch]) {
    const leaving = new AbortController();
    const call = send(url, { signal: leaving.signal });
    await passUntil(() => state.calls === 1);
    assert.ok(process.getActiveResourcesInfo().includes("Timeout"));
    leaving.abort(new DOMException("too late", "TimeoutError"));
    await assert.rejects(call, { name: "TimeoutError" });
    await passUntil(() => state.calls === 0);
    await noTimerIsLeft();
  }
  assert.deepEqual([await results(0), handler.mock.callCount(), state.rejected.waiting], ["", 0, 0]);
});

test("after a wait, only the policy's deadline is a timeout", async (context) => {
  for (const [timeoutMs, result] of [
    [0, "abandoned"],
    [10, "timeout"],
  ]) {
    const { pay, state, results } = await startLimited(context, { timeoutMs });
    const deadline = new AbortController();
    const hang = () => new Promise(() => elapse(50).then(() => deadline.abort(new DOMException("", "TimeoutError"))));
    const call = pay.guard(hang, { signal: deadline.signal });
    await passUntil(() => state.calls === 1);
    state.slots = 1;
    await assert.rejects(passDuring(call), { name: "TimeoutError" });
    assert.equal(await results(), result);
  }
});

test("waiters leave gradually once the agent is gone", async (context) => {
  const { pay, state, kill } = await startLimited(context);
  const calls = Array.from({ length: 11 }, () => pay.guard(() => {}));
  await passUntil(() => state.calls === 11);
  const lost = performance.now();
  kill();
  await passDuring(Promise.all(calls));
  assert.ok(performance.now() - lost > 340);
});

test("waiters share one listener on a signal, and closing rejects and reports them", async (context) => {
  const { client, pay, state } = await startLimited(context);
  const { signal } = new AbortController();
  const calls = Array.from({ length: 50 }, () =>
    assert.rejects(pay.guard(assert.fail, { signal }), { code: "max_concurrent" }),
  );
  await passUntil(() => state.calls === 50);
  assert.equal(getEventListeners(signal, "abort").length, 1);
  state.slots = 50;
  await Promise.all([client.close(), ...calls]);
  assert.deepEqual([state.rejected.waiting, getEventListeners(signal, "abort")], [50, []]);
});

test("a caller's signal keeps its limit of listeners, and ours has none", async (context) => {
  for (const timeoutMs of [0, 60_000]) {
    const { pay } = await startAgent(context, { timeoutMs });
    const { signal } = new AbortController();
    const before = getMaxListeners(signal);
    assert.equal(await pay.guard((call) => getMaxListeners(call.signal), { signal }), 0);
    assert.equal(getMaxListeners(signal), before);
  }
});

/** Fills the share of `pay` in a pool of four workers or connections. `running` has the functions that end its calls. */
async function startFull(context, { workers, pool }) {
  const { client, send } = await startAgent(context, { workers });
  const [pay, running] = [client.service("pay", { pool }), []];
  send("limits\tpay\tenforce\t0\t3000\t60000000\t0");
  await client.flush();
  if (pool) await client.service("pay/other").guard(() => {});
  for (let call = 0; call < 3; call++) pay.guard(() => new Promise((end) => running.push(end)));
  return { client, pay, running };
}

for (const [name, sizes] of Object.entries({ worker: { workers: 4 }, connection: { pool: 4 } })) {
  test(`closing rejects a call with a wait that has no ${name}`, async (context) => {
    const { client } = await startFull(context, sizes);
    const call = client.service("pay", { waitMs: Infinity }).guard(assert.fail);
    assert.equal(client.agent.pool.permitWaiters, 1);
    await Promise.all([client.close(), assert.rejects(call, { code: "pool_full" })]);
  });

  test(`a call without a wait still gets its ${name} after closing`, async (context) => {
    const { client, pay, running } = await startFull(context, sizes);
    const call = pay.guard(() => "made");
    assert.equal(client.agent.pool.waiting, 1);
    await client.close();
    running[0]();
    assert.equal(await call, "made");
  });
}

test("closing still sends calls without waitMs that await a permit or weights", async (context) => {
  const { client, pay } = await startAgent(context, { permits: "required" });
  const calls = [pay.guard(() => "made"), pay.choose(["made"], (instance) => instance)];
  await client.close();
  assert.deepEqual(await passDuring(Promise.all(calls)), ["made", "made"]);
});

test("a connection that ends while the event loop is blocked lets no waiter through", async (context) => {
  const { client, pay, state, disconnect } = await startLimited(context);
  const calls = Array.from({ length: 20 }, () => assert.rejects(pay.guard(assert.fail), { code: "max_concurrent" }));
  disconnect();
  pass(1100);
  await passUntil(() => state.calls === 20);
  await Promise.all([client.close(), ...calls]);
});

test("a waiter cuts the backoff of the connection short", async (context) => {
  const { client, pay, send, kill, listen } = await startAgent(context, { waitMs: Infinity });
  send("limits\tpay\toff\t1");
  await client.flush();
  client.agent.connection.pauseMs = 3_600_000;
  kill();
  await passUntil(() => client.agent.isAway);
  await listen();
  pay.guard(() => new Promise(() => {}));
  pay.guard(() => {}).catch(() => {});
  await passUntil(() => client.flush());
});

test("releasing a long queue does not block the event loop", async (context) => {
  const { pay, state, send } = await startLimited(context);
  let made = 0;
  const first = pay.guard(() => new Promise(setImmediate).then(() => made));
  await passUntil(() => state.calls === 1);
  const calls = Array.from({ length: 5000 }, () => pay.guard(() => made++));
  await passUntil(() => state.calls === 5001);
  send("decision\tpay\td\t1000000\t\t1\tnone\t0\t\tclosed");
  assert.ok((await passDuring(first)) < 5000);
  assert.deepEqual(await passDuring(Promise.all(calls)), [...calls.keys()]);
});

test("inner waiters get the slot of their outer guard", async (context) => {
  const { pay, state, results } = await startLimited(context);
  for (const borrower of [() => {}, () => passUntil(() => state.calls === 1)]) {
    state.slots = 1;
    await passDuring(pay.guard(() => Promise.all([pay.guard(borrower), pay.guard(() => {})])));
    assert.equal(await results(2), "success,success");
  }
});

test("a wait covers the reserve, and warns once", async (context) => {
  const { client, pay, state, warnings } = await startLimited(context, { permits: "none", workers: 4 });
  let isReleased = false;
  const calls = [0, 1, 2].map(() => pay.guard(() => until(() => isReleased)));
  await assert.rejects(passDuring(client.service("pay", { waitMs: 20 }).guard(assert.fail)), { code: "pool_full" });
  await client.flush();
  calls.push(pay.guard(() => assert.ok(isReleased)));
  await passUntil(() => state.calls === 1);
  isReleased = true;
  await passDuring(Promise.all(calls));
  assert.deepEqual([state.rejected.pool, warnings.length, client.agent.pool.total], [1, 1, 0]);
  assert.match(warnings[0], /hold 4 of 4 workers/);
});
