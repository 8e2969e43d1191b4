// How the option `balance` times its attempts to connect.

import assert from "node:assert/strict";
import dns from "node:dns";
import { EventEmitter } from "node:events";
import { test } from "node:test";

import { Dialer } from "../../dist/balance/dialer.js";
import { Race } from "../../dist/balance/race.js";
import { Upstream } from "../../dist/balance/upstream.js";
import { elapse, passDuring } from "../clock.mjs";

test("slow handshakes get at most two attempts", async () => {
  for (const [connectMs, expected] of [
    [1, 2],
    [700, 1],
  ]) {
    const handshakes = [];
    const connect = (_, callback) => {
      const socket = Object.assign(new EventEmitter(), { connecting: false, destroy() {} });
      handshakes.push(() => callback(null, socket));
      return socket;
    };
    const race = new Race(["a", "b", "c", "d"].values(), { connectMs }, connect);
    const running = race.run(new Promise(() => {}));
    await elapse(700);
    handshakes[0]();
    assert.deepEqual([(await running).address, handshakes.length, race.failures.size], ["a", expected, 0]);
  }
});

test("the connect timeout includes the lookup", async (context) => {
  context.mock.method(dns, "lookup", () => {});
  const dial = new Dialer(assert.fail, 10).dial(
    { hostname: "pay.test", protocol: "http:", port: "" },
    {},
    new Upstream(),
  );
  await assert.rejects(passDuring(dial), { name: "ConnectTimeoutError", code: "UND_ERR_CONNECT_TIMEOUT" });
});
