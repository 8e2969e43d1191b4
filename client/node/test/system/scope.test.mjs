// Request scopes, by what the client asks of a recovering service's agent.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { once } from "node:events";
import http from "node:http";
import { text } from "node:stream/consumers";
import { test } from "node:test";

import { guardFetch, RejectedError, requestScope, withRequest } from "breakerd";
import express from "express";

import { pass, passUntil, useExactTime } from "../clock.mjs";
import { serve, startAgent } from "../support.mjs";
import { HOUR_MS, until } from "../until.mjs";

const REJECTION = "pay\thalf_open\tprobing\town\t\tprobing";
const succeed = () => true;
const isAllowed = (service) => service.guard(succeed, { fallback: () => false });

/** `pay` allows only calls that continue a request. The names below it allow all, so `begin` succeeds. */
async function startRecovery(context) {
  const agent = await startAgent(context);
  const asked = [];
  agent.verbs.acquire = (sampled, wait, lifted, ticket, levels, ago) => {
    asked.push({ sampled, levels, ago });
    const isGranted = levels || agent.received.at(-1).startsWith("acquire\tpay/");
    agent.send(isGranted ? "granted\t0\tq\t1000000\t\t0" : `rejected\t0\t${REJECTION}`);
  };
  const decide = (fields) => (agent.send(`decision\tpay\t${fields}`), agent.client.flush());
  const restrict = () => decide(`h\t0\t\t0\trequired\t0\t${REJECTION}`);
  const close = () => decide("d\t1000000\t\t1\tnone\t0\tpay\tclosed");
  await restrict();
  const call = (name) => agent.client.service(name).guard(succeed);
  return { ...agent, asked, restrict, close, call, begin: () => call("pay/quote") };
}

test("a call states the longest answered prefix and its age, for 30 s", async (context) => {
  useExactTime(context);
  const { pay, call, asked } = await startRecovery(context);
  await withRequest(async () => {
    for (const name of ["pay/a/b", "pay/c", "pay/a/d", "pay/a/b"]) await call(name).then(() => pass(2));
    const lines = asked.map((fields) => Object.values(fields).join());
    assert.deepEqual(lines, ["0,,", "0,1,2000", "0,2,4000", "0,3,6000"]);
    pass(29_990);
    assert.equal(await isAllowed(pay), true);
    pass(3);
    assert.equal(await isAllowed(pay), false);
  });
});

test("50 calls continue a request, whether they ask or are nested", async (context) => {
  const { pay, close, restrict, asked, begin } = await startRecovery(context);
  await close();
  await withRequest(async () => {
    for (let made = 0; made < 21; made++) await pay.guard(succeed);
    assert.deepEqual(asked, []);
    for (let made = 0; made < 10; made++) await pay.guard(begin);
    await restrict();
    const results = await Promise.all(Array.from({ length: 30 }, () => isAllowed(pay)));
    assert.equal(results.filter(Boolean).length, 20);
  });
});

test("a scope keeps 256 names", async (context) => {
  const { call, asked } = await startRecovery(context);
  await withRequest(async () => {
    await Promise.all(Array.from({ length: 256 }, (_, at) => call(`pay/${at}`)));
    await call("pay/254");
    await call("pay/255");
  });
  assert.deepEqual(
    asked.slice(-2).map(({ levels }) => levels),
    ["2", "1"],
  );
});

test("only an answer of the same client's service begins a request", async (context) => {
  const [{ client, pay }, other] = [await startRecovery(context), await startRecovery(context)];
  const { url } = await serve(context, (request, response) => response.writeHead(+request.url.slice(1)).end("body"));
  const get = guardFetch(client, { fetch, name: () => "pay/quote" });
  const quote = client.service("pay/quote");
  const fallBack = () => quote.guard(() => Promise.reject(new Error("down")), { fallback: succeed });
  const continues = (first) => withRequest(() => first().then(() => isAllowed(pay)));
  for (const status of [200, 404, 500])
    assert.equal(await continues(async () => (await get(`${url}/${status}`)).text()), status < 500);
  for (const first of [fallBack, () => quote.guard(fallBack), other.begin]) assert.equal(await continues(first), false);
});

test("an inner scope joins, and work that outlives its request leaves", async (context) => {
  const { pay, begin } = await startRecovery(context);
  let later;
  const request = withRequest(async () => {
    await withRequest(begin);
    later = AsyncResource.bind(() => begin().then(() => isAllowed(pay)));
    throw new Error(`allowed: ${await isAllowed(pay)}`);
  });
  await assert.rejects(request, /allowed: true/);
  assert.equal(await later(), false);
  const [detached] = withRequest(() => [begin().then(() => isAllowed(pay))]);
  assert.equal(await detached, false);
});

test("a continuing call does not queue behind new requests", async (context) => {
  const { client, begin, asked } = await startRecovery(context);
  const job = client.service("pay", { waitMs: HOUR_MS });
  const waiting = assert.rejects(job.guard(succeed), RejectedError);
  await passUntil(() => asked.length > 1);
  const isFirst = withRequest(() => begin().then(() => isAllowed(job)));
  assert.equal(await Promise.race([isFirst, waiting]), true);
  await client.close();
  await waiting;
});

const PARSERS = {
  "express.json": express.json(),
  "a listener": (request, _, next) => request.on("end", next).resume(),
};

for (const [name, parser] of Object.entries(PARSERS)) {
  test(`each request of a connection has its own scope, which survives ${name}`, async (context) => {
    const { pay, begin } = await startRecovery(context);
    let later;
    const first = async (_, response, next) => {
      const hasInherited = await isAllowed(pay);
      await begin();
      response.write(`${hasInherited} `);
      next();
    };
    const check = (_, response, next) => isAllowed(pay).then((is) => (response.write(`${is} `), next()));
    const app = express().use(requestScope(), first, parser, check, requestScope(), check, (_, response) => {
      later = AsyncResource.bind(() => isAllowed(pay));
      response.end();
    });
    const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
    await withRequest(async () => {
      const server = await serve(context, app);
      for (let made = 0; made < 2; made++) {
        const request = http.request(server.url, {
          agent,
          method: "POST",
          headers: { "content-type": "application/json" },
        });
        const response = await new Promise((resolve) => request.on("response", resolve).write("{"));
        request.end("}");
        assert.equal(await text(response), "false true true ");
        await until(() => server.open === 0);
        assert.equal(await later(), false);
      }
    });
  });
}

test("a successful response begins a request before its body ends", async (context) => {
  const { client, pay } = await startRecovery(context);
  const get = guardFetch(client, { fetch: async () => new Response(new ReadableStream()), name: () => "pay/quote" });
  await withRequest(async () => {
    const { body } = await get("http://pay");
    assert.equal(await isAllowed(pay), true);
    await body.cancel();
  });
});

test("a handler keeps its scope after its client has left, until it responds", async (context) => {
  const { pay, begin } = await startRecovery(context);
  const allowed = [];
  const app = express().use(requestScope(), async (_, response) => {
    await begin();
    request.destroy();
    await once(response, "close");
    allowed.push(await isAllowed(pay));
    response.json("done");
    allowed.push(await isAllowed(pay));
  });
  const request = http.get((await serve(context, app)).url);
  await once(request, "error");
  await until(() => allowed.length === 2);
  assert.deepEqual(allowed, [true, false]);
});

test("the middleware takes none of the ten listeners that a response may have", () => {
  const request = new http.IncomingMessage();
  const response = new http.ServerResponse(request);
  requestScope()(request, response, succeed);
  assert.deepEqual(response.eventNames(), []);
});
