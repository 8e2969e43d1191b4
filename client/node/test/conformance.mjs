// The Node client in the conformance suite. tests/system/conformance/application.rs describes the commands.

import { AsyncResource } from "node:async_hooks";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import { Client, FakeClient, guardFetch, RejectedError, withRequest } from "breakerd";
import pRetry from "p-retry";

import { Workload } from "./workload.mjs";

const waitMs = Number(process.env.CONFORMANCE_LOCAL_WAIT_MS);
const deadlineMs = Number(process.env.CONFORMANCE_DEADLINE_MS) || undefined;
let client = new Client({ deadlineMs, localBreaker: waitMs > 0 && { waitMs } });
let unlisten;
let workload;
const events = [];
let held = [];
const queued = [];
const releases = [];
const streams = [];

class AppError extends Error {}
class DeniedError extends AppError {}

async function act(action) {
  if (action === "denied") throw new DeniedError("no access");
  const fields = {
    fail: { code: "ECONNREFUSED" },
    timeout: { code: "ETIMEDOUT" },
    ignored: { status: 404 },
    unpaid: { status: 402 },
    busy: { status: 503 },
    forbidden: { code: "EACCES" },
    cancelled: { name: "AbortError" },
  }[action];
  if (fields) throw Object.assign(new Error(action), fields);
  if (action === "slow") await sleep(200);
}

async function takeSteps(steps) {
  for (const [action, name] of steps.split(",").map((step) => step.split(":").reverse()))
    await (name
      ? client
          .service(name)
          .guard(() => act(action))
          .catch(describe)
      : act(action));
}

function call([name, ...inner], action, isOutermost = true) {
  const work = async () => {
    await undefined;
    if (inner.length > 0) {
      await call(inner, action, false);
      if (action === "twice") await call(inner, action, false);
      if (action === "spoil" && isOutermost) throw new Error("invalid answer");
    } else {
      await act(action);
    }
  };
  return client
    .service(name)
    .guard(() => work().catch((cause) => Promise.reject(new Error("the lookup failed", { cause }))));
}

function describe(error) {
  while (error && !(error instanceof RejectedError)) error = error.cause;
  return error ? `rejected ${error.retryAfterMs ?? 0} ${error.message}` : "failed";
}

async function get(url, signal) {
  const response = await guardFetch(client)(url, { signal });
  if (url.endsWith("/stream")) streams.push(response);
  else await response.text();
  return response.status;
}

function guard(url, work) {
  return client.service(new URL(url).host).guard(work).catch(describe);
}

async function fanOut(url) {
  const controller = new AbortController();
  try {
    return Math.max(...(await Promise.all(Array.from({ length: 5 }, () => get(url, controller.signal)))));
  } finally {
    controller.abort();
  }
}

/** Starts concurrent calls that take `ms`, or last until their release if that is zero. */
function startCalls(name, calls, ms) {
  return Array.from({ length: Number(calls) }, () => {
    let decide;
    const isAllowed = new Promise((resolve) => (decide = resolve));
    const work = () => (decide(true), ms > 0 ? sleep(ms) : new Promise((release) => releases.push(release)));
    const ended = client
      .service(name)
      .guard(work)
      .catch(() => decide(false));
    held.push(ended);
    return { isAllowed, ended };
  });
}

async function countAllowed(calls) {
  return (await Promise.all(calls.map(({ isAllowed }) => isAllowed))).filter(Boolean).length;
}

