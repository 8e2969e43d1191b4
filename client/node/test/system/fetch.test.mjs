// Compares guardFetch with fetch. The cases follow the Fetch standard's RequestInit, BodyInit and Body, and Node's additions.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import dns from "node:dns";
import { getEventListeners } from "node:events";
import { closeSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname } from "node:path";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { gzipSync } from "node:zlib";

import { FakeClient, guardFetch } from "breakerd";

import { elapse, passDuring, passUntil } from "../clock.mjs";
import { MODES, noTimerIsLeft, serve, settled, startAgent } from "../support.mjs";
import { turns, until, withDeadline } from "../until.mjs";

const LARGE = Buffer.alloc(20e6);
const ROUTES = {
  "/": async (request, response) => {
    const seen = JSON.stringify([request.method, request.url, request.headers, await text(request).catch(String)]);
    response.setHeader("set-cookie", ["a=1", "b=2"]).end(seen.replace(/formdata-undici-\d+/g, ""));
  },
  "/form": (_, response) => response.setHeader("content-type", "application/x-www-form-urlencoded").end("a=1"),
  "/gzip": (_, response) => response.setHeader("content-encoding", "gzip").end(gzipSync("packed")),
  "/moved": (_, response) => response.writeHead(307, { location: "/" }).end(),
  "/204": (_, response) => response.writeHead(204).end(),
  "/404": (_, response) => response.writeHead(404).end("none"),
  "/503": (_, response) => response.writeHead(503).end("down"),
  "/large": (_, response) => response.end(LARGE),
  "/broken": (_, response) => response.write("x", () => response.destroy()),
  "/reset": (_, response) => response.destroy(),
  "/stalled": (_, response) => response.write("x"),
  "/stalled-503": (_, response) => response.writeHead(503).write("x"),
  "/events": (_, response) => response.setHeader("content-type", "text/event-stream").write("x"),
  "/hang": () => {},
};

async function start(context, mode) {
  const server = await serve(context, (request, response) => ROUTES[request.url.split("?")[0]](request, response));
  const agent = await startAgent(context, mode);
  return { server, url: server.url, agent, guarded: guardFetch(agent.client, { name: () => "pay" }) };
}

async function describe(response) {
  const { status, statusText, ok, url, type, redirected, headers, bodyUsed } = response;
  return [status, statusText, ok, url, type, redirected, [...headers], bodyUsed, await response.text()];
}

async function* chunks(last = () => {}) {
  yield new Uint8Array([65]);
  await last();
}

const post = (body) => ({ method: "POST", headers: { "x-user": "7" }, body, duplex: "half" });
const sends = (values) => (fetch, url) => fetch(...values(url)).then(describe);
const gets = (path, init) => sends((url) => [url + path, init]);
const posts = (body) => sends((url) => [url, post(body())]);
const reads = (path, read) => async (fetch, url) => {
  const controller = new AbortController();
  return read(await fetch(url + path, { signal: controller.signal }), (reason) => controller.abort(reason));
};
const webStream = (source) => Readable.toWeb(Readable.from(source));
const broken = () => chunks(() => Promise.reject(Object.assign(new Error("the user left"), { code: "ECONNRESET" })));

