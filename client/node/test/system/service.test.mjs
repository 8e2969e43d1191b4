// Compares functions with and without `guard`, and tests what the client tells its agent.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { getEventListeners } from "node:events";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Client, FakeClient, RejectedError } from "breakerd";

import { elapse, pass, passUntil, useExactTime } from "../clock.mjs";
import { MODES, noTimerIsLeft, startAgent } from "../support.mjs";

const storage = new AsyncLocalStorage();
const BUG = Object.freeze(new Error("bug"));
const fail = () => Promise.reject(BUG);
const returns = (value) => () => value;
const rejects = (error) => () => Promise.reject(error);
const unreadable = (name) => Object.defineProperty({}, name, { get: assert.fail });

const CASES = {
  nothing: ["success", () => {}],
  "a promise": ["success", () => sleep(1, 7)],
  "a thenable": ["success", (log) => ({ then: (resolve) => resolve(log.push("then")) })],
  "a stream": ["success", returns(Readable.from("a"))],
  "an error as a value": ["success", returns(BUG)],
  "a row": ["success", returns({ id: 1, status: 503, headers: {} })],
  "a row with headers as text": ["success", returns({ status: 503, headers: "{}" })],
  "a value whose getter throws": ["success", returns(unreadable("headers"))],
  "the caller's context": ["success", () => sleep(1).then(() => storage.getStore())],
  "a response": ["failure", returns(new Response("", { status: 503 }))],
  "a response with a Node stream": [
    "failure",
    returns({ statusCode: 503, headers: {}, trailers: {}, body: new Readable() }),
  ],
  "a thrown error": ["failure", () => assert.fail(BUG)],
  "a rejected promise": ["failure", fail],
  "a rejection without an error": ["failure", rejects(undefined)],
  "an error whose getter throws": ["failure", rejects(unreadable("cause"))],
};

for (const [how, mode] of Object.entries(MODES)) {
  test(`a function that is allowed ${how} behaves as without a guard`, async (context) => {
    const agent = await startAgent(context, mode);
    const shared = new AbortController().signal;
    for (const signal of [undefined, shared]) {
      for (const [name, [result, call]] of Object.entries(CASES)) {
        const logs = [[], []];
        const both = [async () => call(logs[0]), () => agent.pay.guard(() => call(logs[1]), { signal })];
        const [plain, guarded] = await Promise.allSettled(both.map((run) => storage.run(name, run)));
        for (const key of ["status", "value", "reason"]) assert.equal(guarded[key], plain[key], name);
        assert.deepEqual([await agent.results(), logs[1]], [result, logs[0]], name);
      }
    }
    assert.deepEqual(getEventListeners(shared, "abort"), []);
    await noTimerIsLeft();
  });
}

test("the policy's timeout does not end what a call has returned", async (context) => {
  const { pay } = await startAgent(context, { timeoutMs: 5 });
  const rows = await pay.guard(({ signal }) => Readable.from("rows", { signal }));
  assert.equal(await text(await elapse(20, rows)), "rows");
});

test("a faulty classify affects only its call, and is logged once", async (context) => {
  const agent = await startAgent(context);
  const fields = [{ kind: 7 }, { classes: "a" }, { classes: [Symbol()] }, { retryAfterMs: 1n }, { result: "ignore" }];
  const values = [false, "ignored", {}, ...fields.map((field) => ({ result: "timeout", ...field }))];
  for (const classify of [...values.map(returns), () => assert.fail(), fail]) {
    await assert.rejects(agent.pay.guard(fail, { classify }), BUG);
    assert.equal(await agent.results(), "failure");
  }
  assert.equal(agent.warnings.length, 1);
  assert.match(agent.warnings[0], /pay: `classify` returned the invalid value false/);
});

test("an ignored error has a kind only if it comes from a database", async (context) => {
  const agent = await startAgent(context);
  for (const classify of [undefined, returns({ result: "ignored", kind: "duplicate" })])
    await assert.rejects(agent.pay.guard(rejects({ code: "23505" }), { classify, fallback: () => {} }));
  assert.deepEqual(
    (await agent.reports(2)).map(({ kind }) => kind),
    ["sql_23505", ""],
  );
});

