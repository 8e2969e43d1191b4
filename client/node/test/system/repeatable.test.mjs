// The option `repeatable` of a choice.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { getEventListeners } from "node:events";
import { test } from "node:test";

import { FakeClient } from "breakerd";
import pRetry from "p-retry";

import { elapse, passDuring, passUntil } from "../clock.mjs";
import { MODES, noTimerIsLeft, startAgent } from "../support.mjs";
import { until } from "../until.mjs";

const echo = (instance) => instance;
const refuse = (instance) => Promise.reject(new Error(instance));
const hang = () => new Promise(() => {});
const respond = (status, headers) => new Response("body", { status, headers });
const described = { fallback: ({ message }) => `lost ${message}` };

/** Calls the first of `a`, `b` and `c`, whose behaviours are given in that order. */
function inOrder(service, behaviours, options) {
  const call = (name, running) => behaviours["abc".indexOf(name)](name, running);
  return service.chooseInOrder([..."abc"].slice(0, behaviours.length), call, { repeatable: true, ...options });
}

/** A behaviour that the test ends. */
function held() {
  const behaviour = (name, { signal }) =>
    new Promise((resolve, reject) => Object.assign(behaviour, { signal, resolve, reject }));
  return behaviour;
}

/** Makes calls late after 10 ms. */
async function teach(service) {
  for (let call = 0; call < 10; call++) await inOrder(service, [echo]);
}

/** Starts an agent whose lines have spaces for tabs. */
async function start(context, { weights = "weights pay 0 0 0", isTaught, ...options } = {}) {
  const agent = await startAgent(context, options);
  const push = (lines) => (agent.send(lines.replaceAll(" ", "\t")), agent.client.flush());
  agent.verbs.choosing = () => push(weights);
  if (isTaught) await teach(agent.pay).then(() => agent.reports(10));
  agent.received.length = 0;
  const lines = (pattern) =>
    agent.client
      .flush()
      .then(() => agent.received.flatMap((line) => line.replaceAll("\t", " ").match(pattern)?.[0] ?? []));
  return { ...agent, push, lines, repeats: () => lines(/(?<=^repeated pay ).*/), call: inOrder.bind(null, agent.pay) };
}

for (const [mode, options] of Object.entries(MODES)) {
  test(`${mode}: a failure gets one more attempt, and only with the option`, async (context) => {
    const { call, results, repeats } = await start(context, options);
    assert.equal(await call([refuse, echo], { ...described, repeatable: undefined }), "lost a");
    assert.equal(await call([refuse, echo, echo]), "b");
    assert.equal(await call([refuse, refuse, echo], described), "lost a");
    assert.equal(await results(5), "failure,failure,success,failure,failure");
    const [first, second] = [respond(500), respond(404)];
    assert.equal(await (await call([() => first, () => second])).text(), "body");
    await until(() => first.bodyUsed && second.bodyUsed);
    assert.deepEqual(await repeats(), ["failed 1", "failed 0", "failed 0"]);
  });

  for (const nesting of ["alone", "inside a guard", "around a guard"])
    test(`${mode}, ${nesting}: a late loser counts only against its instance`, async (context) => {
      const { pay, call, results, lines } = await start(context, { ...options, isTaught: true });
      const [slow, trace, response] = [held(), new AsyncLocalStorage(), respond(500)];
      const wrap = (where, work) => (nesting === where ? (...values) => pay.guard(() => work(...values)) : work);
      const behaviours = [slow, (name, { signal }) => [trace.getStore(), signal]].map((each) =>
        wrap("around a guard", each),
      );
      const [span, signal] = await passDuring(trace.run("span", wrap("inside a guard", call), behaviours));
      assert.deepEqual([span, signal.aborted, slow.signal.aborted], ["span", false, true]);
      assert.equal(await results(2), "success,cancelled");
      slow.resolve(response);
      await until(() => response.bodyUsed);
      assert.equal(await results(0), "");
      assert.deepEqual(await lines(/^(overdue.*|chosen pay a \d \d \w+|repeated.*)/), [
        "overdue pay a 1",
        "chosen pay a 1 1 cancelled",
        "repeated pay late 1",
      ]);
      await noTimerIsLeft();
    });
}

