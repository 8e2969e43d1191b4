// Finds out whether the cache answers a failed call.

import assert from "node:assert/strict";

import { FakeClient } from "breakerd";

export const errorWith = (fields) => Object.assign(new Error("no access"), fields);
export const lost = errorWith({ code: "ECONNRESET" });

/** Caches a result, and returns whether it answers the call. Otherwise the call must have evicted it. */
export async function isAnswered(call, options) {
  const client = new FakeClient();
  client.cacheResponses("pay", 600_000);
  const isCached = (work, chosen) =>
    client
      .service("pay")
      .guardWithPolicy("key", () => work(client), chosen)
      .then(
        ({ source }) => source === "cached",
        () => false,
      );
  await isCached(() => "salaries");
  const answered = await isCached(call, options);
  assert.equal(await isCached(() => Promise.reject(lost)), answered);
  return answered;
}
