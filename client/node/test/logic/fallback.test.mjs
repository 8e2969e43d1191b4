// The policy's fallback and retries, where they are specific to Node. The conformance suite has the common rules.

import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";

import { FakeClient, guardFetch } from "breakerd";
import pRetry from "p-retry";

import { elapse, pass } from "../clock.mjs";

const DOWN = Object.assign(new Error("down"), { code: "ECONNREFUSED" });

function caching(context, limits) {
  context.mock.method(console, "warn", () => {});
  const fake = new FakeClient();
  fake.cacheResponses("pay", 600_000, limits);
  const call = (value) =>
    fake.service("pay").guardWithPolicy("k", () => (value === DOWN ? Promise.reject(DOWN) : value));
  return { fake, call };
}

test("callers cannot change a cached or default value", async (context) => {
  const { fake, call } = caching(context);
  const make = () => {
    const value = { list: [{}], map: new Map([[1, []]]), set: new Set([1]), at: new Date(1), bytes: Buffer.from("a") };
    return Object.assign(value, { self: value, url: new URL("a:b"), odd: JSON.parse('{"__proto__":{"a":1}}') });
  };
  for (const result of [make(), DOWN]) {
    const { value } = await call(result);
    value.list[0].a = value.map.get(1)[0] = value.bytes[0] = value.at.setTime(2);
    value.set.clear();
  }
  assert.deepEqual((await call(DOWN)).value, make());
  fake.defaultValue("pay", [1]);
  (await call(DOWN)).value.push(2);
  assert.deepEqual(await call(DOWN), { source: "default", value: [1] });
});

test("one-shot and oversized results are returned but not cached", async (context) => {
  const { call } = caching(context, { maxBytes: 100 });
  for (const value of [new Response("a"), { body: Readable.from("a") }, [1].values(), "a".repeat(100)]) {
    await call("a".repeat(99));
    assert.equal((await call(DOWN)).source, "cached");
    assert.equal((await call(value)).value, value);
    await assert.rejects(call(DOWN), DOWN);
  }
});

test("a failed response is replaced and released", async (context) => {
  const { call } = caching(context);
  const failed = new Response("a", { status: 503 });
  assert.deepEqual([(await call(failed)).source, failed.bodyUsed], ["fresh", false]);
  await call(7);
  assert.equal((await call({ status: 408, headers: {} })).source, "fresh");
  assert.deepEqual([(await call(failed)).value, failed.bodyUsed], [7, true]);
});

test("the fallback follows inner guards", async (context) => {
  const { fake, call } = caching(context);
  const pay = fake.service("pay");
  const parse = async (name, statuses) => {
    let body;
    for (const status of statuses) {
      const send = guardFetch(fake, { name: () => name, fetch: async () => new Response(`${status}`, { status }) });
      body = await (await send("http://localhost/")).json();
    }
    return body;
  };
  assert.deepEqual(await pay.guardWithPolicy("k", () => parse("pay", [503])), { source: "fresh", value: 503 });
  for (const run of [parse, (...calls) => pay.guard(() => parse(...calls))]) {
    for (const [name, statuses, returned, kept] of [
      ["pay", [503], "good", "good"],
      ["pay/a", [200, 503], "good", "good"],
      ["pay", [503, 408], 408, "good"],
      ["pay", [401, 200], 200, 200],
      ["host", [503], 503, "good"],
      ["pay", [503, 200], 200, 200],
      ["host", [503, 200], 200, 200],
    ]) {
      await call("good");
      const { value } = await pay.guardWithPolicy("k", () => run(name, statuses));
      assert.deepEqual([value, (await call(DOWN)).value], [returned, kept], `${name} ${statuses}`);
    }
  }
});

