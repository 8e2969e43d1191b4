// Calls that choose their instance.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { FakeClient } from "breakerd";
import pRetry from "p-retry";

import { pass, passDuring, passUntil, useExactTime } from "../clock.mjs";
import { startAgent } from "../support.mjs";
import { HOUR_MS } from "../until.mjs";

const BOTH = ["a", "b"];
const EQUAL = "weights pay 0 0 0";
const echo = (instance) => instance;
const refuse = (instance) => Promise.reject(new Error(instance));
const described = { fallback: ({ code, message }) => code ?? message };

/** Starts an agent whose lines have spaces for tabs. It rejects the names in `open`. */
async function withWeights(context, weights, options) {
  const agent = await startAgent(context, options);
  const { client, verbs, received, send } = agent;
  const [{ acquire }, open] = [verbs, []];
  verbs.choosing = () => send(weights.replaceAll(" ", "\t"));
  verbs.acquire = () => {
    const name = received.at(-1).split("\t")[1];
    return open.includes(name) ? send(`rejected\t0\t${name}\topen\tfailure_rate\town\t\tdown`) : acquire();
  };
  received.length = 0;
  return {
    ...agent,
    open,
    push(next) {
      weights = next;
      verbs.choosing();
    },
    lines: (pattern) =>
      client.flush().then(() => received.flatMap((line) => line.replaceAll("\t", " ").match(pattern)?.[0] ?? [])),
  };
}

async function repeat(times, call) {
  const results = [];
  while (results.length < times) results.push(await call());
  return results;
}

test("shares follow the weights from the first choice on", async (context) => {
  for (const [method, weights, spread, shares] of [
    ["choose", [1, 0, 1, 1, 1], 0, [0.25, 0, 0.25, 0.25, 0.25]],
    ["choose", [0.2, 1], 0, [0.1, 0.9]],
    ["choose", [0.001, 0.003], 0, [0.25, 0.75]],
    ["choose", [0.01, 0, 1], 1, [0.5, 0, 0.5]],
    ["chooseInOrder", [0, 0.5, 1], 1, [0, 1, 0]],
    ["chooseInOrder", [0.1, 1], 0, [0.1, 0.9]],
  ]) {
    const lines = weights.map((weight, name) => `weight pay ${name} ${weight * 1e6} ${Number(weight < 0.5)} 0\n`);
    const { pay } = await withWeights(context, `${lines.join("")}weights pay 0 0 ${spread * 1e6}`);
    const chosen = await repeat(4000, () => pay[method](Object.keys(weights), Number));
    for (const [name, expected] of shares.entries()) {
      const share = chosen.filter((each) => each === name).length / chosen.length;
      assert.ok(Math.abs(share - expected) <= (expected && 0.05), `${method} ${weights}: ${name} has ${share}`);
    }
  }
});

test("an instance that is out is the last resort, except in an ordered list", async (context) => {
  const { pay, lines } = await withWeights(context, `out pay a\nweight pay b 1000 0 0\nweight pay c 0 1 1\n${EQUAL}`);
  assert.deepEqual(await repeat(200, () => pay.choose(BOTH, echo)), Array(200).fill("b"));
  assert.equal(await pay.choose(["a", "c"], echo), "a");
  assert.equal(await pay.chooseInOrder(BOTH, echo), "a");
  assert.equal(
    await pay.choose(BOTH, (entry) => (entry === "b" ? refuse(entry) : entry), { ...described, repeatable: true }),
    "b",
  );
  assert.deepEqual(await lines(/^testing/), []);
});

for (const [kind, weight, options] of [
  ["a plain", "", {}],
  ["a repeatable", "", { repeatable: true }],
  ["a guarded", "weight pay a 1000 1 1\n", {}],
])
  test(`${kind} call tests an instance that is out, at most every 5 s`, async (context) => {
    useExactTime(context);
    const { pay, lines } = await withWeights(context, `${weight}out pay a\ntest pay a\n${EQUAL}`);
    const together = async () =>
      (await Promise.all([1, 2, 3].map(() => pay.choose(BOTH, echo, options)))).sort().join("");
    assert.equal(await together(), "abb");
    pass(4999);
    assert.equal(await together(), "bbb");
    pass(1);
    assert.equal(await together(), "abb");
    assert.deepEqual(await lines(/^testing.*/), ["testing pay a", "testing pay a"]);
  });

test("ordered lists, retries, rejected calls and suspect instances cause no test call", async (context) => {
  const { client, pay, open, push, lines } = await withWeights(context, `test pay a\n${EQUAL}`);
  const ask = (more = "") => (push(`${more}out pay a\ntest pay a\n${EQUAL}`), client.flush());
  await repeat(20, () => pay.choose(BOTH, echo));
  await ask();
  assert.equal(await pay.chooseInOrder(["b", "a"], echo), "b");
  await pay.choose(["b"], refuse, described);
  assert.equal(await pay.choose(BOTH, echo), "b");
  await ask("weight pay b 1000000 0 1\n");
  open.push("pay/b");
  assert.equal(await pay.choose(BOTH, echo), "a");
  assert.deepEqual(await lines(/^testing/), []);
});

test("spread calls do not avoid a failed instance", async (context) => {
  const { pay } = await withWeights(context, "weights pay 0 0 1000000");
  const chosen = await repeat(50, () => pay.choose(["a", "b"], (entry) => pay.guard(() => refuse(entry), described)));
  assert.match(chosen.join(""), /aa|bb/);
});

