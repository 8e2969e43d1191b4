// Compares a successful call through each breaker. It needs a running agent with the default policy.
// The row "signal" is breakerd with the caller's own signal. In "request" and "sized", each call has a request scope,
// and "sized" states the workers, which makes the pool count by request.
//
// Each breaker runs in a process of its own, so that none affects how V8 optimizes another.

import { execFileSync } from "node:child_process";
import { setImmediate as nextTurn } from "node:timers/promises";

import { Client, withRequest } from "breakerd";
import { circuitBreaker, ConsecutiveBreaker, handleAll } from "cockatiel";
import Opossum from "opossum";

const work = async () => 1;

function guarded(options, workers) {
  const client = new Client({ workers });
  const service = client.service("bench");
  process.on("exit", () => (process.exitCode = client.counters.unguarded + client.counters.outcomesLost && 1));
  return () => service.guard(work, options);
}

const inRequest = (call) => () => withRequest(call);

const breakers = {
  breakerd: () => guarded(),
  signal: () => guarded({ signal: new AbortController().signal }),
  request: () => inRequest(guarded()),
  sized: () => inRequest(guarded(undefined, 1000)),
  cockatiel() {
    const breaker = circuitBreaker(handleAll, { halfOpenAfter: 10_000, breaker: new ConsecutiveBreaker(10) });
    return () => breaker.execute(work);
  },
  opossum() {
    const breaker = new Opossum(work, { timeout: false });
    return () => breaker.fire();
  },
};

/** Returns the median nanoseconds of a call. */
async function measure(call) {
  const rounds = [];
  while (rounds.length < 9) {
    const began = performance.now();
    for (let made = 0; made < 200_000; made++) await call();
    rounds.push(((performance.now() - began) * 1e6) / 200_000);
  }
  return rounds.sort((a, b) => a - b)[4];
}

/** Returns the sorted milliseconds from the failure that trips a breaker until another client sees the trip. */
async function measureTrips() {
  const [failing, watching, times] = [new Client(), new Client(), []];
  const respond = (client, name, status) =>
    client.service(name).guard(() => ({ status, headers: {} }), { fallback: () => false });
  while (times.length < 200) {
    const name = `trip-${process.pid}-${times.length}`;
    await respond(watching, name, 404);
    for (let made = 0; made < 9; made++) await respond(failing, name, 500);
    await Promise.all([failing.flush(), watching.flush()]);
    const began = performance.now();
    await respond(failing, name, 500);
    // A delayed client may see no rejection, because its calls are already probes.
    while ((await respond(watching, name, 404)) && (await watching.service(name).state()) === "closed")
      await nextTurn();
    times.push(performance.now() - began);
  }
  return times.sort((a, b) => a - b);
}

if (process.argv[2]) {
  console.log(String(await measure(breakers[process.argv[2]]())));
} else {
  let ours;
  for (const name of Object.keys(breakers)) {
    const ns = Number(execFileSync(process.execPath, [process.argv[1], name]));
    ours ??= ns;
    console.log(`${name.padEnd(10)} ${ns.toFixed(0).padStart(5)} ns, breakerd takes ${(ours / ns).toFixed(2)} of that`);
  }
  const times = await measureTrips();
  console.log(`a trip reaches a client in ${times[100].toFixed(2)} ms, p99 ${times[197].toFixed(2)} ms`);
}
