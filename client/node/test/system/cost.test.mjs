// The work of a call does not grow with the other calls or names. These tests count work instead of timing it.

import assert from "node:assert/strict";
import { createHook } from "node:async_hooks";
import { once } from "node:events";
import http from "node:http";
import { test } from "node:test";
import { gzipSync } from "node:zlib";

import { guardAgent, guardFetch } from "breakerd";

import { plainAgent, startSite } from "../agent-support.mjs";
import { pass, passUntil } from "../clock.mjs";
import { serve, startAgent } from "../support.mjs";
import { until, withDeadline } from "../until.mjs";

const turn = () => new Promise(setImmediate);

/** Returns a function that tells how many asynchronous resources of a type were created since. */
function countResources(context, type) {
  let count = 0;
  const hook = createHook({ init: (id, created) => void (count += created === type) }).enable();
  context.after(() => hook.disable());
  return () => count;
}

/** Calls `onRead` for each read of a property. */
function observeReads(owner, name, onRead) {
  let value = owner[name];
  Object.defineProperty(owner, name, {
    get: () => (onRead(), value),
    set(next) {
      value = next;
    },
  });
}

/** Returns a guarded agent whose only socket is taken, and a function that queues a request there. */
async function startFullAgent(context) {
  const server = await serve(context, () => {});
  const { client, received } = await startAgent(context);
  const agent = guardAgent(client, plainAgent(context, server.url, { maxTotalSockets: 1 }), { name: () => "pay" });
  const requests = [];
  const send = (url = server.url) => requests[requests.push(http.get(url, { agent }).on("error", () => {})) - 1];
  // The agent would connect for them once its socket has closed.
  const drop = () => {
    agent.requests = {};
    for (const request of requests) request.destroy();
  };
  send();
  await until(() => server.open === 1);
  const countCancelled = () => received.filter((line) => line.includes("\tcancelled\t")).length;
  return { agent, send, drop, countCancelled };
}

test("a queued request scans neither earlier requests nor other queues", async (context) => {
  const { agent, send, drop } = await startFullAgent(context);
  let reads = 0;
  for (let host = 2; host < 100; host++) send(`http://127.0.0.${host}:1`);
  for (const name of Object.keys(agent.requests)) observeReads(agent.requests, name, () => reads++);
  send();
  const queue = Object.values(agent.requests).at(-1);
  await turn();
  reads = 0;
  for (let index = 1; index <= 100; index++) {
    send();
    observeReads(queue, index, () => reads++);
  }
  await turn();
  drop();
  assert.ok(reads <= 100, `${reads} reads`);
});

test("a long queue has one timer with bounded turns, which finds all destroyed requests", async (context) => {
  const { send, drop, countCancelled } = await startFullAgent(context);
  const countTimers = countResources(context, "Timeout");
  const queued = Array.from({ length: 2500 }, () => send());
  await turn();
  const timers = countTimers();
  const readsByTurn = [];
  let isInTurn = false;
  const onRead = () => {
    if (!isInTurn) queueMicrotask(() => (isInTurn = false));
    if (!isInTurn) readsByTurn.push(0);
    isInTurn = true;
    readsByTurn[readsByTurn.length - 1]++;
  };
  for (const request of queued) observeReads(request, "destroyed", onRead);
  await passUntil(() => readsByTurn.length >= 3);
  const readsMax = Math.max(...readsByTurn);
  for (const index of [0, 1250, 2499]) queued[index].destroy();
  await passUntil(() => countCancelled() === 3);
  drop();
  assert.ok(timers < 10 && readsMax <= 1000, `${timers} timers, ${readsMax} reads in a turn`);
});

test("a queued request is recognized if its queue has an unusual name", async (context) => {
  const site = await startSite(context, { protocol: "https", pool: { maxSockets: 1 } });
  const options = { headers: { host: "other.test" } };
  let held;
  site.handle = (request, response) => (held = response);
  const first = site.get("", options);
  await until(() => held);
  await assert.rejects(
    withDeadline(
      (signal) => site.get("", { ...options, signal }),
      () => site.queued().length === 1,
    ),
  );
  await passUntil(async () => (await site.agent.inFlight()) === 1 && (await site.lines("report")).length === 2);
  held.end();
  await first;
  assert.equal(await site.agent.results(2), "cancelled,success");
});

test("with balance, a request does not visit the idle sockets of other origins", async (context) => {
  const site = await startSite(context, { pods: 2 });
  await site.weigh([1, 1]);
  await site.get();
  const [own] = Object.keys(site.pool.freeSockets);
  for (let host = 0; host < 10; host++) {
    const request = http.get(`http://host-${host}.test:${site.port}`, { agent: site.pool });
    await once(request, "close");
  }
  await turn();
  let reads = 0;
  const others = Object.keys(site.pool.freeSockets).filter((name) => name !== own);
  for (const name of others) observeReads(site.pool.freeSockets, name, () => reads++);
  await site.weigh([1, 1], { tests: [1] });
  pass(1000);
  await site.get();
  assert.deepEqual([others.length >= 10, reads], [true, 0]);
});

const BODIES = {
  "/whole": (response) => response.end("whole"),
  "/corrupt": (response) => response.setHeader("content-encoding", "gzip").end(gzipSync("packed").fill(255, 10)),
  "/open": (response) => response.write("x"),
};

async function startBodies(context) {
  const open = [];
  const { url } = await serve(context, (request, response) => BODIES[request.url](open[open.push(response) - 1]));
  const breakAll = () => open.forEach((response) => response.destroy());
  return { url, breakAll, agent: await startAgent(context) };
}

test("a response that has arrived in full needs neither a copy nor a signal", async (context) => {
  const { url, agent } = await startBodies(context);
  let original;
  const guarded = guardFetch(agent.client, { name: () => "pay", fetch: async (to) => (original = await fetch(to)) });
  const { mock } = context.mock.getter(AbortController.prototype, "signal");
  await (await fetch(`${url}/whole`)).text();
  const ownSignals = mock.callCount();
  const response = await guarded(`${url}/whole`);
  assert.equal(response, original);
  assert.deepEqual(
    [await response.text(), mock.callCount(), await agent.results()],
    ["whole", 2 * ownSignals, "success"],
  );
});

test("a response that can still fail is observed despite a fully received body", async (context) => {
  const { url, agent, breakAll } = await startBodies(context);
  const senders = {
    "a corrupt body": () => fetch(`${url}/corrupt`),
    "the body of a wrapper": async () => {
      await fetch(`${url}/whole`);
      return new Response(
        new ReadableStream({ pull: (body) => body.error(new Error("broken")) }, { highWaterMark: 0 }),
      );
    },
    "an earlier request": () => fetch(`${url}/whole`).then(() => fetch(`${url}/open`)),
    "a later request": () => fetch(`${url}/open`).then((first) => fetch(`${url}/whole`).then(() => first)),
  };
  for (const [name, send] of Object.entries(senders)) {
    const response = await guardFetch(agent.client, { name: () => "pay", fetch: send })(url);
    breakAll();
    await assert.rejects(response.text());
    assert.equal(await agent.results(), "failure", name);
  }
});
