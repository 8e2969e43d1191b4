// The option `balance` of guardAgent, and axios through guardFetch.

import assert from "node:assert/strict";
import { test } from "node:test";

import axios from "axios";
import { guardFetch, rejectionOf } from "breakerd";

import { startSite } from "../agent-support.mjs";
import { startPods } from "../balance-support.mjs";
import { pass } from "../clock.mjs";
import { until, withTimeout } from "../until.mjs";

/** A connection is free one turn after its response. */
async function repeat(times, call) {
  let results = "";
  for (let done = 0; done < times; done++) results += await call().finally(() => new Promise(setImmediate));
  return results;
}

for (const protocol of ["http", "https"]) {
  const check = (name, options, body) =>
    test(`${protocol}: ${name}`, async (context) => body(await startSite(context, { protocol, ...options })));

  check("a 5xx or 429 retires its connection, within the budget", {}, async (site) => {
    await repeat(3, () => site.get(404));
    assert.equal(site.sockets.length, 1);
    assert.equal(await repeat(20, () => site.get(500)), "0".repeat(20));
    assert.equal(site.sockets.length, 11);
    pass(1000);
    await repeat(10, () => site.get(429));
    assert.deepEqual([site.sockets.length, await site.chosen()], [14, []]);
  });

  check("no connection is retired without the option", { guard: { balance: undefined } }, async (site) => {
    await repeat(3, () => site.get(500));
    assert.equal(site.sockets.length, 1);
  });

  check("a queued request does not get a retired connection", { pool: { maxSockets: 1 } }, async (site) => {
    site.handle = ({ url, socket }, response) => response.writeHead(Number(url.slice(1))).end(`${socket.remotePort}`);
    const [bad, next, last] = await Promise.all([500, 200, 200].map((status) => site.get(status)));
    assert.deepEqual([bad === next, next === last], [false, true]);
  });

  check("old connections are retired, but not under a call", { pool: { maxTotalSockets: 3 } }, async (site) => {
    const answer = site.handle;
    let held;
    site.handle = (request, response, pod) =>
      request.url === "/held" ? (held = response) : answer(request, response, pod);
    const call = site.get("held");
    await until(() => held);
    await repeat(1, () => Promise.all([site.get(), site.get()]));
    pass(70_001);
    assert.equal(await site.get(), "0");
    held.end("whole");
    assert.deepEqual([await call, site.sockets.length], ["whole", 4]);
    await until(() => site.open() === 1);
  });

  check("connections follow the weights, and calls are reported for their address", { pods: 3 }, async (site) => {
    await site.weigh([0, 1, 0]);
    assert.equal(await repeat(2, () => site.get()), "11");
    await site.weigh([0, 0, 1]);
    pass(101);
    assert.equal(await site.get(500), "2");
    assert.deepEqual(await site.chosen(), ["127.0.0.2 success", "127.0.0.2 success", "127.0.0.3 failure"]);
    assert.equal(await site.agent.results(3), "success,success,failure");
  });

  check("an address that refuses is reported and skipped", { pods: 2 }, async (site) => {
    await site.weigh([0, 1]);
    site.pods[1].listener.close();
    assert.equal(await site.get(), "0");
    assert.deepEqual((await site.chosen()).sort(), ["127.0.0.1 success", "127.0.0.2 failure"]);
  });

  check("a frozen address gets its timeout", { pods: 2 }, async (site) => {
    await site.weigh([0, 1]);
    site.pods[1].isFrozen = true;
    await assert.rejects(withTimeout((timeout) => site.get("", { timeout }), site.open));
    assert.deepEqual(await site.chosen(), ["127.0.0.2 timeout"]);
  });

  check("the application's lookup decides which addresses exist", { pods: 3 }, async (site) => {
    await site.weigh([1, 0, 1]);
    const lookup = async () => [[2, 3].map((pod) => ({ address: `127.0.0.${pod}`, family: 4 }))];
    assert.equal(await repeat(5, () => site.get("", { lookup, headers: { connection: "close" } })), "22222");
  });

  check("the weights apply if Node tries one address", { pods: 2, pool: { family: 4 } }, async (site) => {
    await site.weigh([0, 1]);
    assert.equal(await site.get(), "1");
  });

  check("inside a choice, addresses are no instances", { pods: 2 }, async (site) => {
    await site.agent.pay.choose(["a", "b"], () => site.get());
    assert.match((await site.chosen()).join(), /^[ab] success$/);
  });
}

test("axios repeats a failed GET through guardFetch, and not a POST", async (context) => {
  const site = await startPods(context, "http", 2);
  const { client } = site.agent;
  const repeating = guardFetch(client, { fetch, repeatable: true, rejectAsNetworkError: true, name: () => "pay" });
  const api = axios.create({ adapter: "fetch", env: { fetch: repeating } });

  const seen = [];
  site.handle = ({ method }, response, pod) => response.writeHead(seen.push([method, pod]) === 2 ? 200 : 500).end("ok");
  assert.equal((await api.get(site.url)).data, "ok");
  await assert.rejects(api.post(site.url, "order"), { status: 500 });
  assert.deepEqual([seen.map(([method]) => method), seen[0][1] === seen[1][1]], [["GET", "GET", "POST"], false]);

  await site.agent.forceOpen();
  const error = await api.get(site.url).catch((error) => error);
  assert.deepEqual([error.code, rejectionOf(error).code], ["ERR_NETWORK", "override"]);
});