test("a failure names its instance before its report, also that of an inner guard", async (context) => {
  const { pay, lines } = await withWeights(context, EQUAL);
  const { cases } = JSON.parse(readFileSync(new URL("../../../../tests/data/instance_names.json", import.meta.url)));
  for (const { given, name } of [...cases, { given: `a${"😀".repeat(40)}`, name: `a${"😀".repeat(31)}` }]) {
    assert.equal(await pay.choose([given], (entry) => pay.guard(() => refuse(entry), described)), given);
    assert.deepEqual((await lines(/^chosen.* failure|^report/)).slice(-2), [
      `chosen pay ${name} 1 0 failure`,
      "report",
    ]);
  }
});

test("the entries of a list get distinct names", async (context) => {
  const { pay, lines } = await withWeights(context, EQUAL);
  const { lists } = JSON.parse(readFileSync(new URL("../../../../tests/data/instance_names.json", import.meta.url)));
  for (const { given, names } of lists) {
    const reported = new Map();
    while (reported.size < new Set(given).size) {
      const chosen = await pay.choose(given, (entry) => pay.guard(() => refuse(entry), described));
      reported.set(chosen, (await lines(/(?<=^chosen pay )\S*/)).at(-1));
    }
    assert.deepEqual(
      given.map((entry) => reported.get(entry)),
      names,
    );
  }
});

test("the subscription is renewed, and healthy choices are merged without a round trip", async (context) => {
  useExactTime(context);
  const { pay, lines } = await withWeights(context, EQUAL);
  for (const [list, ms] of [
    ["ab", 1],
    ["abcd", 2],
    ["abc", 5000],
    ["a", 3],
  ])
    await pay.chooseInOrder([...list], () => pass(ms));
  assert.deepEqual(await lines(/^choosing.*|^chosen.* success \d+|^sync|^acquire/), [
    "choosing pay 2",
    "sync",
    "choosing pay 4",
    "chosen pay a 2 0 success 2000",
    "choosing pay 3",
    "chosen pay a 2 0 success 5000000",
    "sync",
  ]);
});

test("a hanging call is overdue once, and repels others", async (context) => {
  const { pay, lines } = await withWeights(context, "weights pay 0 1000 0");
  let answer;
  const hanging = pay.choose(["a"], () => new Promise((resolve) => (answer = resolve)));
  await passUntil(async () => (await lines(/^overdue/)).length > 0);
  assert.deepEqual(await repeat(10, () => pay.choose(BOTH, echo)), Array(10).fill("b"));
  answer();
  await hanging;
  assert.deepEqual(await lines(/^overdue pay a.*|^chosen pay a . ./), ["overdue pay a 1", "chosen pay a 1 1"]);
});

test("a guarded instance that rejects is skipped silently", async (context) => {
  const { client, pay, open, lines } = await withWeights(context, "weights pay 1 0 0");
  const events = [];
  client.listen(({ service }) => events.push(service));
  open.push("pay/a");
  assert.equal(await pay.chooseInOrder(BOTH, echo), "b");
  assert.equal(await client.service("pay", { waitMs: Infinity }).chooseInOrder(BOTH, echo), "b");
  open.push("pay/b");
  assert.equal(await pay.choose(BOTH, echo, described), "failure_rate");
  assert.deepEqual(events, ["pay"]);
  assert.ok((await lines(/^cho/)).length > 0);
});

test("a waiting call takes any instance that returns", async (context) => {
  const withoutFirst = `weight pay a 0 0 1\n${EQUAL}`;
  const { pay, open, push, lines } = await withWeights(context, `weight pay b 0 0 1\n${withoutFirst}`, {
    waitMs: HOUR_MS,
  });
  open.push("pay/a", "pay/b");
  const reused = [...BOTH];
  const chosen = pay.chooseInOrder(reused, echo);
  reused.length = 0;
  await passUntil(async () => (await lines(/^acquire pay\/a/)).length > 1);
  push(withoutFirst);
  assert.equal(await passDuring(chosen), "b");
});

test("concurrent retries each prefer another instance, unless it is far worse", async (context) => {
  const { pay } = await withWeights(context, `weight pay sick 1 1 0\n${EQUAL}`);
  const retried = async () => {
    const tried = [];
    await pRetry(() => pay.choose(BOTH, (entry) => tried.push(entry) === 1 && refuse(entry)), { minTimeout: 1 });
    return tried.sort();
  };
  assert.deepEqual(await Promise.all(Array.from({ length: 30 }, retried)), Array(30).fill(BOTH));
  await pay.choose(["a"], refuse, described);
  assert.equal(await pay.choose(["a", "sick"], echo), "a");
});

test("the local breaker opens only if all instances fail, until a backup succeeds", async (context) => {
  useExactTime(context);
  const { pay } = await startAgent(context, { isAway: true, localBreaker: { failures: 2 } });
  const chosen = async (times, call) => (await repeat(times, () => pay.chooseInOrder(BOTH, call, described))).join(" ");
  assert.equal(await chosen(8, refuse), "a a a a a b b local_breaker");
  pass(5000);
  assert.equal(await chosen(3, (entry) => (entry === "a" ? refuse(entry) : entry)), "a b b");
});

test("the fake chooses, also inside other guards", async () => {
  const fake = new FakeClient();
  const pay = fake.service("pay");
  for (const invalid of [[], "a", [{}], undefined])
    await assert.rejects(pay.choose(invalid, echo, described), TypeError);
  fake.openBreaker("pay/a");
  assert.equal(await pay.guard(() => pay.chooseInOrder(BOTH, echo)), "b");
  assert.deepEqual(fake.outcomes("pay"), [{ result: "success" }]);
  fake.openBreaker("pay/b");
  assert.equal(await pay.choose(BOTH, echo, described), "test");
});
