// When a repeatable call is late.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Lateness } from "../../dist/repeat/lateness.js";

test("late follows the last hundred answers, and wins earn credit", () => {
  const lateness = new Lateness();
  const answer = (calls, ms) => Array.from({ length: calls }, () => lateness.recordSuccess(ms)) && lateness.lateMs;
  assert.deepEqual(
    [answer(9, 20), answer(1, 900), answer(9, 40), answer(1, 40), answer(100, 1)],
    [Infinity, 30, 30, 60, 10],
  );
  const spendAll = () => (lateness.hasCredit ? (lateness.spend(), 1 + spendAll()) : 0);
  assert.deepEqual([spendAll(), answer(49, 1) && spendAll(), answer(1, 1) && spendAll()], [5, 0, 1]);
  lateness.recordWin();
  assert.equal(spendAll(), 3);
});
