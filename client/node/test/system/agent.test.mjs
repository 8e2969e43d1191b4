// How guardAgent counts and rejects requests.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import net from "node:net";
import { pipeline } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";

import { FakeClient, guardAgent, rejectionOf } from "breakerd";
import tunnel from "tunnel";

import { CLIENTS, plainAgent, startSite } from "../agent-support.mjs";
import { elapse, pass, passDuring, passUntil } from "../clock.mjs";
import { MODES, serve } from "../support.mjs";
import { HOUR_MS, turns, until, withDeadline, withTimeout } from "../until.mjs";

const errorOf = (call) => call.then(assert.fail, (error) => error);
const kinds = async (agent, count) => (await agent.reports(count)).map(({ result, kind }) => kind || result).join();

for (const [mode, options] of Object.entries(MODES)) {
  const check = (name, body, more) =>
    test(`${mode}, ${name}`, async (context) => body(await startSite(context, { ...options, ...more }), context));

  for (const [name, client] of Object.entries(CLIENTS)) {
    check(`a rejection reaches ${name} as a refused connection`, async ({ agent, url, pool, sockets }) => {
      await agent.forceOpen();
      let rejections = 0;
      agent.client.listen(({ type }) => (rejections += type === "rejected"));
      const error = await errorOf(client(url, pool, { retries: 2, method: "PUT", body: () => "order" }));
      assert.deepEqual([error.code, rejectionOf(error).code, sockets.length], ["ECONNREFUSED", "override", 0]);
      await until(() => rejections === 3);
    });

    check(`${name} counts once inside a guard`, async ({ agent, url, pool }) => {
      guardAgent(agent.client, pool, { name: () => "pay" });
      assert.equal(await agent.pay.guard(() => client(url, pool)), "0");
      await errorOf(agent.pay.guard(() => client(`${url}/503`, pool)));
      assert.equal(await kinds(agent, 2), "success,http_503");
    });
  }

  check("a body that nobody reads ends its call, and stays readable", async (site) => {
    for (const bytes of [0, 10, 4_000_000]) {
      site.handle = (request, response) => response.end("x".repeat(bytes));
      const [response] = await once(site.request().end(), "response");
      assert.equal(await site.agent.results(1, passUntil), "success");
      assert.equal((await text(response)).length, bytes);
    }
  });

  check("a response without a listener frees its connection", async (site) => {
    await once(site.request().end(), "close");
    await site.get();
    assert.deepEqual([await site.agent.results(2), site.sockets.length], ["success,success", 1]);
  });

  check("a redirect that nobody follows is a success", async (site) => {
    site.handle = (request, response) => response.writeHead(302, { location: "/other" }).end();
    await site.get("", { maxRedirects: 0 });
    assert.equal(await site.agent.results(), "success");
  });

  check("an upgrade is a success, and keeps its socket and data", async (site) => {
    site.pods[0].server.on("upgrade", (request, socket) => {
      socket.write("HTTP/1.1 101 Switching\r\nConnection: upgrade\r\nUpgrade: echo\r\n\r\n");
      socket.pipe(socket);
    });
    const request = site.request("", { headers: { connection: "upgrade", upgrade: "echo" } });
    const [, socket] = await once(request.end(), "upgrade");
    assert.equal(await site.agent.results(), "success");
    assert.equal(await text(socket.end("hello")), "hello");
  });

  check(
    "a request that ends in the queue frees its permit, and is no fault of the service",
    async (site) => {
      let held;
      site.handle = (request, response) => (held = response);
      const first = site.get();
      await until(() => held);
      await errorOf(
        withTimeout(
          (timeout) => site.get("", { timeout, maxRedirects: 0 }),
          () => site.queued().length === 1,
        ),
      );
      await errorOf(
        withDeadline(
          (signal) => site.get("", { signal }),
          () => site.queued().length === 2,
        ),
      );
      await passUntil(async () => (await site.agent.inFlight()) === 1);
      const cancelled = site.request().end();
      await until(() => site.queued().includes(cancelled));
      const failed = once(cancelled.destroy(), "error");
      held.end();
      await Promise.all([first, failed]);
      const results = (await site.agent.results(4)).split(",").sort().join();
      assert.deepEqual([results, site.sockets.length], ["cancelled,cancelled,cancelled,success", 1]);
    },
    { pool: { maxSockets: 1 }, permits: "required" },
  );
}

test("the default name is the host", async (context) => {
  const { url } = await serve(context, (request, response) => response.end("ok"));
  const client = new FakeClient();
  const agent = guardAgent(client, plainAgent(context, url), { balance: true });
  assert.equal(await CLIENTS.got(url, agent), "ok");
  client.openBreaker(new URL(url).host);
  assert.equal(rejectionOf(await errorOf(CLIENTS.got(url, agent))).service, new URL(url).host);
});

