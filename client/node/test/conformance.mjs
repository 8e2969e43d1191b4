// The Node client in the conformance suite. tests/tests/external/conformance/application.rs describes the commands.

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import { Client, FakeClient, guardFetch, RejectedError } from "breakerd";

let client = new Client();
let held = [];
const releases = [];
const streams = [];

function call([name, ...inner], action, isOutermost = true) {
  const work = async () => {
    await undefined;
    if (inner.length > 0) {
      await call(inner, action, false);
      if (action === "twice") await call(inner, action, false);
      if (action === "spoil" && isOutermost) throw new Error("invalid answer");
    } else if (action === "fail" || action === "timeout") {
      throw Object.assign(new Error(action), { code: action === "fail" ? "ECONNREFUSED" : "ETIMEDOUT" });
    } else if (action === "slow") {
      await sleep(200);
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

const commands = {
  async call(names, action, times) {
    let answer;
    for (let made = 0; made < times; made++) answer = await call(names.split(","), action).catch(describe);
    return answer;
  },
  async burst(name, calls) {
    const start = () =>
      new Promise((decide) => {
        const hold = () => new Promise((release) => (releases.push(release), decide(true)));
        held.push(
          client
            .service(name)
            .guard(hold)
            .catch(() => decide(false)),
        );
      });
    return (await Promise.all(Array.from({ length: Number(calls) }, start))).filter(Boolean).length;
  },
  async release() {
    for (const release of releases.splice(0)) release();
    await Promise.all(held);
    held = [];
  },
  async get(url) {
    try {
      const response = await guardFetch(client)(url);
      if (url.endsWith("/stream")) streams.push(response);
      else await response.text();
      return response.status;
    } catch (error) {
      return describe(error);
    }
  },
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
