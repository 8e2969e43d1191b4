// axios and got, beside twins without guardAgent. The caller and the server must see the same.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import http from "node:http";
import net from "node:net";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";

import { guardAgent } from "breakerd";

import { CLIENTS, plainAgent } from "../agent-support.mjs";
import { startPods } from "../balance-support.mjs";
import { pass } from "../clock.mjs";
import { MODES } from "../support.mjs";
import { until, withTimeout } from "../until.mjs";

const LARGE = "x".repeat(300_000);
const trace = new AsyncLocalStorage();

const ROUTES = {
  "/": (response) => response.end("ok"),
  "/missing": (response) => response.writeHead(404).end("missing"),
  "/redirect": (response) => response.writeHead(307, { location: "/?redirected" }).end("moved"),
  "/redirect-to-error": (response) => response.writeHead(302, { location: "/flaky" }).end(),
  "/flaky": (response, count) => response.writeHead(count < 3 ? 503 : 200).end(`attempt ${count}`),
  "/reset": (response, count) => (count < 2 ? response.socket.destroy() : response.end("ok")),
  "/large": (response) => response.end(LARGE),
  "/events": (response) => response.writeHead(200, { "content-type": "text/event-stream" }).write("data: 1\n\n"),
  "/truncated": (response) => response.writeHead(200, { "content-length": 9 }).write("x", () => response.socket.end()),
  "/hang": () => {},
};

/** Each has a call, what its caller sees if that is known, and the results that the agent gets. */
const CASES = {
  "a response": [(send) => send("/"), "ok", "success"],
  "a 404": [(send) => send("/missing"), /404/, "ignored"],
  "a redirected POST": [(send) => send("/redirect", { method: "POST", body: () => "order" }), "ok", "success"],
  "a redirect to an error": [(send) => send("/redirect-to-error"), /503/, "failure"],
  "retries of a status": [(send) => send("/flaky", { retries: 2 }), "attempt 3", "failure,failure,success"],
  "a retry of a reset": [(send) => send("/reset", { retries: 2 }), "ok", "failure,success"],
  "a streamed upload": [
    (send) => send("/", { method: "PUT", body: () => Readable.from([LARGE, "y"]) }),
    "ok",
    "success",
  ],
  "a streamed download": [
    async (send) => (await text(await send("/large", { stream: true }))) === LARGE,
    true,
    "success",
  ],
  "an event stream": [firstEvent, "data: 1\n\n", "success"],
  "a truncated body": [(send) => send("/truncated"), /aborted|Content-Length mismatch/, "failure"],
  "a timeout": [timeOut, /timeout/i, "timeout"],
  "a cancellation": [cancel, /cancel|abort/i, "abandoned"],
};

async function firstEvent(send) {
  for await (const chunk of await send("/events", { stream: true })) return String(chunk);
}

function timeOut(send, seen) {
  return withTimeout(
    (timeout) => send("/hang", { timeout }),
    () => seen.length > 0,
  );
}

async function cancel(send, seen) {
  const caller = new AbortController();
  const call = send("/hang", { signal: caller.signal });
  await until(() => seen.length > 0);
  // A call that is cancelled within 5 ms is taken for the loser of a hedged one.
  pass(10);
  caller.abort();
  return call;
}

/** Makes a call on a new agent, and returns what both sides have seen. */
async function observe(site, client, agent, call) {
  const seen = [];
  site.handle = async (request, response) => {
    const { method, url, rawHeaders, socket } = request;
    const bytes = (await text(request)).length;
    seen.push({ method, url, rawHeaders, bytes, tls: [socket.servername, socket.authorized] });
    ROUTES[new URL(url, site.url).pathname](response, seen.filter((each) => each.url === url).length);
  };
  const send = async (path, more) => client(site.url + path, agent, more);
  const caller = await call(send, seen).catch((error) => `${error.name} ${error.code} ${error.message}`);
  return { caller, seen };
}

/** Returns the port of a proxy, and the targets that it has been asked for. */
async function startProxy(context, site) {
  const targets = [];
  const proxy = http.createServer((request, response) => {
    targets.push(request.url);
    site.handle(request, response);
  });
  proxy.on("connect", (request, socket) => {
    targets.push(request.url);
    const onward = net.connect(site.port, "127.0.0.1", () => socket.write("HTTP/1.1 200 OK\r\n\r\n"));
    for (const end of [socket, onward]) end.on("error", () => {});
    socket.pipe(onward).pipe(socket);
  });
  context.after(() => proxy.close().closeAllConnections());
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  return { targets, port: proxy.address().port };
}

