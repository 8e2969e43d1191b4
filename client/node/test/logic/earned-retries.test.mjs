// The rule of earned retries, by the vectors that all libraries share.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { EarnedRetries } from "../../dist/repeat/earned-retries.js";

const { cases } = JSON.parse(readFileSync(new URL("../../../../tests/data/retry_vectors.json", import.meta.url)));
assert.ok(cases.length > 0);

for (const { name, steps } of cases) {
  test(name, () => {
    const earned = new EarnedRetries();
    for (const { event, times, may_retry: mayRetry, allowed, balance, score, run } of steps) {
      for (let done = 0; done < times; done++) {
        if (event === "spend") assert.equal(earned.spend(mayRetry), allowed);
        else if (event.startsWith("retry_")) earned.recordRetry(event === "retry_success");
        else earned.recordCall({ result: event });
      }
      assert.deepEqual({ ...earned }, { balance, score, run });
    }
  });
}
