// The option `repeatable` of guardFetch.

import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { test } from "node:test";

import { startPods, TLS, undici } from "../balance-support.mjs";
import { elapse, pass } from "../clock.mjs";
import { until } from "../until.mjs";

/** Never answers, and lets the request become late. */
const hang = () => pass(10);
const answer =
  (status, body = String(status), headers = {}) =>
  (response) =>
    response.writeHead(status, headers).end(body);
const slow = (response) => elapse(80, response).then(answer(200, "slow"));

/** `script` gives the next requests their answers, and returns the list of those that arrive. */
async function start(context, protocol, pods, options) {
  const site = await startPods(context, protocol, pods, options);
  site.fetch = site.guard({ repeatable: true, ...(protocol !== "http" && { balance: { tls: { ...TLS } } }) });
  site.script = (...answers) => {
    const seen = [];
    site.handle = async (request, response, pod) => {
      const arrival = { pod, port: request.socket.remotePort, headers: request.headers };
      const respond = answers[seen.push(arrival) - 1] ?? answer(200);
      response.on("close", () => (arrival.isClosed = true));
      if (request.method === "POST") arrival.body = await text(request);
      respond(response);
    };
    return seen;
  };
  /** Makes requests late after 10 ms. */
  site.teach = async () => {
    await Promise.all(Array.from({ length: 10 }, () => site.get()));
    await site.agent.reports(10);
  };
  return site;
}

for (const protocol of ["http", "https", "h2"]) {
  const check = (name, pods, body, options) =>
    test(`${protocol}: ${name}`, async (context) => body(await start(context, protocol, pods, options)));

  for (const [pods, place, key] of [
    [1, "connection", "port"],
    [2, "address", "pod"],
  ]) {
    check(`a failure is repeated at another ${place}, and its response closed`, pods, async (site) => {
      for (let request = 0; request < 4; request++) {
        const seen = site.script((response) => response.writeHead(500).write("endless"));
        assert.equal(await site.get(), "200");
        assert.notEqual(seen[0][key], seen[1][key]);
        assert.equal(await site.agent.results(2), "failure,success");
        await until(() => seen[0].isClosed);
      }
    });

    check(`a late request is repeated at another ${place}, and its connection retired`, pods, async (site) => {
      await site.weigh([1, 0]);
      await site.teach();
      await site.weigh([1, 1]);
      const seen = site.script(hang);
      assert.equal(await site.get(), "200");
      assert.notEqual(seen[0][key], seen[1][key]);
      assert.deepEqual((await site.agent.results(2)).split(",").sort(), ["cancelled", "success"]);
      assert.ok(site.agent.received.includes("repeated\tpay\tlate\t1"));
      assert.equal((await site.chosen()).includes("127.0.0.1 cancelled"), pods > 1);
      await until(() => site.sockets.every(({ destroyed, remotePort }) => destroyed || remotePort !== seen[0].port));
    });
  }

  check(
    "if both fail, the first response is intact",
    2,
    async (site) => {
      const body = "x".repeat(300_000);
      const seen = site.script(answer(500, body), answer(502, body));
      const response = await site.fetch(site.url);
      assert.deepEqual([response.status, (await response.text()).length, seen.length], [500, body.length, 2]);
    },
    { timeoutMs: 60_000 },
  );

  check("the caller's signal still ends the winner's body", 2, async (site) => {
    const caller = new AbortController();
    const seen = site.script(answer(500), (response) => response.write("a"));
    const body = (await site.fetch(new Request(site.url), { signal: caller.signal })).text();
    caller.abort();
    await assert.rejects(body, { name: "AbortError" });
    await until(() => seen[1].isClosed);
  });
}

test("only safe or marked requests are repeated, with their original arguments", async (context) => {
  const site = await start(context, "http", 1);
  const post = { method: "POST", body: "a" };
  for (const [attempts, init, input = site.url] of [
    [2, { method: "head" }],
    [2, undefined, new Request(site.url, { method: "OPTIONS" })],
    [1, { method: "OPTIONS", body: "a" }],
    [1, { method: "DELETE" }],
    [1, post],
    [1, { repeatable: false }],
    [1, { headers: new Map([["key", "a"]]).entries() }],
    [1, { ...post, body: new Blob(["a"]).stream(), duplex: "half", repeatable: true }],
    [1, { repeatable: true }, new Request(site.url, post)],
  ]) {
    const seen = site.script(answer(500));
    await site.fetch(input, init);
    assert.equal(seen.length, attempts, JSON.stringify(init));
  }
  const [seen, body, headers] = [site.script(answer(500)), Buffer.from("a"), { key: "a" }];
  const result = site.get("", { ...post, body, headers, repeatable: true });
  body.fill((headers.key = "b"));
  assert.deepEqual([await result, ...seen.map((each) => each.body + each.headers.key)], ["200", "aa", "aa"]);
  site.script(answer(500));
  assert.equal((await site.guard({ balance: true })(site.url, { repeatable: true })).status, 500);
});

test("a reset is repeated at another address, unlike final answers and broken bodies", async (context) => {
  const site = await start(context, "http", 2);
  site.script((response) => response.destroy());
  assert.equal(await site.get(), "200");
  for (const [status, headers] of [[404], [429], [500, { "retry-after": "0" }]]) {
    site.script(answer(status, "final", headers));
    assert.equal(await site.get(), "final");
  }
  let open;
  const seen = site.script((response) => (open = response).write("a"));
  await assert.rejects(site.fetch(site.url).then((response) => (open.destroy(), response.text())));
  assert.equal(seen.length, 1);
  await site.weigh([1, 0]);
  site.script(answer(500));
  assert.equal(await site.get(), "500");
});

test("a known stream is never late", async (context) => {
  const site = await start(context, "http", 2);
  await site.teach();
  site.script(slow);
  assert.equal(await site.get("", { headers: { accept: "text/event-stream" } }), "slow");
  assert.deepEqual(await site.lines("repeated"), []);
});

test("inside a repeatable choice, only the choice repeats", async (context) => {
  const site = await start(context, "http", 2);
  const call = () =>
    site.agent.pay.choose(["a", "b"], (_, { signal }) => site.get("", { signal }), { repeatable: true });
  await site.teach();
  site.script(hang);
  assert.deepEqual([await call(), await site.agent.results(2)], ["200", "success,cancelled"]);
  const seen = site.script(answer(500), answer(500));
  assert.deepEqual([await call(), seen.length], ["500", 2]);
});

test("with another dispatcher, a second attempt never waits for the first one's connection", async (context) => {
  const [site, dispatcher] = [await start(context, "http", 1), new undici.Agent({ connections: 1 })];
  site.fetch = site.guard({ repeatable: true, fetch: (url, init) => undici.fetch(url, { ...init, dispatcher }) });
  await site.teach();
  const large = "x".repeat(1e6);
  for (const [first, expected] of [
    [slow, "slow"],
    [answer(500, large), large],
    [answer(500), "200"],
  ]) {
    site.script(first);
    assert.equal(await site.get(), expected);
  }
  await site.agent.client.flush();
  assert.deepEqual(
    site.agent.received.filter((line) => line.startsWith("repeated")),
    ["repeated\tpay\tfailed\t1"],
  );
});
