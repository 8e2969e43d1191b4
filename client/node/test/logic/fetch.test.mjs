// What guardFetch does without a connection.

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";

import { FakeClient, guardFetch, guardRoute, RejectedError, rejectionOf } from "breakerd";
import pRetry from "p-retry";

test("a rejection can be the network error of fetch, and is still a rejection", async () => {
  const fake = new FakeClient();
  fake.openBreaker("pay");
  await assert.rejects(guardFetch(fake, { fetch: assert.fail })("http://pay"), RejectedError);
  const guarded = guardFetch(fake, { fetch: assert.fail, rejectAsNetworkError: true });
  const error = await pRetry(() => guarded("http://pay"), { retries: 2, minTimeout: 0 }).catch((thrown) => thrown);
  assert.equal(fake.rejections("pay"), 4);
  assert.deepEqual([error.constructor, error.message, error.cause.code], [TypeError, "fetch failed", "ECONNREFUSED"]);
  assert.ok(error.cause instanceof RejectedError);

  const [outer, wrapped] = [fake.service("outer"), new Error("Connection error.", { cause: error })];
  assert.equal((await outer.guard(() => Promise.reject(wrapped), { fallback: rejectionOf })).code, "test");
  assert.deepEqual([fake.outcomes("outer"), await outer.shouldRetry()(wrapped)], [[], false]);
});

test("an adapter refuses wrong arguments at once", () => {
  assert.throws(() => guardFetch(fetch), /needs a Client/);
  assert.throws(() => guardFetch(new FakeClient(), { fetch: {} }), /must be a function/);
  assert.throws(() => guardRoute(new FakeClient()), /needs a service/);
});

test("a mock of fetch receives the same arguments", async (context) => {
  const [answer, init] = [{ ok: true }, { signal: new AbortController().signal }];
  const { mock } = context.mock.method(globalThis, "fetch", async () => answer);
  const guarded = guardFetch(new FakeClient());
  assert.equal(await guarded("http://127.0.0.1:1", init), answer);
  assert.equal(mock.calls[0].arguments[1], init);
  assert.deepEqual(getEventListeners(init.signal, "abort"), []);
});

test("the guarded function can replace the global one, also inside a wrapper", async (context) => {
  const original = fetch;
  context.after(() => (globalThis.fetch = original));
  for (const wrap of [(inner) => inner, (inner) => async (url) => inner(await url)]) {
    const [fake, send] = [new FakeClient(), context.mock.fn(async () => new Response("a"))];
    globalThis.fetch = send;
    globalThis.fetch = wrap(guardFetch(fake));
    assert.equal(await (await fetch("http://127.0.0.1:1")).text(), "a");
    assert.deepEqual([send.mock.callCount(), fake.outcomes("127.0.0.1:1").length], [1, 1]);
  }
});

test("a faulty name function leaves the default name", async (context) => {
  const [fake, { mock }] = [new FakeClient(), context.mock.method(console, "warn", () => {})];
  for (const name of [() => 7, assert.fail])
    await guardFetch(fake, { name, fetch: async () => new Response() })("http://pay");
  assert.deepEqual([fake.outcomes("pay").length, mock.callCount()], [2, 1]);
});
