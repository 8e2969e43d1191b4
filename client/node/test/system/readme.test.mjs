// Runs the README's examples. The compatibility checks run this file with the README of the last release.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { runInNewContext } from "node:vm";

import { context as tracing, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { BasicTracerProvider } from "@opentelemetry/sdk-trace-base";

import { startAgent } from "../support.mjs";

test("the README's example marks the span of each rejected caller", async (context) => {
  const { client, pay, forceOpen } = await startAgent(context);
  const readme = readFileSync(new URL("../../README.md", import.meta.url), "utf8");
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