test("an agent that is no http.Agent is guarded", async (context) => {
  const { url } = await serve(context, (request, response) => response.end("ok"));
  const proxy = http.createServer().on("connect", ({ url: target }, near) => {
    const far = net.connect(target.split(":")[1], "127.0.0.1", () => near.write("HTTP/1.1 200 OK\r\n\r\n"));
    pipeline(near, far, near, () => {});
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  context.after(() => void proxy.close());
  for (const balance of [false, true]) {
    const client = new FakeClient();
    const own = tunnel.httpOverHttp({ proxy: { host: "127.0.0.1", port: proxy.address().port }, maxSockets: 2 });
    const agent = guardAgent(client, own, { balance, name: () => "pay" });
    const get = async () => text((await once(http.get(url, { agent }), "response"))[0]);
    assert.equal((await Promise.all([get(), get(), get(), get()])).join(), "ok,ok,ok,ok");
    await until(() => client.outcomes("pay").length === 4);
  }
});

test("guarding an agent again replaces its guard", async (context) => {
  const site = await startSite(context);
  for (let times = 0; times < 20_000; times++)
    guardAgent(site.agent.client, site.pool, { name: () => "pay", balance: true });
  assert.deepEqual([await site.get(), await site.agent.results()], ["0", "success"]);
});

test("rejectionOf finds a rejection wherever an SDK's error keeps it", async (context) => {
  const site = await startSite(context);
  await site.agent.forceOpen();
  const refused = await errorOf(site.get());
  const keeping = (fields) => Object.assign(new Error("no connection"), fields);
  for (const fields of [{ detail: refused }, { errors: [new Error(), keeping({ inner: refused })] }])
    assert.equal(rejectionOf(keeping(fields)).code, "override");
  const circular = keeping({ agent: { lastError: refused } });
  assert.equal(rejectionOf(Object.assign(circular, { cause: circular })), undefined);
});

test("invalid arguments throw at once, and count nothing", async (context) => {
  const site = await startSite(context, { protocol: "https", pool: { cert: "garbage" } });
  assert.throws(() => guardAgent(new http.Agent()), /needs a Client/);
  assert.throws(() => guardAgent(site.agent.client, {}), /needs an http.Agent/);
  assert.throws(() => site.request(), /PEM/);
  assert.equal(await site.agent.results(), "cancelled");
});

test("the policy's timeout ends a hang, also in the body", async (context) => {
  const site = await startSite(context, { permits: "required", timeoutMs: 200 });
  const hang = async (call) => {
    await new Promise((resolve) => {
      site.handle = (request, response) => resolve(request.url === "/body" && response.write("x"));
    });
    await turns();
    assert.equal((await errorOf(passDuring(call))).code, "ETIMEDOUT");
  };
  await hang(site.get());
  for (const client of Object.values(CLIENTS)) await hang(client(`${site.url}/body`, site.pool));
  assert.equal(await site.agent.results(3), "timeout,timeout,timeout");
});

test("the policy's timeout behind a stream does not count", async (context) => {
  const site = await startSite(context, { permits: "required", timeoutMs: 200, pool: { maxSockets: 1 } });
  site.handle = (request, response) => response.writeHead(200, { "content-type": "text/event-stream" }).write("x");
  const [stream] = await once(site.request().end(), "response");
  const failed = once(site.request().end(), "error");
  await until(() => site.queued().length === 1);
  pass(200);
  assert.equal(await kinds(site.agent, 2), "success,cancelled");
  stream.destroy();
  assert.equal((await failed)[0].code, "ETIMEDOUT");
});

test("a request that is destroyed before it has its socket is no failure", async (context) => {
  const site = await startSite(context);
  await once(site.request().destroy(new Error("the file is unreadable")), "error");
  assert.equal(await site.agent.results(), "cancelled");
});

test("a request that is destroyed at its socket's timeout is a timeout", async (context) => {
  const site = await startSite(context);
  site.handle = () => {};
  const request = site.request().end();
  await once(
    request.setTimeout(50, () => request.destroy()),
    "error",
  );
  assert.equal(await site.agent.results(), "timeout");
});

test("a cancelled download is a success, unless it has stalled", async (context) => {
  const site = await startSite(context);
  site.handle = (request, response) => response.write("x");
  for (const [silenceMs, result] of [
    [0, "success"],
    [1000, "abandoned"],
  ]) {
    const [response] = await once(site.request().end(), "response");
    pass(silenceMs);
    response.destroy();
    assert.equal(await site.agent.results(), result);
  }
});

test("a slow or failing source of an upload is no fault of the service", async (context) => {
  const site = await startSite(context, { permits: "required" });
  let arrived = 0;
  site.handle = (request, response) => ++arrived && request.resume().on("end", () => response.end());
  const [slow, failing] = [site.request("", { method: "PUT" }), site.request("", { method: "PUT" })];
  for (const request of [slow, failing]) request.write("x");
  await until(() => arrived === 2);
  await elapse(1000);
  await once(failing.destroy(new Error("the file is unreadable")), "error");
  await once(slow.end(), "close");
  const reports = await site.agent.reports(2);
  assert.deepEqual([reports[0].result, reports[1].result], ["cancelled", "success"]);
  assert.ok(reports[1].tookMs < 51, `${reports[1].tookMs} ms`);
});

test("event streams that keep breaking are failures", async (context) => {
  const site = await startSite(context);
  site.handle = (request, response) =>
    response.writeHead(200, { "content-type": "text/event-stream" }).write("x", () => response.socket.end());
  for (let stream = 0; stream < 3; stream++) await errorOf(site.get());
  assert.equal(await kinds(site.agent, 3), "success,success,stream_broken");
});

for (const [name, client] of Object.entries(CLIENTS))
  test(`the timeout of ${name} ends the wait for a permit`, async (context) => {
    const site = await startSite(context, { guard: { waitMs: HOUR_MS } });
    await site.agent.forceOpen();
    const error = await errorOf(passDuring(client(site.url, site.pool, { timeout: 50, maxRedirects: 0 })));
    assert.match(error.message, /timeout/i);
    assert.deepEqual([await site.agent.reports(0, passUntil), site.sockets.length], [[], 0]);
  });