test("only string keys are cached, and any other key causes one warning", async (context) => {
  const { fake } = caching(context);
  const call = async (key, value) =>
    (await fake.service("pay").guardWithPolicy(key, () => value, { fallback: () => "unavailable" })).value;
  const invalid = [0, 7, 7n, true, 1.5, NaN, undefined, {}];
  await call("7", "text");
  for (const key of invalid) {
    assert.equal(await call(key, "profile"), "profile");
    pass(61_000);
  }
  fake.openBreaker("pay");
  for (const key of invalid) assert.equal(await call(key, "product"), "unavailable");
  assert.equal(await call("7"), "text");
  assert.equal(console.warn.mock.callCount(), 1);
  assert.match(console.warn.mock.calls[0].arguments[0], /"product:7"/);
  fake.defaultValue("pay", "default");
  assert.equal(await call(7), "default");
});

test("only a negative answer evicts", async (context) => {
  const { fake, call } = caching(context);
  const pay = fake.service("pay");
  const check = async (run, isKept, options) => {
    await call("good");
    const answer = await pay.guardWithPolicy("k", run, options).catch(() => undefined);
    assert.ok(isKept || answer?.source !== "cached");
    assert.equal(await call(DOWN).then(Boolean, () => false), isKept, String(run));
  };
  for (const status of [401, 403, 404, 408, 429, 503]) {
    const respond = () => new Response("text", { status });
    for (const run of [
      respond,
      () => Promise.reject(Object.assign(new Error(), { status })),
      async () => (await fake.service("host").guard(respond)).text(),
      () => pay.guard(async () => (await pay.guard(respond)).json()),
    ])
      await check(run, status >= 408);
  }
  const classify = () => ({ result: "ignored" });
  await check(() => Promise.reject(DOWN), false, { classify });
  await check(() => Promise.reject(DOWN), false, { classify: () => ({ result: "success" }) });
  await check(() => 1, true, { classify, signal: AbortSignal.abort() });
});

test("an earlier call does not undo an eviction", async (context) => {
  const { fake, call } = caching(context);
  for (const keys of [["k"], ["k", ...Array.from(Array(1024).keys(), String)], ["other"]]) {
    let finish;
    const slow = call(new Promise((resolve) => (finish = resolve)));
    for (const key of keys) await fake.service("pay").guardWithPolicy(key, () => ({ status: 403, headers: {} }));
    finish("good");
    await slow;
    assert.equal(await call(DOWN).then(Boolean, () => false), !keys.includes("k"));
  }
});

test("only a graceful GOAWAY is abandoned, and any is retried and runs the fallback", async () => {
  for (const [code, expected] of Object.entries({ 0: "abandoned", 2: "failure" })) {
    const message = `HTTP/2: "GOAWAY" frame received with code ${code}`;
    const cause = Object.assign(new Error(message), { code: "UND_ERR_SOCKET" });
    const fake = new FakeClient();
    const pay = fake.service("pay");
    const send = () => Promise.reject(new TypeError("fetch failed", { cause }));
    const options = { retries: 1, minTimeout: 0, shouldRetry: pay.shouldRetry() };
    await assert.rejects(pRetry(() => pay.guard(send), options));
    assert.equal(await pay.guard(send, { fallback: () => "later" }), "later");
    const results = fake.outcomes("pay").map(({ result }) => result);
    assert.deepEqual(results, [expected, expected, expected]);
  }
});

test("retries follow classify, the deadline and the signal", async () => {
  const attempts = async (error, guardOptions, options) => {
    const fake = new FakeClient();
    const pay = fake.service("pay");
    const call = () => pay.guard(() => Promise.reject(error), guardOptions);
    await assert.rejects(pRetry(call, { retries: 2, minTimeout: 0, shouldRetry: pay.shouldRetry(options) }), error);
    return fake.outcomes("pay").length;
  };
  const busy = Object.assign(new Error("busy"), { status: 429, headers: { "retry-after": "9" } });
  assert.equal(await attempts(DOWN), 3);
  assert.equal(await attempts(DOWN, { classify: () => ({ result: "ignored" }) }), 1);
  assert.equal(await attempts(busy, {}, { deadline: Date.now() + 8000 }), 1);
  const caller = new AbortController();
  void elapse(20).then(() => caller.abort());
  assert.equal(await attempts(busy, {}, { signal: caller.signal }), 1);
});
