// An agent that is too old for the library.

import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { test } from "node:test";

import { passUntil } from "../clock.mjs";
import { startAgent } from "../support.mjs";

const WELCOME = "BRKD\x02\x80\0\0";
const GREETINGS = {
  "an earlier revision": `${WELCOME}heartbeat\t7\n`,
  "no revision": `${WELCOME}heartbeat\n`,
  "no common version": "BRKD\x0d\0\x01\0",
};

for (const [name, greeting] of Object.entries(GREETINGS))
  test(`an agent with ${name} is logged once, and left alone until it is upgraded`, async (context) => {
    const { client, pay, socket, warnings, listen, forceOpen } = await startAgent(context, { isAway: true });
    client.serves("shop");
    await pay.guard(Date);
    const received = [];
    const old = net.createServer((connection) => {
      connection.on("error", () => {}).on("close", () => received.push(connection.bytesRead));
      connection.once("data", () => connection.write(greeting, "latin1"));
    });
    await once(old.listen(socket), "listening");
    const began = performance.now();
    await passUntil(() => pay.guard(() => received.length >= 4));
    // Their pauses double from at least 50 ms.
    assert.ok(performance.now() - began >= 350);
    assert.deepEqual(received.slice(0, 4), [8, 8, 8, 8]);
    assert.equal(warnings.length, 2);
    assert.match(warnings[1], /calls are allowed unguarded: the agent is too old; upgrade it to 0\.2\.5 or later$/);

    await once(old.close(), "close");
    await listen();
    await passUntil(() => client.flush());
    await forceOpen();
    await assert.rejects(pay.guard(assert.fail), { state: "forced_open" });
  });