test("some answers are final, also if only an inner guard has seen them", async (context) => {
  const { pay, call, repeats } = await start(context);
  for (const response of [respond(404), respond(429), respond(500, { "retry-after": "0" })]) {
    assert.equal(await call([() => response, echo]), response);
    await assert.rejects(call([() => Promise.reject(new Error("a", { cause: { response } })), echo]));
  }
  await assert.rejects(call([() => pay.guard(() => respond(429)).then(refuse), echo]));
  await assert.rejects(call([refuse, echo], { classify: () => ({ result: "ignored" }) }));
  const other = new FakeClient();
  other.openBreaker("db");
  await assert.rejects(call([() => other.service("db").guard(echo), echo]), { code: "test" });
  assert.deepEqual(await repeats(), []);
});

test("only a success of the second attempt ends the first", async (context) => {
  const { pay, call, lines, repeats } = await start(context, { isTaught: true });
  for (const unserved of [refuse, () => respond(404), () => pay.guard(() => respond(500)).then(String)]) {
    const [first, second] = [held(), context.mock.fn(unserved)];
    const result = call([first, second]);
    await passUntil(() => second.mock.callCount());
    first.resolve("a");
    assert.equal(await result, "a");
  }
  for (const [end, expected] of [
    ["resolve", "a"],
    ["reject", "b"],
  ]) {
    const [first, second] = [held(), held()];
    const result = call([first, second]);
    await passUntil(() => second.signal);
    first[end]("a");
    setImmediate(second.resolve, "b");
    assert.deepEqual([await result, second.signal.aborted], [expected, expected === "a"]);
  }
  assert.deepEqual(await repeats(), [...Array(4).fill("late 0"), "late 1"]);
  assert.deepEqual(await lines(/^overdue|^chosen.*cancelled/), []);
});

test("the caller's deadline covers both attempts, and the policy's timeout each", async (context) => {
  const { call, results } = await start(context, { isTaught: true });
  const [deadline, second] = [new AbortController(), held()];
  await call([refuse, echo], { signal: deadline.signal }).then(() => results(2));
  assert.equal(getEventListeners(deadline.signal, "abort").length, 0);
  const result = call([hang, second], { ...described, signal: deadline.signal });
  await passUntil(() => second.signal);
  deadline.abort(new DOMException("time", "TimeoutError"));
  assert.deepEqual([await result, second.signal.aborted, await results(2)], ["lost time", true, "timeout,cancelled"]);

  const user = new AbortController();
  await assert.rejects(call([refuse, () => hang(user.abort())], { ...described, signal: user.signal }), {
    name: "AbortError",
  });

  const [limited, first, dispose] = [await start(context, { timeoutMs: 20 }), held(), context.mock.fn(refuse)];
  assert.equal(await passDuring(limited.call([first, echo])), "b");
  first.resolve({ [Symbol.asyncDispose]: dispose });
  await until(() => dispose.mock.callCount());
});

test("a second attempt needs another usable instance, and no spreading", async (context) => {
  const { pay, call, push } = await start(context);
  const tried = [];
  await pay.choose(["http://a", "a", "b"], (name) => refuse(tried.push(name.at(-1))), {
    ...described,
    repeatable: true,
  });
  assert.deepEqual(tried.sort(), ["a", "b"]);
  for (const weight of ["0 0", "1000000 1"]) {
    await push(`weight pay b ${weight} 0\nweights pay 0 0 0`);
    assert.deepEqual([await call([refuse, echo, echo]), await call([refuse, echo], described)], ["c", "lost a"]);
  }
  await push("weights pay 0 0 1000000");
  assert.equal(await call([refuse, echo], described), "lost a");
});

test("the trial of a failing entry is never late, unlike an earlier call", async (context) => {
  const weights = "weight pay a 1000000 1 0\nweights pay 0 0 0";
  const { call, push, repeats } = await start(context, { weights, isTaught: true });
  assert.deepEqual([await call([() => elapse(100, "a"), echo]), await call([refuse, echo])], ["a", "b"]);
  // Spreading denies a second attempt until the entry is failing.
  await push("weights pay 0 0 1000000");
  assert.equal(await passDuring(call([() => push(weights).then(hang), echo])), "b");
  assert.deepEqual(await repeats(), ["failed 1", "late 1"]);
});

