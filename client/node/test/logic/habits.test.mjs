import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { Habits } from "../../dist/call/habits.js";

const { scenarios } = JSON.parse(readFileSync(new URL("../../../../tests/data/stream_habits.json", import.meta.url)));
const CHECKED = {
  is_prompt: "isPrompt",
  ends_by_itself: "endsByItself",
  patience_ms: "patienceMs",
  silence_ms: "silenceMs",
};

for (const { name, steps } of scenarios) {
  test(name, () => {
    let [habits, now] = [new Habits(), 0];
    for (const { at_s, times = 1, first_data, quiet, pause, end, ...expected } of steps) {
      if (at_s !== undefined) now = at_s * 1000;
      habits = habits.at(now);
      for (let time = 0; time < times; time++) {
        if (first_data !== undefined) habits.recordFirstData(first_data, now);
        if (quiet !== undefined) habits.recordQuiet(quiet);
        if (pause !== undefined) habits.recordPause(pause);
        if (end) habits.recordEnd(end);
      }
      for (const [key, value] of Object.entries(expected)) assert.equal(Math.round(habits[CHECKED[key]]), +value, key);
    }
  });
}
