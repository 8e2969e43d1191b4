// Streams that stall, and healthy ones that look alike.

import assert from "node:assert/strict";
import { once } from "node:events";
import { PassThrough, pipeline } from "node:stream";
import { describe, test } from "node:test";

import { guardFetch } from "breakerd";

import { CLIENTS, startSite } from "../agent-support.mjs";
import { elapse, pass, useExactTime } from "../clock.mjs";
import { MODES, settled } from "../support.mjs";
import { turns, until } from "../until.mjs";

const DEADLINE = new DOMException("late", "TimeoutError");
/** The interval at which streams are reviewed. */
const REVIEW_MS = 100;

const viaFetch = (balance) => async (site, signal) =>
  (await guardFetch(site.agent.client, { fetch, name: () => "pay", balance })(site.url, { signal })).body;
/** Each resolves to the body at the headers. */
const ADAPTERS = {
  fetch: viaFetch(false),
  "fetch with balance": viaFetch(true),
  "http.Agent": async (site, signal) =>
    (await once(site.request("", { signal }).end(), "response"))[0].on("error", () => {}),
  axios: async (site, signal) =>
    (await CLIENTS.axios(site.url, site.pool, { stream: true, signal })).on("error", () => {}),
};

/** Starts a service that has completed this many streams. */
async function start(context, adapter, { completed = 5, ...options } = {}) {
  const site = await startSite(context, options);
  const { agent } = site;
  useExactTime(context);
  let latest;
  site.handle = (_, response) =>
    (latest = response).writeHead(200, { "content-type": "text/event-stream" }).flushHeaders();
  const open = async () => {
    const caller = new AbortController();
    const body = await adapter(site, caller.signal);
    const [response, chunks] = [latest, body[Symbol.asyncIterator]()];
    let reading;
    const stream = {
      body,
      response,
      close: () => chunks.return(),
      /** Begins a read, and lets this time pass. */
      async wait(ms) {
        reading ??= settled(() => chunks.next());
        await turns();
        pass(ms);
      },
      async receive(how = "write") {
        response[how](how === "write" ? "x" : undefined);
        await (reading ?? chunks.next());
        reading = undefined;
      },
      async abort(reason) {
        caller.abort(reason);
        await reading;
        await turns();
      },
    };
    return stream;
  };
  const complete = async () => {
    const stream = await open();
    await stream.receive();
    await stream.receive("end");
  };
  /** The new results, without those of returned permits. */
  const results = async () =>
    (await agent.reports(0))
      .map(({ result }) => result)
      .filter((result) => result !== "cancelled")
      .join();
  const inFlight = () => elapse(REVIEW_MS).then(agent.inFlight);
  const recover = () => {
    const { acquire } = agent.verbs;
    const halfOpen = () => agent.send("decision\tpay\td\t1000000\t0\t0\trequired\t1\t\thalf_open");
    agent.verbs.acquire = () => {
      acquire();
      halfOpen();
    };
    halfOpen();
    return agent.client.flush();
  };
  for (let made = 0; made < completed; made++) await complete();
  await results();
  return { site, agent, pay: agent.pay, open, complete, results, inFlight, recover };
}

