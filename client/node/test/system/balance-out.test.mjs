// Addresses that are out, their tests, and the reports of lookups, with guardFetch and guardAgent.

import assert from "node:assert/strict";
import { test } from "node:test";

import { startSite } from "../agent-support.mjs";
import { startPods } from "../balance-support.mjs";
import { pass, passUntil } from "../clock.mjs";
import { until } from "../until.mjs";

const TESTED = { out: [1], tests: [1] };
const turn = () => new Promise(setImmediate);

/** A connection is free one turn after its response. */
async function repeat(times, call) {
  let results = "";
  for (let done = 0; done < times; done++) results += await call().finally(turn);
  return results;
}

async function together(length, call) {
  const results = await Promise.all(Array.from({ length }, () => call())).finally(turn);
  return results.sort().join("");
}

const withFetch = (protocol) => (context, pods, options) => startPods(context, protocol, pods, options);
const withAgent = (protocol, pool) => (context, pods, options) =>
  startSite(context, { protocol, pods, pool, ...options });
const ADAPTERS = {
  fetch: withFetch("http"),
  "fetch with HTTP/2": withFetch("h2"),
  "http.Agent": withAgent("http"),
  "https.Agent": withAgent("https"),
};

for (const [adapter, start] of Object.entries(ADAPTERS)) {
  const check = (name, pods, body, options) =>
    test(`${adapter}: ${name}`, async (context) => body(await start(context, pods, options)));

  check("an address that is out loses its connections, and is the last resort", 2, async (site) => {
    await site.weigh([0, 1]);
    assert.equal(await repeat(1, site.get), "1");
    await site.weigh([0.001, 1], { out: [1] });
    pass(101);
    assert.equal(await together(8, site.get), "0".repeat(8));
    await site.weigh([0, 1], { out: [1] });
    pass(101);
    assert.equal(await repeat(1, site.get), "1");
  });

  check("the next call tests it despite idle connections, at most every 5 s", 2, async (site) => {
    await site.weigh([], { out: [1] });
    await together(3, site.get);
    await site.weigh([], TESTED);
    const kept = site.open();
    assert.equal(await repeat(3, site.get), "100");
    await until(() => site.open() <= kept);
    pass(5000);
    assert.equal(await together(4, site.get), "0001");
    assert.deepEqual(await site.lines("testing"), ["127.0.0.2", "127.0.0.2"]);
  });

  check("the first connection can be a test, and is then closed", 2, async (site) => {
    await site.weigh([], TESTED);
    assert.equal(await repeat(1, site.get), "1");
    await until(() => site.sockets[0].destroyed);
    assert.deepEqual([await site.lines("testing"), await site.chosen()], [["127.0.0.2"], ["127.0.0.2 success"]]);
  });

  check("only one of the first parallel calls is a test", 2, async (site) => {
    await site.weigh([], TESTED);
    assert.equal(await together(10, site.get), "0000000001");
  });

  check("a test goes on to another address, and reports the one that refuses", 2, async (site) => {
    site.pods[1].listener.close();
    await site.weigh([], TESTED);
    assert.equal(await repeat(1, site.get), "0");
    assert.deepEqual(await site.chosen(), ["127.0.0.2 failure", "127.0.0.1 success"]);
  });

  check("a suspect is tested after ten calls, and once a minute", 2, async (site) => {
    await site.weigh([1, 1e-6], { tests: [1] });
    assert.equal(await repeat(24, site.get), `${"0".repeat(11)}1${"0".repeat(12)}`);
    pass(45_000);
    assert.equal(await repeat(1, site.get), "0");
    assert.deepEqual(await site.lines("testing"), ["127.0.0.2"]);
  });

  check("an answer is reported unless it is recent", 2, async (site) => {
    await repeat(2, () => site.get(500));
    site.answer.reverse();
    await repeat(1, () => site.get(500));
    pass(5000);
    await repeat(1, () => site.get(500));
    site.answer.pop();
    await repeat(1, site.get);
    const both = "pay.test 0 127.0.0.1,127.0.0.2";
    assert.deepEqual(await site.lines("lookup"), [both, both, "pay.test 0 127.0.0.2"]);
  });

  check("a single address of the family in use is reported without a subscription", 1, async (site) => {
    site.answer.unshift("::1");
    await site.get();
    assert.deepEqual([await site.lines("lookup"), await site.lines("choosing")], [["pay.test 0 127.0.0.1"], []]);
  });

  check("a long answer is split", 65, async (site) => {
    await site.get();
    const parts = (await site.lines("lookup")).map((line) => line.split(" "));
    assert.deepEqual(
      parts.map(([, continued, names]) => `${continued} ${names.split(",").length}`),
      ["0 64", "1 1"],
    );
  });

  check(
    "an answer waits for the agent",
    1,
    async (site) => {
      await site.get();
      await site.agent.listen();
      await passUntil(async () => (await site.lines("lookup")).length === 1);
    },
    { isAway: true },
  );

  check("inside a choice, nothing is tested and no answer is reported", 2, async (site) => {
    await site.weigh([], TESTED);
    await site.agent.pay.choose(["a"], () => site.get());
    assert.deepEqual([await site.lines("lookup"), await site.lines("testing")], [[], []]);
  });
}

for (const limit of ["maxSockets", "maxTotalSockets"])
  test(`a test stays within ${limit}, and a full pool takes none`, async (context) => {
    const site = await withAgent("http", { [limit]: 2 })(context, 2);
    await site.weigh([], { out: [1] });
    const [answer, held] = [site.handle, []];
    site.handle = (...request) => held.push(request);
    const calls = together(3, site.get);
    await until(() => held.length === 2);
    await site.weigh([], TESTED);
    const queued = site.get();
    await until(() => site.queued().length === 2);
    const counts = [];
    site.handle = (...request) => (counts.push(site.pool.totalSocketCount), answer(...request));
    for (const request of held) answer(...request);
    assert.deepEqual([await calls, await queued.finally(turn), await site.lines("testing")], ["000", "0", []]);
    assert.equal(await repeat(2, site.get), "10");
    assert.deepEqual([Math.max(...counts), site.sockets.length], [2, 3]);
  });

for (const pool of [{ family: 4 }, { autoSelectFamily: false, keepAlive: false }])
  test(`a test has a fallback with ${JSON.stringify(pool)}`, async (context) => {
    const site = await withAgent("http", pool)(context, 2);
    await site.weigh([], { out: [1] });
    await repeat(1, site.get);
    site.pods[1].listener.close();
    await site.weigh([], TESTED);
    assert.equal(await site.get(), "0");
    assert.ok((await site.chosen()).includes("127.0.0.2 failure"));
  });

test("an agent with a local address neither tests nor avoids broken addresses", async (context) => {
  const site = await withAgent("http", { localAddress: "127.0.0.1" })(context, 2);
  await site.weigh([1e-6, 1], TESTED);
  assert.equal(await repeat(3, site.get), "111");
  assert.deepEqual([site.sockets.length, await site.lines("testing")], [1, []]);
});
