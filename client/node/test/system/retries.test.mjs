// Earned retries with p-retry.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { guardFetch } from "breakerd";
import pRetry from "p-retry";

import { pass, useExactTime } from "../clock.mjs";
import { startAgent } from "../support.mjs";

/** Starts an agent that allows no retries. */
const start = (context) => startAgent(context, { mayRetry: 0 });

async function respond(status) {
  await nextTurn();
  if (status !== 200) throw Object.assign(new Error("failed"), { status });
}

/** Returns the number of retries of a request. */
async function retriesOf(attempt, shouldRetry, options) {
  let attempts = 0;
  await pRetry(() => attempt(++attempts), { retries: 1, minTimeout: 0, shouldRetry, ...options }).catch(() => {});
  return attempts - 1;
}

const CALLS = {
  "a guard": ({ pay }, status) => pay.guard(() => respond(status)),
  "a guard after an await": ({ pay }, status) => nextTurn().then(() => pay.guard(() => respond(status))),
  "nested guards": ({ pay }, status) => pay.guard(() => pay.guard(() => respond(status))),
  async fetch({ client }, status) {
    const response = await guardFetch(client, { fetch: async () => new Response(null, { status }) })("http://pay");
    if (!response.ok) throw new Error("failed");
  },
};

for (const [name, call] of Object.entries(CALLS)) {
  test(`successful retries of ${name} earn more, but not for a 503 or a 429`, async (context) => {
    const agent = await start(context);
    const request = (status) => retriesOf((number) => call(agent, number > 1 ? 200 : status), agent.pay.shouldRetry());
    for (let round = 0; round < 20; round++)
      assert.deepEqual(await Promise.all([500, 503, 429, 500].map(request)), [1, 0, 0, 1]);
  });
}

test("a shared predicate earns retries", async (context) => {
  const { pay } = await start(context);
  const shouldRetry = pay.shouldRetry();
  const request = () => retriesOf((number) => pay.guard(() => respond(number > 1 ? 200 : 500)), shouldRetry);
  assert.deepEqual([await request(), await request()], [1, 0]);
  for (let round = 0; round < 20; round++) {
    assert.deepEqual(await Promise.all([request(), request()]), [1, 1]);
    // Successful retries count once they are confirmed.
    pass(1);
  }
});

test("the caller's other successes do not keep the retries of a failing route alive", async (context) => {
  const { pay } = await start(context);
  let retries = 0;
  for (let round = 0; round < 100; round++) {
    const predicate = pay.shouldRetry();
    const shouldRetry = async (attempt) => {
      const isAllowed = await predicate(attempt);
      await pay.guard(() => respond(200));
      pass(4000);
      return isAllowed;
    };
    retries += await retriesOf(() => pay.guard(() => respond(500)), shouldRetry);
  }
  assert.ok(retries >= 3 && retries <= 10, `${retries} retries`);
});

test("a retry is earned only for a quick failure of a closed service", async (context) => {
  useExactTime(context);
  const { pay, client, send } = await start(context);
  const call = (status, ms) => pay.guard(() => (pass(ms), respond(status)));
  const request = (ms) => retriesOf(() => call(500, ms), pay.shouldRetry());
  assert.deepEqual([await request(251), await request(250)], [0, 1]);
  await call(200, 200);
  assert.deepEqual([await request(601), await request(600)], [0, 1]);
  for (const [state, expected] of Object.entries({ ramping: 0, closed: 1 })) {
    send(`decision\tpay\td\t1000000\t\t0\tnone\t1\tpay\t${state}`);
    await client.flush();
    assert.equal(await request(1), expected);
  }
});
