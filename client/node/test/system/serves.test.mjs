// The names that a process serves.

import assert from "node:assert/strict";
import { test } from "node:test";

import { passUntil } from "../clock.mjs";
import { startAgent } from "../support.mjs";

const served = ({ received }) => received.filter((line) => line.startsWith("serves\t")).map((line) => line.slice(7));

test("each connection gets the first 64 valid names once", async (context) => {
  const agent = await startAgent(context);
  const names = Array.from({ length: 64 }, (_, index) => `shop.S${index}`);
  for (const name of ["", "a\nsync", "shop.S0", ...names, "shop.Late"]) agent.client.serves(name);
  await agent.client.flush();
  assert.deepEqual(served(agent), names);
  agent.disconnect();
  await passUntil(() => served(agent).length >= 128);
  assert.deepEqual(served(agent), [...names, ...names]);
});
