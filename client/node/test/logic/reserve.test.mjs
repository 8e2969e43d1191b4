// The rule of the reserve, by the vectors that all libraries share.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { Endpoint, Reserve } from "../../dist/pool/reserve.js";
import { PooledName, ServicePool } from "../../dist/pool/service-pool.js";

const { cases } = JSON.parse(readFileSync(new URL("../../../../tests/data/reserve_vectors.json", import.meta.url)));
assert.ok(cases.length > 0);

function runStep(reserve, pool, { endpoint, pooled }, step) {
  const { op, at, workers = 32, own = 0, others = 0, siblings = 0, waiting = 0, own_waiting: ownWaiting = 0 } = step;
  const { scoped = 0, scoped_waiting: scopedWaiting = 0, parallel = 0, calls = 0 } = step;
  const { is_scoped: isScoped = false, has_call: hasCall = false, has_pool: hasPool = false } = step;
  const counts = { workers, total: own + others, own, endpoint: own - siblings, waiting, ownWaiting };
  const usage = { ...counts, scoped, scopedWaiting, parallel, isScoped, hasCall, hasPool };
  const held = { own: own + calls, endpoint: usage.endpoint + calls };
  if (op === "admit") return reserve.admit(endpoint, at, usage, step.role ?? "unknown");
  if (op === "await") return reserve.awaitsAgent(at, usage) ?? "allow";
  if (op === "pool_admit") return pool.admit(pooled, at, held, usage);
  if (op === "pool_size") pool.size = step.size;
  else if (op === "pool_answer") pool.recordAnswer(pooled, at, step.took);
  else if (op === "adopt") reserve.adopt(step.known);
  else if (op === "sent") reserve.recordSent(endpoint, at);
  else if (op === "answer" || op === "error") reserve.recordEnd(endpoint, at, usage, op === "answer", step.took);
  else assert.fail(`unknown op ${op}`);
  return reserve.learned;
}

for (const { name, steps } of cases) {
  test(`the reserve: ${name}`, () => {
    const [reserve, endpoints] = [new Reserve(), {}];
    const pool = new ServicePool(reserve);
    for (const step of steps) {
      const endpoint = (endpoints[step.name ?? ""] ??= { endpoint: new Endpoint(), pooled: new PooledName() });
      const result = Array.from({ length: step.times ?? 1 }, () => runStep(reserve, pool, endpoint, step)).at(-1);
      if ("expect" in step) assert.deepEqual(result, step.expect, `${JSON.stringify(step)} gives ${result}`);
    }
  });
}
