// The work of a call does not grow with the other calls. These tests count work instead of timing it.

import assert from "node:assert/strict";
import { channel } from "node:diagnostics_channel";
import { test } from "node:test";

import { FakeClient, guardFetch } from "breakerd";

import { InstanceReports } from "../../dist/choose/reports.js";
import { pass } from "../clock.mjs";

test("a request of undici does not search the queued calls of its origin", async (context) => {
  const origin = "http://127.0.0.1:1";
  const [create, end] = [channel("undici:request:create"), channel("undici:request:error")];
  const answers = [];
  const guarded = guardFetch(new FakeClient(), {
    fetch: () => new Promise((resolve) => answers.push(resolve)),
  });
  const requests = ["/busy", "/other"].map((path) => ({ origin, method: "GET", path }));
  const calls = [guarded(origin)];
  create.publish({ request: requests[0] });
  for (let call = 0; call < 100; call++) calls.push(guarded(`${origin}/${call}`));
  const { mock } = context.mock.getter(URL.prototype, "pathname");
  create.publish({ request: requests[1] });
  assert.equal(mock.callCount(), 0);
  for (const request of requests) end.publish({ request });
  for (const answer of answers) answer(new Response());
  await Promise.all(calls);
});

test("a call to an instance has no timer before it can be overdue", (context) => {
  const lines = [];
  const link = { choiceSession: 1, appendChoice: (line) => lines.push(line), noteChange() {} };
  const feed = { weights: { slowMs: 600_000 } };
  const reports = new InstanceReports("pay", link, feed);
  const { mock } = context.mock.method(reports, "check");
  reports.watch({ instance: { name: "a" }, began: performance.now(), overdueIn: 0 });
  pass(100);
  assert.equal(mock.callCount(), 0);
  feed.weights = { slowMs: 50 };
  reports.scheduleCheck();
  pass(25);
  assert.deepEqual([lines, mock.callCount()], [["overdue\tpay\ta\t1\n"], 1]);
});
