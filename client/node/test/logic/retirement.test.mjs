// Which connections are retired, by the vectors that all libraries share.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { Upstream } from "../../dist/balance/upstream.js";

const { scenarios } = JSON.parse(readFileSync(new URL("../../../../tests/data/retirement.json", import.meta.url)));

for (const { name, steps } of scenarios)
  test(name, () => {
    const [upstream, named] = [new Upstream(), new Map()];
    let now = 0;
    for (const [index, { at_ms, on, times = 1, result, kind, took_ms = 0, retired }] of steps.entries()) {
      now = at_ms ?? now;
      let count = 0;
      for (let call = 0; call < times; call++) {
        const connection = (on && named.get(on)) || {};
        named.set(on, connection);
        if (!connection.isRetired)
          count += connection.isRetired = upstream.judge(connection, { result, kind }, took_ms, now);
      }
      assert.equal(count, retired, `step ${index}`);
    }
  });