/** By the outcome that is reported. */
const CASES = {
  success: {
    "a string": gets("/"),
    "a URL": sends((url) => [new URL(url), null]),
    "an object with toString": sends((url) => [{ toString: () => url }]),
    "a Request": sends((url) => [new Request(url, { ...post("order"), referrer: `${url}/cart` })]),
    "a Request and options": sends((url) => [new Request(url, post("order")), { method: "PUT" }]),
    "a Request as options": sends((url) => [`${url}/?new`, new Request(url, post("order"))]),
    "inherited options": gets("/", Object.create(post("order"))),
    "other options": gets("/", Object.freeze({ cache: "no-store", mode: "no-cors", keepalive: true, signal: null })),
    HEAD: gets("/", { method: "HEAD" }),
    Headers: gets("/", { headers: new Headers({ a: "1" }) }),
    "headers as pairs": gets("/", { headers: [["a", "1"]] }),
    "headers from an iterator": sends((url) => [url, { headers: new Map([["a", "1"]]).entries() }]),
    "arguments that are reused": (fetch, base) => {
      const [url, init] = [new URL(base), post(Buffer.from("a"))];
      const sent = fetch(url, init);
      [url.search, init.method, init.headers["x-user"], init.body[0]] = ["next", "PUT", "8", 66];
      return sent.then(describe);
    },
    "an ArrayBuffer": posts(() => new ArrayBuffer(2)),
    "a DataView": posts(() => new DataView(new Uint8Array([65, 66, 67]).buffer, 1, 1)),
    "a Blob": posts(() => new Blob(["a"], { type: "text/csv" })),
    URLSearchParams: posts(() => new URLSearchParams("a=1")),
    FormData: posts(() => {
      const form = new FormData();
      form.append("file", new Blob(["a"]), "a.txt");
      return form;
    }),
    "a generator": posts(chunks),
    "a Node stream": posts(() => Readable.from(chunks())),
    "a web stream": posts(() => webStream(chunks())),
    "a redirect": gets("/moved", post("order")),
    "a manual redirect": gets("/moved", { redirect: "manual" }),
    "no content": gets("/204"),
    gzip: gets("/gzip"),
    json: reads("/", (response) => response.json()),
    arrayBuffer: reads("/large", async (response) => (await response.arrayBuffer()).byteLength),
    blob: reads("/form", async (response) => (await response.blob()).type),
    formData: reads("/form", async (response) => [...(await response.formData())]),
    clone: reads("/moved", (response) => Promise.all([response.clone(), response].map(describe))),
    pipeThrough: reads("/", ({ body }) => text(body.pipeThrough(new TextDecoderStream()))),
    "a reader with its own buffer": reads("/form", async ({ body }) => {
      const reader = body.getReader({ mode: "byob" });
      return [await reader.read(new Uint8Array(8)), await reader.read(new Uint8Array(8))];
    }),
    "a second read": reads("/", (response) => response.text().then(() => response.text())),
    "a change of the headers": reads("/", (response) => response.headers.set("a", "1")),
    "a cancelled body": reads("/stalled", ({ body }) => body.cancel()),
    "a cancelled stream": reads("/events", ({ body }) => body.cancel()),
    "a loop that ends early": reads("/large", async ({ body }) => {
      for await (const chunk of body) return chunk.constructor;
    }),
    "an abort before the read": reads("/", (response, abort) => (abort(), response.text().catch(({ name }) => name))),
    "an abort with a reason before the reads": reads("/", async (response, abort) => {
      abort(new RangeError("the user left"));
      return [await response.json().catch(String), response.bodyUsed, await response.text().catch(String)];
    }),
    "an abort between reads": reads("/large", async ({ body }, abort) => {
      const reader = body.getReader();
      await reader.read();
      abort();
      await reader.closed;
    }),
  },
  ignored: { "a 404": gets("/404") },
  failure: { "a 503": gets("/503"), "a reset": gets("/reset"), "a body that breaks off": gets("/broken") },
  cancelled: {
    "an invalid method": gets("/", { method: "no method" }),
    "invalid headers": gets("/", { headers: [1] }),
    "a forbidden header": gets("/", { headers: { "transfer-encoding": "x" } }),
    "an invalid signal": gets("/", { signal: 1 }),
    "a refused redirect": gets("/moved", { redirect: "error" }),
    "a redirected stream": sends((url) => [`${url}/moved`, post(chunks())]),
    "another integrity": gets("/gzip", { integrity: "sha256-a" }),
    "a generator that fails": posts(broken),
    "a Node stream that fails": posts(() => Readable.from(broken())),
    "a web stream that fails": posts(() => webStream(broken())),
    "a Request whose body fails": sends((url) => [new Request(url, post(webStream(broken())))]),
    "an aborted upload": sends((url) => {
      const controller = new AbortController();
      return [url, { ...post(chunks(() => elapse(10).then(() => controller.abort()))), signal: controller.signal }];
    }),
  },
  "": {
    "an invalid URL": sends(() => ["/relative"]),
    "a data URL": sends(() => ["data:,a"]),
    "an aborted signal": gets("/", { signal: AbortSignal.abort() }),
  },
};

for (const [how, mode] of Object.entries(MODES)) {
  test(`a request that is allowed ${how} behaves as without a guard`, async (context) => {
    const { server, url, agent, guarded } = await start(context, mode);
    for (const [result, cases] of Object.entries(CASES)) {
      for (const [name, run] of Object.entries(cases)) {
        await context.test(name, async () => {
          const seen = await settled(() => run(guarded, url));
          assert.equal(await agent.results(result ? 1 : 0), result);
          assert.deepEqual(seen, await settled(() => run(fetch, url)));
          await until(() => server.open === 0);
          await noTimerIsLeft();
        });
      }
    }
  });
}

test("a dropped response releases its connection", async (context) => {
  const { server, url, agent, guarded } = await start(context);
  for (const path of ["/large", "/stalled"]) await guarded(url + path).then(() => {});
  await until(() => (globalThis.gc(), server.open === 0));
  assert.equal(await agent.results(2), "success,success");
});

test("a dropped reader ends its call, unless a read is pending", async (context) => {
  const { server, url, agent, guarded } = await start(context);
  const leaving = new AbortController();
  const reading = guarded(`${url}/stalled`, { signal: leaving.signal }).then((response) => response.text());
  await until(() => server.open === 1);
  await guarded(`${url}/stalled`).then(({ body }) => body.getReader().read());
  await until(() => (globalThis.gc(), server.open === 1));
  assert.equal(await agent.inFlight(), 1);
  leaving.abort();
  await assert.rejects(reading, { name: "AbortError" });
  assert.match(await agent.results(2), /^cancelled,(success|abandoned)$/);
});

test("a reader that stops releases its permit, and can continue after the policy's timeout", async (context) => {
  const { url, agent, guarded } = await start(context, { permits: "required", timeoutMs: 1000 });
  const { body } = await guarded(`${url}/large`);
  const reader = body.getReader();
  const [{ result, tookMs }] = await agent.reports(1, passUntil);
  assert.deepEqual([result, tookMs < 1000], ["success", true]);
  reader.releaseLock();
  assert.equal((await text(body)).length, LARGE.length);
});