for (const [name, client] of Object.entries(CLIENTS))
  for (const [protocol, mode] of [
    ["http", "by a decision"],
    ["https", "by a permit with a timeout"],
  ]) {
    const start = async (context) => {
      const site = await startPods(context, protocol, 2, MODES[mode]);
      const guard = (agent, balance) => guardAgent(site.agent.client, agent, { name: () => "pay", balance });
      return [site, guard];
    };

    for (const [subject, [call, expected, results]] of Object.entries(CASES))
      test(`${name}, ${protocol}: ${subject} equals its twin`, async (context) => {
        const [site, guard] = await start(context);
        const twin = await observe(site, client, plainAgent(context, site.url), call);
        (expected instanceof RegExp ? assert.match : assert.equal)(twin.caller, expected);
        for (const balance of [false, true]) {
          assert.deepEqual(await observe(site, client, guard(plainAgent(context, site.url), balance), call), twin);
          assert.equal(await site.agent.results(results.split(",").length), results);
        }
        assert.deepEqual(site.agent.warnings, []);
      });

    test(`${name}, ${protocol}: a request through a proxy is only guarded`, async (context) => {
      const [site, guard] = await start(context);
      const { port, targets } = await startProxy(context, site);
      const pool = { proxyEnv: { [`${protocol}_proxy`]: `http://127.0.0.1:${port}` } };
      const run = async (agent) => ({
        ...(await observe(site, client, agent, (send) => send("/flaky", { retries: 2 }))),
        targets: targets.splice(0),
      });
      const twin = await run(plainAgent(context, site.url, pool));
      assert.deepEqual([twin.caller, twin.targets.length > 0], ["attempt 3", true]);
      for (const balance of [false, true]) {
        assert.deepEqual(await run(guard(plainAgent(context, site.url, pool), balance)), twin);
        assert.equal(await site.agent.results(3), "failure,failure,success");
      }
      assert.deepEqual(await site.chosen(), []);
      assert.match(site.agent.warnings.join("\n"), /^breakerd cannot balance.*proxy$/);
    });

    test(`${name}, ${protocol}: an error of the connection equals its twin`, async (context) => {
      const [site, guard] = await start(context);
      const compare = async (pool, expected) => {
        const run = (agent) => observe(site, client, agent, (send) => send("/"));
        const twin = await run(plainAgent(context, site.url, pool));
        assert.match(twin.caller, expected);
        for (const balance of [false, true])
          assert.deepEqual(await run(guard(plainAgent(context, site.url, pool), balance)), twin);
        assert.equal(await site.agent.results(2), "failure,failure");
      };
      if (protocol === "https") await compare({ ca: undefined }, /SELF_SIGNED/);
      await compare({ lookup: (name, options, callback) => callback(new Error("forbidden")) }, /forbidden/);
      site.answer = ["127.0.0.2"];
      site.pods[1].listener.close();
      await compare({}, /ECONNREFUSED/);
      site.answer = [];
      await compare({}, /ENOTFOUND/);
    });
  }

for (const [mode, options] of Object.entries(MODES))
  test(`${mode}, the events of a queued request keep its trace`, async (context) => {
    const site = await startPods(context, "http", 2, options);
    const run = (agent) => {
      const send = async (status, id) => {
        const seen = [];
        const request = http.get(`${site.url}/${status}`, { agent }, (response) => response.resume());
        for (const event of ["socket", "response", "close"])
          request.on(event, () => seen.push(`${event} ${trace.getStore() === id}`));
        await once(request, "close");
        return seen.join();
      };
      return Promise.all([200, 500, 200, 200].map((status, id) => trace.run(id, send, status, id)));
    };
    const pool = () => plainAgent(context, site.url, { maxSockets: 1 });
    const twin = await run(pool());
    assert.match(twin[3], /^socket true,response true/);
    for (const balance of [false, true])
      assert.deepEqual(await run(guardAgent(site.agent.client, pool(), { name: () => "pay", balance })), twin);
  });
