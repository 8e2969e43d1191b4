// Streams that break early.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { guardFetch, guardRoute } from "breakerd";

import { pass } from "../clock.mjs";
import { MODES, serve, settled, startAgent } from "../support.mjs";

const begin = (response) => response.writeHead(200, { "content-type": "text/event-stream" }).write("x");

/** Starts a service that has two strikes. */
async function startBreaking(context, mode) {
  const agent = await startAgent(context, mode);
  let latest;
  const { url } = await serve(context, (_, response) => begin((latest = response)));
  const open = (init) => guardFetch(agent.client, { fetch, name: () => "pay" })(url, init);
  const finish = async (how, response = open()) => {
    const reader = (await response).body.getReader({ mode: "byob" });
    const first = await reader.read(new Uint8Array(8));
    latest[how]();
    return [first, await settled(() => reader.read(new Uint8Array(8)))];
  };
  for (const how of ["end", "destroy", "destroy"]) assert.deepEqual(await finish(how), await finish(how, fetch(url)));
  assert.equal(await agent.results(3), "success,success,success");
  return { ...agent, open, finish };
}

describe("after two strikes", () => {
  for (const [name, mode] of Object.entries(MODES)) {
    test(`a break fails until a stream ends cleanly, ${name}`, async (context) => {
      const { pay, open, finish, reports, results, inFlight } = await startBreaking(context, mode);
      const response = await pay.guard(open);
      assert.equal(await inFlight(), 0);
      await finish("destroy", response);
      await pay.guard(() => finish("destroy"));
      assert.deepEqual(
        (await reports(2)).filter(({ result }) => result !== "cancelled").map(({ kind }) => kind),
        ["stream_broken", "stream_broken"],
      );
      await finish("end");
      await finish("destroy");
      assert.equal(await results(2), `${mode.permits ? "cancelled," : ""}success,success`);
    });
  }

  test("only two cancellations in a row clear them", async (context) => {
    const { open, finish, results } = await startBreaking(context);
    await (await open()).body.cancel();
    await finish("destroy");
    await (await open()).body.cancel();
    const caller = new AbortController();
    const body = (await open({ signal: caller.signal })).text();
    caller.abort(new Error("left"));
    await assert.rejects(body);
    await finish("destroy");
    assert.equal(await results(5), "success,failure,success,success,success");
  });

  test("an unread stream is reported, and outlasts the policy's timeout", async (context) => {
    const { open, finish, reports } = await startBreaking(context, { timeoutMs: 4000 });
    const response = await open();
    pass(5000);
    const [{ result, tookMs }] = await reports();
    assert.ok(result === "success" && tookMs < 4000);
    assert.ok((await finish("end", response))[1].value.done);
  });

  test("a break after a silence is a success", async (context) => {
    const { open, finish, results } = await startBreaking(context);
    const response = await open();
    const copy = response.clone().body.getReader();
    await copy.read();
    pass(2100);
    await finish("destroy", response);
    assert.equal(await results(), "success");
  });

  test("a route that breaks off its stream fails", async (context) => {
    const { pay, results } = await startAgent(context);
    let latest;
    const { url } = await serve(context, (request, response) =>
      guardRoute(pay)(request, response, () => begin((latest = response))),
    );
    for (let made = 0; made < 3; made++) {
      const response = await fetch(url);
      latest.destroy();
      await assert.rejects(response.text());
    }
    assert.equal(await results(3), "success,success,failure");
  });
});
