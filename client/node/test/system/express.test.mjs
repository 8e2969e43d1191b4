// Compares routes with and without guardRoute. The cases follow Express's response methods, routing and error handling.

import assert from "node:assert/strict";
import http from "node:http";
import { pipeline, Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { FakeClient, guardRoute } from "breakerd";
import express from "express";

import { elapse } from "../clock.mjs";
import { MODES, noTimerIsLeft, serve, settled, startAgent } from "../support.mjs";
import { turns, until } from "../until.mjs";

const BUG = new Error("bug");
const echo = (request, response) => response.json(request.body);

async function post(url) {
  const headers = { "content-type": "application/json" };
  const response = await fetch(url, { method: "POST", headers, body: "[1]", redirect: "manual" });
  return [response.status, response.statusText, [...response.headers], await response.text()];
}

const leaveAfter = (ms) => async (url) => {
  const response = await fetch(url);
  await elapse(ms);
  await response.body.cancel();
};

async function leaveUpload(url, seen) {
  const request = http.request(url, { method: "POST", headers: { "content-type": "application/json" } });
  request.on("error", () => {}).write("[");
  await until(() => seen.length > 0);
  await elapse(10);
  request.destroy();
}

/** The outcome, the handlers, and the client. */
const CASES = {
  send: ["success", (_, response) => response.status(201).cookie("a", "1").send("a")],
  sendFile: ["success", (_, response) => response.sendFile(fileURLToPath(import.meta.url), { dotfiles: "allow" })],
  redirect: ["success", (_, response) => response.redirect("/next")],
  sendStatus: ["throttled", (_, response) => response.sendStatus(429)],
  writeHead: ["success", (_, response) => response.writeHead(200, "Fine", { a: ["1", "2"] }).end()],
  "write with a callback": ["success", (_, response) => response.write("61", "hex", () => response.end())],
  "a parsed body": ["success", [express.json(), echo]],
  "a body that is read late": [
    "success",
    async (request, response) => response.send(await text(await elapse(5, request))),
  ],
  "a piped body": ["success", (request, response) => request.pipe(response)],
  pipeline: ["success", (_, response) => pipeline(Readable.from(Array(9).fill("a".repeat(1e5))), response, () => {})],
  "the next route": ["ignored", (request, response, next) => next("route")],
  "an error for next": ["failure", (request, response, next) => next(BUG)],
  "a thrown error": ["failure", () => assert.fail(BUG)],
  "a rejected promise": ["failure", () => Promise.reject(BUG)],
  "an error after the headers": ["failure", (_, response, next) => response.write("a", () => next(BUG))],
  "a destroyed response": ["failure", (_, response) => response.destroy()],
  "a stream": [
    "success",
    (_, response) => response.writeHead(200, ["Content-Type", "text/event-stream"]).write("\n"),
    leaveAfter(0),
  ],
  "a cancelled upload": ["cancelled", [express.json(), echo], leaveUpload],
  "a cancelled upload in a loop": ["cancelled", (request) => text(request), leaveUpload],
  "a cancelled download": ["success", (_, response) => response.write(Buffer.alloc(20e6)), leaveAfter(0)],
};

for (const [how, mode] of Object.entries(MODES)) {
  test(`a route that is allowed ${how} behaves as without a guard`, async (context) => {
    const agent = await startAgent(context, mode);
    for (const [name, [result, handlers, call = post]] of Object.entries(CASES)) {
      await context.test(name, async (context) => {
        const run = async (guards) => {
          const seen = [];
          const record = (request, _, next) => (seen.push([request.method, request.params, request.query]), next());
          const server = await serve(context, express().set("env", "test").all("/:id", guards, record, handlers));
          const answer = await settled(() => call(`${server.url}/7?a=1`, seen));
          await until(() => server.open === 0);
          return [seen, answer];
        };
        assert.deepEqual(await run([guardRoute(agent.pay)]), await run([]));
        assert.equal(await agent.results(), result);
        await noTimerIsLeft();
      });
    }
  });
}

test("a client that leaves a stalled body abandons the call", async (context) => {
  const agent = await startAgent(context);
  const { url } = await serve(
    context,
    express().use(guardRoute(agent.pay), (_, response) => response.write("a")),
  );
  await leaveAfter(600)(url);
  assert.equal(await agent.results(), "abandoned");
});

test("another service's rejection excuses only the failure that it causes", async (context) => {
  const fake = new FakeClient();
  fake.openBreaker("other");
  const other = (fallback) => fake.service("other").guard(assert.fail, { fallback });
  const agent = await startAgent(context);
  for (const [result, handler] of [
    ["cancelled", () => other()],
    ["cancelled", () => fake.service("third").guard(() => other())],
    ["cancelled", () => other((cause) => Promise.reject(new Error("no coupons", { cause })))],
    ["cancelled", (_, response) => other().catch(() => response.sendStatus(503))],
    ["failure", (_, response) => other(() => []).then(() => response.sendStatus(500))],
    ["failure", (_, response) => other().catch(() => turns().then(() => response.sendStatus(500)))],
    ["failure", () => other().catch(() => Promise.reject(BUG))],
  ]) {
    const app = express().set("env", "test").post("/", guardRoute(agent.pay), handler);
    app.use((error, request, response, next) => turns().then(() => next(error)));
    await post((await serve(context, app)).url);
    assert.equal(await agent.results(), result, String(handler));
  }
});
