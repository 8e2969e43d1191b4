import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test } from "node:test";

import { Client, FakeClient, outcomeOfError, outcomeOfStatus, RejectedError } from "breakerd";

import { elapse } from "../clock.mjs";

const table = JSON.parse(readFileSync(new URL("../../../../tests/data/outcomes.json", import.meta.url)));
const error = (fields) => Object.assign(new Error("failed"), fields);
const results = (fake) => fake.outcomes("pay").map(({ result }) => result);

test("a fallback answers failures and rejections only", async () => {
  const fake = new FakeClient();
  const call = (fields, more) =>
    fake.service("pay").guard(() => Promise.reject(error(fields)), { fallback: (cause) => cause, ...more });
  assert.equal((await call({ status: 503 })).status, 503);
  await assert.rejects(call({ response: { status: 404 } }));
  await assert.rejects(call({}, { classify: () => ({ result: "ignored" }) }));
  fake.openBreaker("pay");
  assert.ok((await call({})) instanceof RejectedError);
  assert.deepEqual(results(fake), ["failure", "ignored", "ignored"]);
});

test("a signal ends a call that ignores it", async () => {
  const fake = new FakeClient();
  const controller = new AbortController();
  const hang = (signal) => fake.service("pay").guard(() => new Promise(() => {}), { signal, fallback: () => "later" });
  await fake
    .service("pay")
    .guard(({ signal }) => assert.equal(signal, controller.signal), { signal: controller.signal });
  assert.equal(getEventListeners(controller.signal, "abort").length, 0);

  const call = hang(controller.signal);
  controller.abort(new Error("the user has left"));
  await assert.rejects(call, /has left/);
  await assert.rejects(hang(controller.signal), /has left/);

  const timeout = new AbortController();
  const late = hang(timeout.signal);
  timeout.abort(new DOMException("late", "TimeoutError"));
  assert.equal(await late, "later");
  assert.deepEqual(results(fake), ["success", "abandoned", "timeout"]);
});

test("errors are classified by their causes", () => {
  for (const { code, outcome, kind } of table.grpc) {
    const found = outcomeOfError(new Error("lookup", { cause: error({ code, metadata: {} }) }));
    assert.deepEqual([found.result, found.kind], [outcome, kind]);
  }
  const [refused, noRoute] = [error({ code: "ECONNREFUSED" }), error({ code: "ENETUNREACH" })];
  assert.ok(outcomeOfError(new TypeError("fetch failed", { cause: noRoute })).ownFault);
  assert.ok(!outcomeOfError(Object.assign(new AggregateError([noRoute, refused]), { code: "ENETUNREACH" })).ownFault);
  assert.deepEqual(outcomeOfError(new RangeError("")).classes, ["RangeError", "Error"]);
  const circle = error({});
  for (const odd of [undefined, "text", Object.create(Object.create(null)), Object.assign(circle, { cause: circle })]) {
    assert.equal(outcomeOfError(odd).result, "failure");
  }
});

test("Retry-After is seconds or a date", () => {
  const date = "Sun, 06 Nov 1994 08:49:37 GMT";
  const waits = ["2", " 0.5", "Sun, 06 Nov 1994 08:49:40 GMT", "soon", "-1"].map(
    (value) => outcomeOfStatus(429, { "retry-after": value, date }).retryAfterMs,
  );
  assert.deepEqual(waits, [2000, 500, 3000, undefined, undefined]);
});

test("concurrent inner calls count each", async () => {
  const fake = new FakeClient();
  const pay = fake.service("pay");
  await pay.guard(() => Promise.all([1, 2, 3].map(() => pay.guard(async () => {}))));
  assert.equal(results(fake).length, 3);
});

test("require and import give the same classes", () => {
  assert.equal(createRequire(import.meta.url)("breakerd").Client, Client);
});

test("a rejection that aborts its siblings is no call", async () => {
  const fake = new FakeClient();
  const pay = fake.service("pay");
  fake.openBreaker("other");
  const rejection = await fake.service("other").guard(assert.fail, { fallback: (cause) => cause });
  const abort = (reason) => {
    const controller = new AbortController();
    const call = pay.guard(() => new Promise(() => {}), { signal: controller.signal });
    controller.abort(reason);
    return call;
  };
  await assert.rejects(abort(rejection));
  await assert.rejects(pay.guard(() => Promise.any([abort(), Promise.reject(rejection)])));
  assert.deepEqual(results(fake), []);
});

test("a function's own deadline is a timeout, and an early abort is not", async () => {
  const fake = new FakeClient();
  const call = (work) => fake.service("pay").guard(work, { fallback: () => "later" });
  const abort = () => Promise.reject(AbortSignal.abort().reason);
  await call(() => {});
  await assert.rejects(call(abort), { name: "AbortError" });
  assert.equal(await call(() => elapse(500).then(abort)), "later");
  assert.equal(
    fake
      .outcomes("pay")
      .map(({ result }) => result)
      .join(),
    "success,abandoned,timeout",
  );
});

test("the fake rejects the names that the agent rejects", () => {
  const fake = new FakeClient();
  for (const name of [
    "",
    "GET /users",
    "/api",
    "http://a",
    "a/b/c/d/e",
    "a*",
    "ö".repeat(101),
    "a\u200db",
    "a\n",
    "\ufdd0",
  ]) {
    assert.throws(() => fake.service(name), RangeError, name);
    assert.throws(() => fake.openBreaker(name), RangeError, name);
  }
  for (const name of ["a/b/c/[::1]:80", "outbound|80||pay", "ö".repeat(100), "\u2764\ufe0f", "\u06cc\u200c\u062e"])
    assert.equal(fake.service(name).name, name);
});
