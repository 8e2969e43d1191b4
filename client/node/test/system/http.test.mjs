import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import { FakeClient, guardFetch, guardRoute } from "breakerd";
import express from "express";

import "../clock.mjs";
import { HOUR_MS, until } from "../until.mjs";

async function start(context, routes) {
  const [fake, app] = [new FakeClient(), express().set("env", "test")];
  routes(app, fake);
  const server = app.listen(0, "127.0.0.1");
  server.keepAliveTimeout = HOUR_MS;
  context.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  const results = async (count) => {
    await until(() => fake.outcomes("pay").length >= count);
    return fake.outcomes("pay").map(({ result }) => result);
  };
  return { fake, results, url: `http://127.0.0.1:${server.address().port}` };
}

test("a route counts by its status", async (context) => {
  const leave = new AbortController();
  const { url, results } = await start(context, (app, fake) => {
    fake.openBreaker("other");
    app.use(guardRoute(fake.service("pay")));
    app.get("/ok", (request, response) => response.send("ok"));
    app.get("/bug", () => Promise.reject(new Error("bug")));
    app.get("/other", () => fake.service("other").guard(() => {}));
    app.get("/stream", (request, response) =>
      response.writeHead(200, { "Content-Type": "text/event-stream" }).write("\n"),
    );
    app.get("/hang", () => leave.abort());
  });
  for (const path of ["ok", "bug", "other", "missing", "stream"]) await fetch(`${url}/${path}`);
  await assert.rejects(fetch(`${url}/hang`, { signal: leave.signal }));
  assert.deepEqual(await results(5), ["success", "failure", "ignored", "success", "abandoned"]);
});

test("a rejected route falls back, or answers 503", async (context) => {
  const { url } = await start(context, (app, fake) => {
    fake.openBreaker("pay");
    const fallback = (request, response, rejection) => response.send(rejection.state);
    app.get("/fallback", guardRoute(fake.service("pay"), { fallback }), assert.fail);
    app.get("/plain", guardRoute(fake.service("pay")), assert.fail);
  });
  assert.equal(await (await fetch(`${url}/fallback`)).text(), "open");
  const { status, headers } = await fetch(`${url}/plain`);
  assert.deepEqual([status, headers.get("retry-after")], [503, "30"]);
});

test("a response keeps its properties, and counts although nobody reads it", async (context) => {
  const deadline = new AbortController();
  const { url, fake, results } = await start(context, (app) => {
    app.get("/moved", (request, response) => response.redirect("/size/9"));
    app.get("/size/:bytes", (request, response) => response.type("text").send("x".repeat(request.params.bytes)));
    app.get("/hang", () => deadline.abort(new DOMException("late", "TimeoutError")));
  });
  const get = guardFetch(fake, { name: () => "pay" });
  const response = (await get(new Request(`${url}/moved`))).clone();
  assert.deepEqual([response.url, response.redirected, response.statusText], [`${url}/size/9`, true, "OK"]);
  assert.deepEqual(await results(1), ["success"]);
  const large = await get(`${url}/size/5000000`);
  assert.deepEqual(await results(2), ["success", "success"]);
  assert.equal((await large.text()).length, 5_000_000);

  await assert.rejects(get(url, { method: "no method" }), TypeError);
  await assert.rejects(get(`${url}/hang`, { signal: deadline.signal }), { name: "TimeoutError" });
  assert.deepEqual(await results(3), ["success", "success", "timeout"]);
});

test("a response destroyed by the application is a failure, unlike a client's disconnect", async (context) => {
  const { url, results } = await start(context, (app, fake) => {
    app.use(guardRoute(fake.service("pay")));
    app.get("/broken", (request, response, next) => response.write("x", () => next(new Error("db"))));
    app.get("/endless", (request, response) => response.write("x"));
  });
  await assert.rejects(fetch(`${url}/broken`).then((response) => response.text()));
  assert.deepEqual(await results(1), ["failure"]);
  await (await fetch(`${url}/endless`)).body.cancel();
  assert.deepEqual(await results(2), ["failure", "success"]);
});
