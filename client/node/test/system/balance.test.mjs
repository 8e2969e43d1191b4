// The option `balance` of guardFetch.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import http from "node:http";
import net from "node:net";
import { test } from "node:test";

import { requestInChild, setGlobal, startPods, TLS, undici, undici6 } from "../balance-support.mjs";
import { elapse, pass, passUntil } from "../clock.mjs";
import { HOUR_MS, until } from "../until.mjs";

const turn = () => new Promise(setImmediate);
const together = (length, call) => Promise.all(Array.from({ length }, (_, index) => call(index)));

/** A connection is free one turn after its response. */
async function repeat(times, call) {
  const results = [];
  while (results.length < times) results.push(await turn().then(() => call()));
  return turn().then(() => results.join(""));
}

for (const protocol of ["http", "https", "h2"]) {
  const check = (name, pods, body, options) =>
    test(`${protocol}: ${name}`, async (context) => body(await startPods(context, protocol, pods, options), context));

  check("a 5xx retires its connection, within a budget that adapters share", 1, async (site) => {
    await repeat(3, () => site.get(404));
    assert.equal(site.sockets.length, 1);
    assert.equal(await repeat(8, () => site.get(500)), "00000000");
    await until(() => site.open() === 0);
    pass(1);
    site.fetch = site.guard({ balance: { tls: { ...TLS } } });
    await repeat(10, () => site.get(500));
    assert.equal(site.sockets.length, 11);
    pass(1000);
    await repeat(10, () => site.get(500));
    assert.equal(site.sockets.length, 14);
    assert.deepEqual([await site.chosen(), site.agent.warnings], [[], []]);
    assert.ok(!site.agent.received.some((line) => line.startsWith("choosing")));
  });

  check("a timeout retires its connection, also in the body, and spares other calls", 1, async (site) => {
    for (const hasHeaders of [false, true]) {
      const held = {};
      site.handle = (request, response) => (held[request.url] = response);
      const deadline = new AbortController();
      const [other, late] = [site.get("other"), site.fetch(`${site.url}/late`, { signal: deadline.signal })];
      const failed = assert.rejects(late.then((response) => response.text()));
      await until(() => held["/other"] && held["/late"]);
      const socket = site.sockets.find(({ remotePort }) => remotePort === held["/late"].socket.remotePort);
      held["/other"].write("a");
      if (hasHeaders) await Promise.all([held["/late"].write("a"), late.then(turn)]);
      deadline.abort(new DOMException("late", "TimeoutError"));
      await failed.then(turn);
      held["/other"].end("b");
      assert.equal(await other, "ab");
      await until(() => socket.destroyed);
    }
  });

  check(
    "a connection to an absent address stays until it ages out",
    2,
    async (site) => {
      const added = site.answer.splice(1);
      await site.get();
      site.answer = added;
      pass(49_000);
      assert.equal(await repeat(2, site.get), "00");
      pass(22_000);
      assert.equal(await repeat(2, site.get), "11");
    },
    { isAway: true },
  );

  check(
    "calls leave a sick address without an agent",
    2,
    async (site) => {
      site.pods[Number(await site.get())].status = 500;
      assert.match(await repeat(5, site.get), /01111|10000/);
    },
    { isAway: true },
  );

  check("one call a minute tests an address, if the agent asks for that", 2, async (site) => {
    await site.weigh([1, 0]);
    assert.equal(await repeat(1, site.get), "0");
    await site.weigh([], { tests: [1, 7] });
    assert.equal(await repeat(24, site.get), `${"0".repeat(10)}1${"0".repeat(13)}`);
    await until(() => site.open() === 1);
    pass(45_000);
    assert.equal(await repeat(2, site.get), "00");
    await site.weigh([1, 0]);
    pass(30_000);
    assert.equal(await repeat(1, site.get), "0");
    await site.weigh([], { tests: [1] });
    assert.equal(await repeat(2, site.get), "10");
  });

  check("a test takes another address if its own refuses or has left the name", 3, async (site) => {
    await site.weigh([1, 0, 0]);
    await repeat(11, site.get);
    site.pods[1].listener.close();
    await site.weigh([1, 1, 0], { tests: [1] });
    assert.equal(await repeat(11, site.get), "0".repeat(11));
    site.answer.pop();
    await site.weigh([1, 0], { tests: [2] });
    assert.equal(await repeat(2, site.get), "00");
    assert.deepEqual(
      (await site.chosen()).filter((call) => call !== "127.0.0.1 success"),
      ["127.0.0.2 failure"],
    );
  });

  check("kept connections follow the weights, and each call counts once", 2, async (site) => {
    for (const [weights, spread, expected] of [
      [[1, 0], 0, "0"],
      [[0.25, 1], 0, "0"],
      [[1e-6, 1], 0.5, "0"],
      [[1e-6, 1], 0, "1"],
      [[0, 0], 0, "1"],
      [[1, 0], 1, "0"],
    ]) {
      await site.weigh(weights, { spread });
      assert.equal(await repeat(1, site.get), expected, `${weights}`);
      assert.equal(await site.agent.results(), "success");
      assert.equal((await site.chosen()).at(-1), `127.0.0.${Number(expected) + 1} success`);
    }
    await site.weigh([0, 0]);
    await site.get(503);
    assert.equal((await site.chosen()).at(-1), "127.0.0.1 failure");
    await site.get();
  });

  for (const fault of protocol === "http" ? ["refusing"] : ["refusing", "frozen"])
    check(`a ${fault} address is reported and skipped`, 2, async (site) => {
      await site.weigh([1, 1e-6]);
      if (fault === "frozen") site.pods[0].isFrozen = true;
      else site.pods[0].listener.close();
      const call = site.get("", { method: "POST", body: "order" });
      if (fault === "frozen") await until(site.open).then(() => pass(300));
      assert.equal(await call, "1");
      assert.equal(await site.agent.results(), "success");
      assert.deepEqual(await site.chosen(), ["127.0.0.1 failure", "127.0.0.2 success"]);
      await until(() => site.open() <= 1);
    });

  check("simultaneous first calls spread, and keep their tracing context", 3, async (site, context) => {
    const [span, traced, held] = [new AsyncLocalStorage(), [], []];
    const trace = ({ request }) => traced.push(request.origin + request.path === `${site.url}/${span.getStore()}`);
    subscribe("undici:request:create", trace);
    context.after(() => unsubscribe("undici:request:create", trace));
    site.handle = (request, response, index) =>
      held.push(() => response.end(`${index}`)) === 24 && held.map((end) => end());
    const pods = await together(24, (index) => span.run(index, site.get, index));
    assert.equal(new Set(pods).size, 3);
    assert.deepEqual(traced, Array(24).fill(true));
  });

  check("names, certificates, cookies and redirects are as without the option", 2, async (site) => {
    site.handle = ({ url, headers, socket }, response) => {
      seen.push([headers.host ?? headers[":authority"], headers.cookie, socket.servername, socket.authorized]);
      const location = { "/": "/next", "/next": `${site.url.replace("pay", "other")}/end` }[url];
      response.writeHead(location ? 302 : 500, location ? { location } : { "set-cookie": "b=2" }).end();
    };
    const seen = [];
    const visit = async (send, dispatcher) => {
      const { url, redirected, headers } = await send(site.url, { headers: { cookie: "a=1" }, dispatcher });
      return [url, redirected, headers.get("set-cookie"), seen.splice(0)];
    };
    const plain = await visit(site.guard(), new undici.Agent({ connect: TLS, allowH2: true }));
    assert.deepEqual(await visit(site.fetch), plain);
    assert.match((await site.chosen()).join(), /^127.0.0.\d success$/);
  });
}

