// The option `waitMs` without an agent.

import assert from "node:assert/strict";
import { test } from "node:test";

import { FakeClient, guardFetch, guardRoute } from "breakerd";

test("a job retries freely, and a fake never waits", async () => {
  const fake = new FakeClient({ waitMs: 60_000 });
  const [job, user] = [fake.service("pay"), fake.service("pay", { waitMs: 3000 })];
  const response = await guardFetch(fake, { fetch: async () => new Response(null, { status: 503 }) })("http://pay");
  fake.openBreaker("pay");
  assert.equal(await job.guard(assert.fail).catch(job.shouldRetry()), false);
  assert.equal(await job.shouldRetry()(new Error("down")), true);
  assert.equal(await user.shouldRetry()(new Error("down")), false);
  assert.equal(await user.shouldRetry()(Object.assign(new Error("down"), { response })), true);
});

test("an invalid wait throws", () => {
  const fake = new FakeClient();
  for (const waitMs of [-1, NaN, "5", null]) {
    assert.throws(() => new FakeClient({ waitMs }), RangeError);
    assert.throws(() => fake.service("pay", { waitMs }), RangeError);
    assert.throws(() => guardFetch(fake, { waitMs }), RangeError);
    assert.throws(() => guardRoute(fake.service("pay"), { waitMs }), RangeError);
  }
});
