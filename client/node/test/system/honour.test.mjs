// Inner guards after a trip, and loops of failures.

import assert from "node:assert/strict";
import { test } from "node:test";

import { FakeClient } from "breakerd";

import { elapse } from "../clock.mjs";
import { startAgent } from "../support.mjs";
import { HOUR_MS, turns } from "../until.mjs";

const OPEN = "pay\topen\tfailure_rate\town\t\tdown";
const down = () => Promise.reject(Object.assign(new Error("down"), { code: "down" }));

async function callsUntilRejection(service, call = down) {
  let calls = 0;
  while (calls < 100 && (await service.guard(call).catch(({ code }) => code)) === "down") calls++;
  return calls;
}

test("an outer permit outlasts a trip for ten failures in a row", async (context) => {
  const { pay, client, send, verbs } = await startAgent(context);
  verbs.acquire = context.mock.fn(() => send(`rejected\t0\t${OPEN}`));
  await pay.guard(async () => {
    send(`decision\tpay\to\t0\t\t0\tnone\t0\t${OPEN}`);
    await client.flush();
    await assert.rejects(pay.guard(down), { code: "down" });
    assert.equal(verbs.acquire.mock.callCount(), 0);
    const [first, second] = await Promise.allSettled([1, 2].map(() => pay.guard(({ mayRetry }) => mayRetry)));
    assert.deepEqual([first.value, second.reason.code], [false, "failure_rate"]);
    assert.equal(await callsUntilRejection(pay, () => pay.guard(down)), 10);
  });
  assert.deepEqual([client.counters.unguarded, client.agent.pool.total], [0, 0]);
});

test("an inner job neither waits for a slot nor retries, but obeys an operator", async (context) => {
  const { pay, client, send, verbs, forceOpen } = await startAgent(context, { permits: "required" });
  const job = client.service("pay", { waitMs: HOUR_MS });
  await pay.guard(async () => {
    const { acquire } = verbs;
    verbs.acquire = () => send("rejected\t0\tpay\tclosed\tmax_concurrent");
    assert.equal(await job.guard(down).catch(job.shouldRetry()), true);
    assert.equal(await job.guard(down).catch(job.shouldRetry()), false);
    verbs.acquire = acquire;
    await forceOpen();
    await assert.rejects(pay.guard(down), { state: "forced_open" });
  });
});

test("the local breaker and the fake honour an outer permit", async (context) => {
  const { client } = await startAgent(context, { isAway: true, localBreaker: true });
  const fake = new FakeClient();
  fake.openAfter("pay", 5);
  for (const pay of [client.service("pay"), fake.service("pay")])
    assert.equal(await pay.guard(() => callsUntilRejection(pay)), 15);
});

test("the call after ten failures asks the agent", async (context) => {
  const { pay, send, verbs } = await startAgent(context);
  verbs.acquire = () => send(`rejected\t0\t${OPEN}`);
  await assert.rejects(pay.guard(down));
  await pay.guard(() => {});
  assert.deepEqual([await callsUntilRejection(pay), await callsUntilRejection(pay)], [10, 10]);
});

test("the local breaker excuses a full pool only while the service answers", async (context) => {
  const { pay } = await startAgent(context, { isAway: true, localBreaker: { failures: 1 } });
  const full = () => Promise.reject(new Error("Queue limit reached."));
  await pay.state();
  const waiting = pay.guard(() =>
    turns()
      .then(() => answered)
      .then(full),
  );
  const answered = pay.guard(() => elapse(20));
  await assert.rejects(waiting);
  assert.equal(await pay.state(), "closed");
  await assert.rejects(pay.guard(full));
  assert.equal(await pay.state(), "open");
});
