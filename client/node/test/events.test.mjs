// States, listeners and the local breaker, where they are specific to Node.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { runInNewContext } from "node:vm";

import { context as tracing, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { BasicTracerProvider } from "@opentelemetry/sdk-trace-base";
import { Client, FakeClient, RejectedError } from "breakerd";

import { startAgent } from "./support.mjs";

test("the README's example marks the span of each rejected caller", async (context) => {
  const { client, pay, forceOpen } = await startAgent(context);
  const readme = readFileSync(new URL("../README.md", import.meta.url), "utf8");
  const [, example] = /## State and events\n\n```js(.*?)```/s.exec(readme);
  await runInNewContext(`(async () => {${example}})()`, { client, trace });
  tracing.setGlobalContextManager(new AsyncLocalStorageContextManager());
  const tracer = new BasicTracerProvider().getTracer("test");
  const call = () => tracer.startActiveSpan("checkout", (span) => pay.guard(assert.fail, { fallback: () => span }));
  await forceOpen();
  // The agent rejects the first call, and the copy of its decision the second.
  for (const { events } of await Promise.all([call(), call()]))
    assert.deepEqual(
      events.map(({ attributes }) => attributes),
      [{ service: "pay", state: "forced_open" }],
    );
});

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

test("a local breaker recovers through any inner guard", async (context) => {
  let now = performance.now();
  context.mock.method(performance, "now", () => now);
  const client = new Client({ socket: "/nonexistent", localBreaker: { failures: 1 }, logger: { warn() {} } });
  context.after(() => client.close());
  const pay = client.service("pay");
  for (const inner of [() => client.service("pay/a").guard(Date), AsyncResource.bind(() => pay.guard(Date))]) {
    await assert.rejects(pay.guard(() => assert.fail()));
    await assert.rejects(pay.guard(Date), { code: "local_breaker" });
    now += 5000;
    await pay.guard(inner, { fallback() {} });
    await pay.guard(inner);
    assert.equal(await pay.state(), "closed");
  }
});