test("errors are those of the plain adapter", async (context) => {
  const site = await startPods(context, "https", 2);
  const errorOf = (send, url = site.url, init) =>
    send(url, init).then(assert.fail, ({ name, cause }) => [name, cause.name, cause.code]);
  const compare = async (...call) =>
    assert.deepEqual(await errorOf(site.guard({ balance: true }), ...call), await errorOf(site.guard(), ...call));
  assert.equal((await errorOf(site.fetch, site.url.replace("pay", "wrong")))[2], "ERR_TLS_CERT_ALTNAME_INVALID");
  await site.get();
  await compare();
  await compare(site.url, { headers: { expect: "100-continue" } });
  await assert.rejects(site.guard({ balance: { tls: { key: "invalid" } } })(site.url), TypeError);
  for (const { listener } of site.pods) listener.close();
  do await together(3, () => compare());
  while (site.answer.pop());
  for (const balance of ["yes", TLS, { tls: { lookup() {} } }]) assert.throws(() => site.guard({ balance }), /balance/);
});

test("only the family that connects is reported", async (context) => {
  const site = await startPods(context, "http", 2);
  site.answer.unshift("::1");
  await repeat(3, () => site.get(500));
  assert.match((await site.chosen()).join(), /^(127.0.0.\d failure,?){3}$/);
});

test("a hanging call is overdue at its address, and then a timeout", async (context) => {
  const site = await startPods(context, "http", 2);
  await site.weigh([0, 1], { slowMs: 1 });
  site.handle = () => {};
  const deadline = new AbortController();
  const call = site.get("", { signal: deadline.signal });
  await until(site.open);
  await passUntil(() => site.agent.received.includes(`overdue\tpay\t127.0.0.2:${site.port}\t1`));
  deadline.abort(new DOMException("late", "TimeoutError"));
  await assert.rejects(call);
  assert.deepEqual(await site.chosen(), ["127.0.0.2 timeout"]);
});

test("the application's own choice keeps its reports", async (context) => {
  const site = await startPods(context, "http", 2);
  await site.agent.pay.choose(["east"], () => site.get(500));
  assert.deepEqual(await site.chosen(), ["east failure"]);
});

test("requests without the option keep their connections", async (context) => {
  const site = await startPods(context, "http", 1);
  await site.get();
  site.fetch = site.guard();
  await repeat(4, () => site.get(500));
  assert.equal(site.sockets.length, 2);
});

