// States, listeners and the local breaker, where they are specific to Node.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { Client, FakeClient, RejectedError } from "breakerd";

import { elapse, pass } from "../clock.mjs";
import { startAgent } from "../support.mjs";
import { HOUR_MS, until } from "../until.mjs";

test("a listener's rejected call causes no event", async (context) => {
  const warn = context.mock.method(console, "warn", () => {});
  const [fake, events] = [new FakeClient(), []];
  const call = () => fake.service("outer").guard(() => fake.service("pay").guard(assert.fail));
  fake.listen(async ({ type }) => {
    events.push(type);
    if (type === "rejected" && events.length < 9) await Promise.resolve().then(call);
  });
  fake.openBreaker("pay");
  await nextTurn();
  await assert.rejects(call(), RejectedError);
  await nextTurn();
  assert.deepEqual([events, warn.mock.callCount()], [["stateChanged", "rejected"], 1]);
});

test("an idle local breaker becomes half-open", async (context) => {
  const client = new Client({
    socket: "/nonexistent",
    localBreaker: { failures: 1, waitMs: 20 },
    logger: { warn() {} },
  });
  context.after(() => client.close());
  const [pay, states] = [client.service("pay"), []];
  client.listen(({ to }) => states.push(to));
  await assert.rejects(pay.guard(() => assert.fail()));
  await elapse(20);
  assert.deepEqual(states, ["open", "half_open"]);
  assert.equal(await pay.state(), "half_open");
});

test("an idle open service is followed, and turns half-open without the agent", async (context) => {
  const { client, pay, send, verbs, kill } = await startAgent(context, { localBreaker: { waitMs: 600_000 } });
  const states = [];
  client.listen(({ to }) => states.push(to));
  await client.flush();
  pass(2 * HOUR_MS);
  verbs.watch = context.mock.fn();
  send("decision\tpay\tf\t0\t\t0\tnone\t0\tpay\topen\tfailures\town\t\tdown\nforget\tpay\nheartbeat\t8");
  await until(() => verbs.watch.mock.callCount() > 0);
  kill();
  await until(() => states.length > 1);
  assert.deepEqual([states, await pay.state()], [["open", "half_open"], "half_open"]);
  const [probe, second] = await Promise.allSettled([pay.guard(() => nextTurn()), pay.guard(Date)]);
  assert.deepEqual([probe.status, second.reason.code, await pay.state()], ["fulfilled", "local_breaker", "closed"]);
});

test("a local breaker recovers through any inner guard", async (context) => {
  const client = new Client({ socket: "/nonexistent", localBreaker: { failures: 1 }, logger: { warn() {} } });
  context.after(() => client.close());
  const pay = client.service("pay");
  for (const inner of [() => client.service("pay/a").guard(Date), AsyncResource.bind(() => pay.guard(Date))]) {
    await assert.rejects(pay.guard(() => assert.fail()));
    await assert.rejects(pay.guard(Date), { code: "local_breaker" });
    pass(5000);
    await pay.guard(inner, { fallback() {} });
    await pay.guard(inner);
    assert.equal(await pay.state(), "closed");
  }
});