test("second attempts share the retry budget and earn none, also in a job", async (context) => {
  for (const [waitMs, retries] of [
    [0, 3],
    [60_000, 0],
  ]) {
    const { pay, call } = await start(context, { waitMs });
    const down = context.mock.fn(() => Promise.reject(Object.assign(new Error("busy"), { status: 503 })));
    for (let request = 0; request < 41; request++)
      await assert.rejects(
        pRetry(() => call([down, down]), { retries, minTimeout: 0, shouldRetry: pay.shouldRetry() }),
      );
    assert.equal(down.mock.callCount(), 41 + 14);
  }
});

test("quick failures earn further attempts while those succeed", async (context) => {
  const { call } = await start(context);
  for (let request = 0; request < 40; request++) assert.equal(await call([refuse, echo]), "b");
});

test("attempts for lateness stop when they do not win", async (context) => {
  const { call, repeats } = await start(context, { isTaught: true });
  for (let request = 0; request < 5; request++) {
    const first = held();
    await passDuring(call([first, () => hang(first.resolve())]));
  }
  assert.equal(await call([() => elapse(60, "a"), echo]), "a");
  assert.equal((await repeats()).length, 5);
});

test("calls during recovery are not repeated, and a refused second attempt asks again", async (context) => {
  const { call, push } = await start(context, { isTaught: true });
  const decide = (state, mayRetry = 1) => push(`decision pay d 1000000 0 ${mayRetry} none 1  ${state}`);
  await decide("closed", 0);
  assert.equal(await call([() => elapse(40, "a"), echo]), "a");
  assert.equal(await call([() => decide("ramping").then(() => refuse("a")), echo], described), "lost a");
  assert.equal(await call([() => decide("closed").then(() => refuse("a")), echo], described), "lost a");
  await decide("closed", 0);
  const allowLater = () =>
    elapse(30)
      .then(() => decide("closed"))
      .then(hang);
  assert.equal(await passDuring(call([allowLater, echo])), "b");
});

test("a refused permit is silent, and costs no budget", async (context) => {
  const { client, call, verbs, push, lines, repeats } = await start(context, { permits: "required", waitMs: 60_000 });
  const [{ acquire }, listener] = [verbs, context.mock.fn()];
  client.listen(listener);
  verbs.acquire = (share, wait) => (wait === "1" ? push("rejected 0 pay closed pool_wait own  full") : acquire());
  for (let request = 0; request < 15; request++) assert.equal(await call([refuse, echo], described), "lost a");
  assert.equal((await lines(/^acquire pay 0 1$/)).length, 15);
  verbs.acquire = acquire;
  assert.equal(await call([refuse, echo]), "b");
  assert.deepEqual(
    [await repeats(), await lines(/^used pay \d+ [1-9]/), listener.mock.callCount()],
    [["failed 1"], [], 0],
  );
});

test("a permit that arrives after the first answer is returned", async (context) => {
  const { call, verbs, results, repeats } = await start(context, { permits: "required", isTaught: true });
  const [{ acquire }, first] = [verbs, held()];
  verbs.acquire = (share, wait) => acquire(wait && first.resolve("a"));
  assert.deepEqual(
    [await passDuring(call([first, echo])), await results(2), await repeats()],
    ["a", "success,cancelled", []],
  );
});

test("a second attempt does not wait for a full pool", async (context) => {
  const { client, call } = await start(context, { isTaught: true });
  client.service("pay", { pool: 1 });
  assert.deepEqual([await call([() => elapse(50, "a"), echo]), await call([refuse, echo])], ["a", "b"]);
});

test("without an agent, a frozen instance is left", async (context) => {
  const [{ pay, call }, frozen] = [await start(context, { isAway: true, localBreaker: true }), context.mock.fn(hang)];
  await teach(pay);
  for (let request = 0; request < 8; request++) assert.equal(await passDuring(call([frozen, echo])), "b");
  assert.equal(frozen.mock.callCount(), 5);
});

test("a policy's fallback sees only the attempt that the caller gets", async () => {
  const client = new FakeClient();
  const [pay, first] = [client.service("pay"), held()];
  const cached = (behaviours) => pay.guardWithPolicy("key", () => inOrder(pay, behaviours));
  client.cacheResponses("pay", 60_000);
  await teach(pay);
  await passDuring(cached([hang, echo]));
  const reset = () => Promise.reject(Object.assign(new Error("reset"), { code: "ECONNRESET" }));
  assert.equal((await cached([reset, reset])).value, "b");
  assert.deepEqual(await passDuring(cached([first, () => refuse(setImmediate(first.resolve, "a"))])), {
    source: "fresh",
    value: "a",
  });
});