test("a stalled body counts against the service", async (context) => {
  const { url, agent, guarded } = await start(context, { timeoutMs: 1000 });
  const caller = new AbortController();
  const [left, kept] = [await guarded(`${url}/stalled`, { signal: caller.signal }), await guarded(`${url}/stalled`)];
  await Promise.all([
    assert.rejects(left.text(), { name: "AbortError" }),
    assert.rejects(kept.text(), { name: "TimeoutError" }),
    elapse(600).then(() => (caller.abort(), elapse(400))),
  ]);
  assert.equal(await agent.results(2), "abandoned,timeout");
});

test("the policy's timeout ends stalled error bodies and bodies read late", async (context) => {
  const { url, agent, guarded } = await start(context, { timeoutMs: 300 });
  const [failed, late] = [await guarded(`${url}/stalled-503`), await guarded(`${url}/stalled`)];
  await assert.rejects(passDuring(failed.text()), { name: "TimeoutError" });
  assert.equal(await agent.results(2, passUntil), "failure,success");
  await assert.rejects(passDuring(late.text()), { name: "TimeoutError" });
});

test("calls that share a signal are collected, and it still ends a body", async (context) => {
  const { url, agent, guarded } = await start(context, { timeoutMs: 60_000 });
  const shutdown = new AbortController();
  const [options, signals] = [{ signal: shutdown.signal }, []];
  const send = ({ signal }) => (signals.push(new WeakRef(signal)), guarded(url, { signal }).then(describe));
  for (let made = 0; made < 20; made++) await agent.pay.guard(send, options);
  const isCollected = () => (globalThis.gc(), signals.every((signal) => !signal.deref()));
  await until(() => isCollected() && getEventListeners(shutdown.signal, "abort").length === 0);

  const response = await agent.pay.guard(({ signal }) => fetch(`${url}/stalled`, { signal }), options);
  await turns().then(globalThis.gc);
  const [reading, unobserved] = [response.text(), await agent.pay.guard(({ signal }) => signal, options)];
  shutdown.abort();
  assert.throws(() => unobserved.throwIfAborted(), { name: "AbortError" });
  await assert.rejects(reading, { name: "AbortError" });
});

test("a redirect to another service is a success, whatever that one does", async (context) => {
  const { url } = await start(context);
  const redirect = (request, response) => response.writeHead(302, { location: url + request.url }).end();
  const [source, fake] = [await serve(context, redirect), new FakeClient()];
  for (const guarded of [guardFetch(fake), guardFetch(fake, { name: () => "pay" })]) {
    assert.equal((await guarded(`${source.url}/503`)).status, 503);
    await assert.rejects(guarded(`${source.url}/reset`), TypeError);
  }
  const results = (name) => fake.outcomes(name).map(({ result }) => result);
  assert.deepEqual(results(new URL(source.url).host), ["success", "success"]);
  assert.deepEqual(results("pay"), ["failure", "failure"]);
});

test("a timeout during the name lookup is this host's fault", async (context) => {
  const { server, url } = await start(context);
  const [fake, fifo] = [new FakeClient(), `${mkdtempSync(`${tmpdir()}/breakerd-`)}/fifo`];
  context.after(() => rmSync(dirname(fifo), { recursive: true }));
  execFileSync("mkfifo", [fifo]);
  const guarded = guardFetch(fake, { name: () => "pay" });
  // A lookup needs a thread of the pool, and each reader of the pipe blocks one.
  const readers = Array.from({ length: Number(process.env.UV_THREADPOOL_SIZE ?? 4) }, () => open(fifo));
  const lookups = context.mock.method(dns, "lookup").mock;
  for (const [host, isReady] of Object.entries({
    localhost: () => lookups.callCount(),
    "127.0.0.1": () => server.open,
  }))
    await settled(() =>
      withDeadline((signal) => guarded(`${url.replace("127.0.0.1", host)}/hang`, { signal }), isReady),
    );
  const writer = openSync(fifo, "r+");
  for (const reader of await Promise.all(readers)) await reader.close();
  closeSync(writer);
  assert.deepEqual(fake.outcomes("pay"), [
    { result: "failure", kind: "connect", ownFault: true },
    { result: "timeout" },
  ]);
});

test("a failed upload source does not count in an outer guard", async (context) => {
  const { url, agent, guarded } = await start(context);
  await assert.rejects(agent.pay.guard(() => guarded(url, post(broken())), { fallback: () => {} }));
  assert.equal(await agent.results(), "cancelled");
});

test("a silent stream is in flight once ten streams have responded", async (context) => {
  const { url, agent, guarded } = await start(context);
  const headers = { accept: "text/event-stream" };
  for (let responded = 0; responded <= 10; responded++) {
    guarded(`${url}/hang`, { headers }).catch(() => {});
    assert.equal(await agent.inFlight(), responded < 10 ? 0 : 1);
    await (await guarded(`${url}/events`, { headers })).body.cancel();
  }
});
