// What the suite for HTTP adapters cannot see of dead idle connections and of the client's own queue.

import assert from "node:assert/strict";
import { test } from "node:test";

import { startSite } from "../agent-support.mjs";
import { startPods } from "../balance-support.mjs";
import { elapse, pass, passDuring } from "../clock.mjs";
import { until, withDeadline } from "../until.mjs";

const turn = () => new Promise(setImmediate);

/** Leaves an idle connection, which the server ends with this text at its next request. */
async function forgetConnection(site, lastText = "") {
  await site.get().then(turn);
  const usual = site.handle;
  site.handle = (request) => {
    site.handle = usual;
    request.socket.end(lastText);
  };
  pass(1000);
}

const SITES = { fetch: (context, options) => startPods(context, "http", 1, options), agent: startSite };

for (const [adapter, start] of Object.entries(SITES)) {
  test(`${adapter}: an outer guard counts no dead connection, but runs its fallback`, async (context) => {
    const site = await start(context);
    await forgetConnection(site);
    assert.equal(await site.agent.pay.guard(() => site.get(), { fallback: () => "fallback" }), "fallback");
    assert.equal(await site.agent.results(2), "success,cancelled");
  });

  test(`${adapter}: a response that has begun on an idle connection counts`, async (context) => {
    const site = await start(context);
    await forgetConnection(site, "HTTP/1.");
    await assert.rejects(site.get());
    assert.equal(await site.agent.results(2), "success,failure");
  });

  test(`${adapter}: the local breaker counts no dead connection`, async (context) => {
    const site = await start(context, { isAway: true, localBreaker: { failures: 1 } });
    await forgetConnection(site);
    await assert.rejects(site.get());
    assert.equal(await site.get(), "0");
  });
}

test("a repeatable request gets its second attempt after a dead connection", async (context) => {
  const site = await startPods(context, "http", 1);
  site.fetch = site.guard({ repeatable: true });
  await forgetConnection(site);
  assert.equal(await site.get(), "0");
  assert.equal(await site.agent.results(3), "success,cancelled,success");
});

test("an outer guard's queue timeout counts only behind an unanswered call", async (context) => {
  for (const [hasAnswer, kind] of [
    [true, ""],
    [false, "pool_timeout"],
  ]) {
    const site = await startSite(context, { pool: { maxSockets: 1 } });
    let held;
    site.handle = (request, response) => (held = response.setHeader("content-type", "text/event-stream"));
    const first = site.get();
    await until(() => held);
    if (hasAnswer) await site.agent.reports(held.write("x") && 1);
    const send = (deadline) => site.agent.pay.guard(({ signal }) => site.get("", { signal }), { signal: deadline });
    await assert.rejects(withDeadline(send, () => site.queued().length === 1 && elapse(100, true)));
    held.end();
    await first;
    const [{ result, kind: reported }] = await site.agent.reports(hasAnswer ? 1 : 2);
    assert.deepEqual([result, reported], [hasAnswer ? "cancelled" : "timeout", kind]);
  }
});

test("queued calls keep their workers", async (context) => {
  const site = await startSite(context, { pool: { maxSockets: 1 }, workers: 4 });
  site.agent.verbs.pool = () => site.agent.send("limits\tpay\tenforce\t0");
  for (let call = 0; call < 30; call++) await site.get();
  site.handle = () => {};
  const error = await passDuring(Promise.race(Array.from({ length: 4 }, () => site.get().catch((failure) => failure))));
  assert.equal(error.cause.cause.code, "pool_full");
});