const DISPATCHERS = {
  resolver: (see) =>
    new undici.Agent({
      connect: { autoSelectFamily: false, lookup: (name, _, done) => done(null, see(name) && "127.0.0.1", 4) },
    }),
  factory: (see) => new undici.Agent({ factory: (origin) => see(origin) && new undici.Pool(origin) }),
  interceptor: (see) =>
    new undici.Agent().compose((next) => (options, handler) => see(options.origin) && next(options, handler)),
  subclass: (see) =>
    new (class extends undici.Agent {
      dispatch(options, handler) {
        return see(options.origin) && super.dispatch(options, handler);
      }
    })(),
};

for (const [kind, create] of Object.entries(DISPATCHERS))
  for (const place of ["options", "request", "wrapper", "global before", "global after"])
    test(`a dispatcher only has its connections retired: ${kind}, ${place}`, async (context) => {
      const [site, seen] = [await startPods(context, "http", 2), []];
      const dispatcher = create((name) => seen.push(name));
      const wrapper = (url, init) => fetch(url, { dispatcher, ...init });
      if (place === "global before") setGlobal(context, dispatcher);
      const send = site.guard({ balance: true, fetch: { wrapper, request: undici.fetch }[place] ?? fetch });
      if (place === "global after") setGlobal(context, dispatcher);
      const input = place === "request" ? new undici.Request(`${site.url}/500`, { dispatcher }) : `${site.url}/500`;
      assert.equal(
        await repeat(3, async () => (await send(input, place === "options" ? { dispatcher } : {})).text()),
        "000",
      );
      assert.match(seen[0], /pay\.test/);
      assert.deepEqual([site.sockets.length, await site.chosen()], [3, []]);
      assert.match(site.agent.warnings.join("\n"), /^.*only retires.*$/);
    });

test("the fetch of undici 6 is balanced", async (context) => {
  const site = await startPods(context, "http", 2);
  site.fetch = site.guard({ balance: true, fetch: undici6.fetch });
  await site.weigh([0, 1]);
  assert.equal(await site.get(), "1");
  assert.deepEqual([await site.chosen(), site.agent.warnings], [["127.0.0.2 success"], []]);
});

for (const [name, { Agent, fetch }] of Object.entries({ undici, undici6 }))
  for (const [protocol, options] of [
    ["https", {}],
    ["http", { pipelining: 3 }],
    ["h2", { allowH2: true }],
  ])
    test(`${name}, ${protocol}: retiring fails no call in a dispatcher's queue`, async (context) => {
      const site = await startPods(context, protocol, 1);
      const dispatcher = new Agent({ connections: 2, connect: TLS, ...options });
      site.fetch = site.guard({ balance: true, fetch });
      const bodies = await together(10, (index) => repeat(8, () => site.get(index % 3 ? 200 : 500, { dispatcher })));
      assert.equal(bodies.join(""), "0".repeat(80));
      if (protocol === "https") assert.ok(site.sockets.length > 10, `${site.sockets.length} connections`);
      assert.equal(site.agent.warnings.length, 1, site.agent.warnings.join());
    });

for (const protocol of ["http", "https"])
  test(`${protocol}: a request through a proxy is only guarded`, async (context) => {
    const [site, tunnels] = [await startPods(context, protocol, 2), []];
    const proxy = http.createServer().on("connect", ({ url }, socket) => {
      tunnels.push(url);
      socket.on("error", () => {}).write("HTTP/1.1 200 OK\r\n\r\n");
      socket.pipe(net.connect(site.port, "127.0.0.1").on("error", () => socket.destroy())).pipe(socket);
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    context.after(() => void proxy.close());
    const uri = `http://127.0.0.1:${proxy.address().port}`;
    setGlobal(context, new undici.ProxyAgent({ uri, requestTls: TLS, proxyTunnel: true }));
    site.fetch = site.guard({ balance: true });
    for (const status of [500, 200]) await repeat(2, () => site.get(status));
    assert.deepEqual([tunnels, await site.chosen()], [[`pay.test:${site.port}`], []]);
    assert.match(site.agent.warnings.join("\n"), /^.*proxy.*$/);
  });

test("a mock dispatcher keeps its requests", async (context) => {
  const [site, mock] = [await startPods(context, "http", 1), new undici.MockAgent()];
  site.fetch = site.guard({ balance: true });
  await site.get();
  mock.get(site.url).intercept({ path: "/" }).reply(200, "mocked");
  setGlobal(context, mock);
  assert.equal(await site.get(), "mocked");
});

test("an idle name is forgotten", async (context) => {
  const site = await startPods(context, "http", 2);
  await site.get(500);
  // The remembered family would lead to the first pod.
  site.answer = ["::ffff:127.0.0.2", "127.0.0.1"];
  assert.equal(await site.get(500), "0");
  await until(() => site.open() === 0);
  await elapse(4100);
  assert.equal(await site.get(), "1");
});

test("a child process trusts NODE_EXTRA_CA_CERTS, and nothing keeps it alive", (context) => {
  // The library's timers last an hour, so the process exits only if it waits for none.
  const before = `for (const name of ["setTimeout", "setInterval"]) {
    const set = timers[name];
    timers[name] = (run) => set(run, ${HOUR_MS});
  }`;
  return requestInChild(context, { before });
});
