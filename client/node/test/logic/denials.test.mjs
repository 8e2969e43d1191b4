// Which errors the cache answers, where that is specific to Node. The conformance suite has the common rules.

import assert from "node:assert/strict";
import { test } from "node:test";

import { outcomeOfError } from "breakerd";

import { errorWith, isAnswered, lost } from "../cache-support.mjs";

test("the cache answers only errors that are attributed to the service", async () => {
  const cases = [
    [true, errorWith({ cause: lost })],
    [true, errorWith({ code: "DEPTH_ZERO_SELF_SIGNED_CERT" })],
    [true, errorWith({ code: "53300" })],
    [true, new AggregateError([lost, errorWith({ status: 503 })])],
    [false, errorWith({})],
    [false, "no access"],
    [false, errorWith({ code: "EACCES", cause: lost })],
    [false, errorWith({ status: 403, cause: lost })],
    [false, errorWith({ code: "42501" })],
    [false, errorWith({ digest: "NEXT_HTTP_ERROR_FALLBACK;403" })],
    [false, new AggregateError([lost, errorWith({})])],
    [false, new AggregateError([lost, errorWith({ status: 403 })])],
    [false, new SuppressedError(errorWith({}), lost)],
  ];
  for (const [index, [expected, error]] of cases.entries())
    assert.equal(await isAnswered(() => Promise.reject(error)), expected, `case ${index}`);
});

test("classify marks an error, unless it only repeats the default", async () => {
  const deny = () => Promise.reject(errorWith({}));
  const classify = () => ({ result: "failure" });
  assert.equal(await isAnswered(deny, { classify }), true);
  assert.equal(await isAnswered((client) => client.service("pay").guard(deny, { classify })), true);
  assert.equal(await isAnswered(deny, { classify: (error) => outcomeOfError(error) }), false);
});

test("a result does not hide an inner guard's denial", async () => {
  for (const error of [lost, errorWith({})]) {
    const call = (client) => client.service("pay").guard(() => Promise.reject(error), { fallback: () => "nothing" });
    assert.equal(await isAnswered(call), error === lost);
  }
});