const commands = {
  async call(names, action, times) {
    let answer;
    for (let made = 0; made < times; made++) answer = await call(names.split(","), action).catch(describe);
    return answer;
  },
  async choose(name, instances, bad, order, times) {
    const [service, method] = [client.service(name), order === "ordered" ? "chooseInOrder" : "choose"];
    const chosen = Array(Number(times)).fill("rejected");
    for (const number of chosen.keys()) {
      await service[method](instances.split(","), (instance) => {
        chosen[number] = instance;
        return act(bad.split(",").includes(instance) ? "fail" : "ok");
      }).catch(describe);
      await sleep(2);
    }
    return chosen.join(" ");
  },
  burst: (name, calls) => countAllowed(startCalls(name, calls, 0)),
  async requests(name, requests, calls, ms, scope) {
    const all = [];
    for (let number = 0; number < requests; number++) {
      const request = () => {
        const started = startCalls(name, calls, Number(ms));
        all.push(...started);
        return Promise.all(started.map(({ ended }) => ended));
      };
      if (scope === "scoped") withRequest(request);
      else request();
      await sleep(20);
    }
    return countAllowed(all);
  },
  async queue(name, calls, ms) {
    const service = client.service(name, { waitMs: Number(ms) });
    for (let number = 0; number < calls; number++) {
      service.guard(() => queued.push(ms)).catch(({ code }) => queued.push(code));
      await sleep(20);
    }
  },
  queued: () => queued.join(" ") || "-",
  async release() {
    for (const release of releases.splice(0)) release();
    await Promise.all(held);
    held = [];
  },
  transaction(name, failures) {
    const service = client.service(name);
    const work = async () => {
      for (let made = 0; made < failures; made++) await service.guard(() => act("fail")).catch(describe);
      await client.flush();
      await service.guard(() => {});
    };
    return service.guard(work).catch(({ code }) => code);
  },
  drain: (name, url) =>
    guardFetch(client, { fetch, name: () => name })(url)
      .then((response) => response.arrayBuffer())
      .then(
        () => "ok",
        (error) => (error instanceof RejectedError ? "rejected" : "broken"),
      ),
  get: (url) => get(url).catch(describe),
  "fan-out": (url, outer) => (outer === "guarded" ? guard(url, () => fanOut(url)) : fanOut(url).catch(describe)),
  detached: (url) =>
    guard(
      url,
      AsyncResource.bind(() => get(url)),
    ),
  hold(url, accept) {
    guard(url, async () => {
      streams.push(await guardFetch(client)(url, { headers: { accept } }));
      await new Promise(() => {});
    });
  },
  impatient(url, ms) {
    const controller = new AbortController();
    sleep(Number(ms)).then(() => controller.abort());
    get(url, controller.signal).catch(describe);
  },
  fallback: (name, key, steps, result, own) =>
    client
      .service(name)
      .guardWithPolicy(key, () => takeSteps(steps).then(() => result), own === "own" ? { fallback() {} } : {})
      .then(({ source, value, ageMs }) => {
        const age = source === "cached" ? ` ${Math.floor(ageMs)}` : "";
        return source === "fallback" ? "own" : `${source} ${value}${age}`;
      }, describe),
  retry(url, attempts) {
    const attempt = async () => {
      const response = await guardFetch(client)(url);
      await response.text();
      if (!response.ok) throw Object.assign(new Error("failed"), { response });
      return response.status;
    };
    const shouldRetry = client.service(new URL(url).host).shouldRetry({ maxWaitMs: 3000 });
    return pRetry(attempt, { retries: attempts - 1, minTimeout: 1, maxTimeout: 10, shouldRetry }).catch(
      (error) => error.response?.status ?? describe(error),
    );
  },
  state: (name) => client.service(name).state(),
  listen() {
    unlisten = client.listen(({ type, service, from, to }) => {
      events.push(`${service}:${type === "rejected" ? type : `${from}>${to}`}`);
      commands.state(service);
      throw new Error("a faulty listener");
    });
  },
  unlisten: () => unlisten(),
  events: () => events.splice(0).join(" ") || "none",
  work(callers, kind, ...steps) {
    workload = new Workload(client, Number(callers), kind === "cancellable", steps);
  },
  progress: () => workload.progress(),
  proceed: () => workload.proceed(),
  cancel: () => workload.cancel(),
  "close-client": () => client.close(),
  flush: () => client.flush(),
  fake: () => void (client = new FakeClient()),
  open: (name) => client.openBreaker(name),
  close: (name) => client.closeBreaker(name),
  "open-after": (name, failures) => client.openAfter(name, Number(failures)),
  inspect: (name) => `${client.outcomes(name).map(({ result }) => result)} ${client.rejections(name)}`,
};

for await (const line of createInterface({ input: process.stdin })) {
  const [verb, ...values] = line.split(" ");
  console.log(String((await commands[verb](...values)) ?? "ok"));
}
