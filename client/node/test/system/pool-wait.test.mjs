// Calls that the agent holds with `pool_wait`, and mock timers. The library has its real timers here.

import assert from "node:assert/strict";
import { test } from "node:test";

import { guardFetch, guardRoute } from "breakerd";

import { noTimerIsLeft, serve, startAgent } from "../support.mjs";
import { HOUR_MS, until } from "../until.mjs";

async function startHolding(context, retryMicros = "") {
  const agent = await startAgent(context, { permits: "required", timeoutMs: HOUR_MS });
  const [{ acquire }, questions] = [agent.verbs, []];
  agent.verbs.acquire = (sampled) => {
    questions.push(sampled);
    agent.send(`rejected\t\tpay\tclosed\tpool_wait\town\t${retryMicros}\theld`);
  };
  return { ...agent, questions, pool: agent.client.agent.pool, release: () => (agent.verbs.acquire = acquire) };
}

test("a held call keeps its worker and asks again unseen, also with mock timers", async (context) => {
  const { client, pay, pool, questions, release, reports } = await startHolding(context);
  const events = [];
  client.listen((event) => events.push(event));
  context.mock.timers.enable({ apis: ["setTimeout"] });
  const call = pay.guard(() => "made", { fallback: () => "fallback" });
  await until(() => questions.length >= 3);
  assert.deepEqual([pool.total, new Set(questions).size], [1, 1]);
  const released = performance.now();
  release();
  assert.equal(await call, "made");
  const [{ tookMs }] = await reports();
  assert.ok(tookMs <= performance.now() - released);
  assert.deepEqual(events, []);
});

test("a held call keeps the process alive until cancelled, and is not counted", async (context) => {
  const { client, pay, pool, questions, results } = await startHolding(context, HOUR_MS * 1000);
  const handler = context.mock.fn();
  const { url } = await serve(context, (request, response) => guardRoute(pay)(request, response, handler));
  for (const start of [
    (signal) => pay.guard(handler, { signal }),
    (signal) => guardFetch(client, { fetch: handler, name: () => "pay" })(url, { signal }),
    (signal) => fetch(url, { signal }),
  ]) {
    const leaving = new AbortController();
    const call = start(leaving.signal);
    await until(() => questions.pop());
    await client.flush();
    assert.ok(process.getActiveResourcesInfo().includes("Timeout"));
    leaving.abort(new DOMException("too late", "TimeoutError"));
    await assert.rejects(call, { name: "TimeoutError" });
    await until(() => pool.total === 0);
    await noTimerIsLeft();
  }
  assert.deepEqual([await results(0), handler.mock.callCount()], ["", 0]);
});

test("a held call is allowed once the agent or the client is gone", async (context) => {
  for (const end of [({ kill }) => kill(), ({ client }) => client.close()]) {
    const agent = await startHolding(context);
    const call = agent.pay.guard(() => "made");
    await until(() => agent.questions.length > 0);
    await end(agent);
    assert.deepEqual([await call, agent.client.counters.unguarded], ["made", 1]);
    await noTimerIsLeft();
  }
});

test("mock timers do not stop the client", async (context) => {
  const { pay, client } = await startAgent(context, { permits: "required" });
  context.mock.timers.enable();
  assert.deepEqual([await pay.guard(() => 7), await client.flush()], [7, true]);
  context.mock.timers.reset();
});