for (const [name, adapter] of Object.entries(ADAPTERS)) {
  describe(name, () => {
    for (const [how, mode] of Object.entries(MODES)) {
      test(`a stall is in flight, and then one timeout, ${how}`, async (context) => {
        const { open, results, inFlight } = await start(context, adapter, mode);
        for (const hasData of [false, true]) {
          const stream = await open();
          if (hasData) await stream.receive();
          await stream.wait(hasData ? 900 : 400);
          assert.equal(await inFlight(), 0);
          await stream.wait(200);
          assert.equal(await inFlight(), 1);
          await stream.abort();
          assert.equal(await results(), "timeout");
        }
      });
    }

    test("only a timeout counts within the patience, and only in a read", async (context) => {
      const { open, results } = await start(context, adapter, { completed: 10 });
      for (const [isRead, reason, result] of [
        [true, DEADLINE, "timeout"],
        [true, undefined, "success"],
        [false, DEADLINE, "success"],
      ]) {
        const stream = await open();
        if (isRead) await stream.wait(100);
        await stream.abort(reason);
        assert.equal(await results(), result);
      }
    });

    test("a deadline while data flows is a success with the latency of the headers", async (context) => {
      const { agent, open } = await start(context, adapter);
      const respond = open();
      pass(7);
      const stream = await respond;
      for (let sent = 0; sent < 4; sent++) await stream.wait(300).then(() => stream.receive());
      await stream.wait(300);
      await stream.abort(DEADLINE);
      const [{ result, tookMs }, ...others] = await agent.reports();
      assert.deepEqual([result, tookMs <= 7, others], ["success", true, []]);
    });

    test("a stall after a reported success is added, also for its address", async (context) => {
      const { site, open, results } = await start(context, adapter, { pods: 2 });
      for (const isReported of [false, true]) {
        const [stream, before] = [await open(), (await site.chosen()).length];
        if (isReported) pass(5000);
        await stream.receive();
        await stream.wait(1100);
        await stream.abort(DEADLINE);
        const expected = isReported ? "success,timeout" : "timeout";
        assert.equal(await results(), expected);
        const chosen = (await site.chosen()).slice(before).map((line) => line.split(" ")[1]);
        assert.equal(chosen.join(), name === "fetch" ? "" : expected);
      }
    });

    test("late, paused and absent readers never wait", async (context) => {
      const { open, results, inFlight } = await start(context, adapter);
      const [late, paused] = [await open(), await open(), await open()];
      await paused.receive();
      pass(4000);
      assert.deepEqual([await inFlight(), await results()], [0, ""]);
      await late.receive();
      await Promise.all([late.close(), paused.close()]);
      pass(1000);
      assert.deepEqual([await inFlight(), await results()], [0, "success,success,success"]);
    });

    test("streams that are closed after their last event end by themselves", async (context) => {
      const { open, results } = await start(context, adapter, { completed: 0 });
      for (let made = 0; made < 5; made++) await open().then((stream) => stream.receive().then(stream.close));
      const stream = await open();
      await stream.receive();
      await stream.wait(1100);
      await stream.abort();
      assert.equal(await results(), `${"success,".repeat(5)}timeout`);
    });

    test("a subscription that reconnects at each timeout is healthy", async (context) => {
      const { open, results } = await start(context, adapter, { completed: 0 });
      for (let made = 0; made < 8; made++) {
        const stream = await open();
        if (made < 7) await stream.receive();
        await stream.wait(2000);
        await stream.abort(DEADLINE);
        assert.equal(await results(), "success");
      }
    });

    test("later streams are in flight at once, until one overtakes the others", async (context) => {
      const { open, results, inFlight } = await start(context, adapter);
      const thinker = await open();
      await thinker.wait(600);
      const next = await open();
      await next.wait(1);
      assert.equal(await inFlight(), 2);
      await next.receive();
      assert.equal(await inFlight(), 0);
      await next.receive("end");
      await thinker.wait(40_000);
      await thinker.receive();
      assert.equal(await results(), "success,success");
    });

    test("in a troubled name, an overtaken stream is in flight alone", async (context) => {
      const { open, complete, inFlight } = await start(context, adapter);
      const [stalled, thinker] = [await open(), await open()];
      await Promise.all([stalled.wait(300), thinker.wait(300)]);
      await stalled.abort();
      await complete();
      await (await open()).wait(1);
      assert.equal(await inFlight(), 1);
    });

    test("a guard around the reading decides", async (context) => {
      const { pay, open, complete, results } = await start(context, adapter, { permits: "required" });
      const fail = () => Promise.reject(new Error("overloaded"));
      await assert.rejects(pay.guard(() => complete().then(fail)));
      await assert.rejects(pay.guard(() => open().then(fail)));
      const stall = async () => {
        const stream = await open();
        pass(5000);
        await stream.receive();
        await stream.wait(1100);
        await stream.abort(DEADLINE);
        throw DEADLINE;
      };
      await assert.rejects(pay.guard(stall));
      assert.equal(await results(), "failure,failure,timeout");
    });

    test("a probe is reported at its headers, until its name is troubled", async (context) => {
      const { pay, open, complete, results, inFlight, recover } = await start(context, adapter);
      await recover();
      const fail = () => complete().then(() => Promise.reject(new Error("overloaded")));
      for (const result of ["success", "failure"]) {
        await assert.rejects(pay.guard(fail));
        assert.equal(await results(), result);
      }
      const stalled = await open();
      await stalled.wait(6000);
      assert.equal(await inFlight(), 1);
      await stalled.abort();
      assert.equal(await results(), "timeout");
      await pay.guard(async () => {
        await (await open()).receive();
        assert.equal(await inFlight(), 1);
        pass(5000);
        assert.equal(await results(), "success");
      });
    });

    test("three probes that succeed end the trouble", async (context) => {
      const { open, complete, inFlight, recover } = await start(context, adapter);
      const stalled = await open();
      await stalled.wait(600);
      await stalled.abort();
      await recover();
      for (let made = 0; made < 2; made++) await complete();
      const last = await open();
      assert.equal(await inFlight(), 1);
      await last.receive();
      await last.receive("end");
      await open();
      assert.equal(await inFlight(), 0);
    });

    test("an open stream frees the slot of the guard that has returned it", async (context) => {
      const { agent, pay, open } = await start(context, adapter);
      agent.send("limits\tpay\toff\t1");
      await agent.client.flush();
      agent.kill();
      await until(async () => !(await agent.client.flush()));
      for (let made = 0; made < 3; made++) await pay.guard(open);
    });
  });
}

test("a probe does not wait long for a guard that outlasts its stream", async (context) => {
  const { pay, open, complete, results, inFlight, recover } = await start(context, ADAPTERS.fetch);
  const stalled = await open();
  await stalled.wait(600);
  await stalled.abort();
  assert.equal(await results(), "timeout");
  await recover();
  await pay.guard(async () => {
    await complete();
    assert.equal(await inFlight(), 1);
    pass(5000);
    assert.equal(await results(), "success");
  });
});

test("a flowing response waits unless it is paused, and a pipeline can give up", async (context) => {
  const { site, results, inFlight } = await start(context, ADAPTERS["http.Agent"]);
  const [body, sink] = [await ADAPTERS["http.Agent"](site), new PassThrough()];
  pipeline(body, sink, () => {});
  for (const [how, calls] of [
    ["pause", 0],
    ["resume", 1],
  ]) {
    await turns();
    body[how]();
    await turns();
    pass(600);
    assert.equal(await inFlight(), calls);
  }
  sink.destroy();
  assert.equal(await results(), "timeout");
});
