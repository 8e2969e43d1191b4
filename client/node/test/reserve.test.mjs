// The rule of the reserve, by the vectors that all libraries share.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { Endpoint, Reserve } from "../dist/reserve.js";

const { cases } = JSON.parse(readFileSync(new URL("../../../tests/data/reserve_vectors.json", import.meta.url)));
assert.ok(cases.length > 0);

function runStep(reserve, endpoint, step) {
  const { op, at, workers = 32, own = 0, others = 0, siblings = 0, waiting = 0, own_waiting: ownWaiting = 0 } = step;
  const usage = { workers, total: own + others, own, endpoint: own - siblings, waiting, ownWaiting };
  if (op === "admit") return reserve.admit(endpoint, at, usage);
  if (op === "await") return reserve.awaitsAgent(at, usage) ?? "allow";
  if (op === "adopt") reserve.adopt(step.known);
  else if (op === "sent") reserve.recordSent(endpoint, at);
  else if (op === "answer" || op === "error") reserve.recordEnd(endpoint, at, usage, op === "answer", step.took);
  else assert.fail(`unknown op ${op}`);
  return reserve.learned;
}

for (const { name, steps } of cases) {
  test(`the reserve: ${name}`, () => {
    const [reserve, endpoints] = [new Reserve(), {}];
    for (const step of steps) {
      const endpoint = (endpoints[step.name ?? ""] ??= new Endpoint());
      const result = Array.from({ length: step.times ?? 1 }, () => runStep(reserve, endpoint, step)).at(-1);
      if ("expect" in step) assert.deepEqual(result, step.expect, `${JSON.stringify(step)} gives ${result}`);
    }
  });
}
