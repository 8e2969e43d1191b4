// A program that creates a client for each request is told so.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Client } from "breakerd";

test("many open clients are logged once", async () => {
  const warnings = [];
  const create = () =>
    new Client({ socket: "/nonexistent/agent.sock", logger: { warn: (text) => warnings.push(text) } });
  const count = () => warnings.filter((text) => text.includes("many breakerd clients")).length;
  for (let index = 0; index < 150; index++) await create().close();
  assert.equal(count(), 0);
  await Promise.all(Array.from({ length: 150 }, create).map((client) => client.close()));
  assert.equal(count(), 1);
});