test("a probe does not carry inner calls past an override", async (context) => {
  const { pay, forceOpen } = await startAgent(context, { permits: "required", mayRetry: 0 });
  await pay.guard(async () => {
    await pay.guard(() => {});
    await forceOpen();
    await assert.rejects(pay.guard(assert.fail), RejectedError);
  });
});

test("a returning agent gets no failures that a success has outdated", async (context) => {
  const agent = await startAgent(context, { isAway: true });
  for (const call of [fail, fail, () => {}, fail]) await agent.pay.guard(call).catch(() => {});
  await agent.listen();
  await passUntil(() => agent.client.flush());
  assert.deepEqual([await agent.results(2), agent.client.counters.outcomesLost], ["success,failure", 2]);
});

test("a busy service finds its first inner guards", async (context) => {
  for (const isAfterAwait of [false, true]) {
    const agent = await startAgent(context);
    const inner = () => agent.pay.guard(() => {});
    for (let made = 0; made < 2000; made++) await inner();
    for (let made = 0; made < 1000; made++)
      await agent.pay.guard(isAfterAwait ? () => Promise.resolve().then(inner) : inner);
    const { length } = await agent.reports(3000);
    assert.ok(length <= 3000 + Number(isAfterAwait), `${length} calls were counted`);
  }
});

test("a busy service does not take the context from another service's call", async (context) => {
  const agent = await startAgent(context);
  const fake = new FakeClient();
  let resolve;
  const promise = new Promise((settle) => (resolve = settle));
  const slow = fake.service("slow");
  const outer = slow.guard(() => promise.then(() => slow.guard(() => {})));
  for (let made = 0; made < 2000; made++) await agent.pay.guard(() => {});
  resolve();
  await outer;
  assert.equal(fake.outcomes("slow").length, 1);
});

test("the retry hint counts down, and the first call after it asks the agent", async (context) => {
  useExactTime(context);
  const { client, pay, send, verbs } = await startAgent(context);
  verbs.acquire = () => send("rejected\t0\tpay\thalf_open\tprobes_out\town\t\tprobing");
  send("decision\tpay\tf\t0\t\t0\tnone\t0\tpay\topen\tfailure_rate\town\t500000\tdown");
  await client.flush();
  // The first call after a permit always asks.
  await assert.rejects(pay.guard(Date));
  pass(200);
  await assert.rejects(pay.guard(Date), { code: "failure_rate", retryAfterMs: 300 });
  pass(300);
  await assert.rejects(pay.guard(Date), { code: "probes_out" });
  await assert.rejects(pay.guard(Date), { code: "failure_rate", retryAfterMs: 0 });
});

test("an ignored status reaches the agent, unless the application chose to ignore it", async (context) => {
  const { pay, reports } = await startAgent(context);
  await pay.guard(() => pay.guard(() => new Response(null, { status: 402 })).then(() => "parsed"));
  await assert.rejects(pay.guard(() => Promise.reject({ code: 9, metadata: {} })));
  await assert.rejects(pay.guard(() => Promise.reject({ status: 402 }), { classify: () => ({ result: "ignored" }) }));
  assert.deepEqual(
    (await reports(3)).map(({ kind }) => kind),
    ["http_402", "grpc_9", ""],
  );
});

test("a refused name is logged once, and is no outage", async (context) => {
  const { client, send, verbs, warnings } = await startAgent(context);
  verbs.acquire = () => send("error\tthe service is not listed");
  for (let call = 0; call < 30; call++) assert.equal(await client.service("stock").guard(() => call), call);
  assert.deepEqual(warnings, ['breakerd does not guard "stock": the service is not listed']);
  assert.equal(client.counters.unguarded, 30);
});

test("unsent outcomes are bounded", async () => {
  const client = new Client({ socket: "/nonexistent/agent.sock", logger: { warn() {} } });
  for (let made = 0; made < 20_000; made++) await client.service("pay").guard(() => ({ status: 500, headers: {} }));
  assert.equal(client.counters.unguarded, 20_000);
  assert.ok(client.counters.outcomesLost >= 20_000 - 16_384);
  await client.close();
});

test("an inner guard shares the permit of a busy service", async (context) => {
  const agent = await startAgent(context);
  for (let made = 0; made < 2000; made++) await agent.pay.guard(() => {});
  await agent.pay.guard(() => Promise.resolve().then(() => agent.pay.guard(() => {})));
  assert.equal((await agent.reports(2001)).length, 2001);
});
