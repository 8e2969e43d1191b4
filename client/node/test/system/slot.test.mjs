// A guard keeps its slot of `max_concurrent`, and lends it to its inner calls.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { passDuring } from "../clock.mjs";
import { startAgent } from "../support.mjs";
import { HOUR_MS, until } from "../until.mjs";

/** Returns a service whose agent has left `max_concurrent: 1` behind. */
async function withOneSlot(context, waitMs) {
  const { client, pay, send, kill } = await startAgent(context, { waitMs });
  send("limits\tpay\toff\t1");
  await client.flush();
  kill();
  await until(async () => !(await client.flush()));
  const { use } = client.agent.tallies.get("pay");
  context.after(() => assert.deepEqual([use.held, use.undecided, use.idleSlots], [0, 0, 0]));
  return pay;
}

test("the slot is held, lent and released in order", async (context) => {
  const { client, pay, verbs } = await startAgent(context, { permits: "required" });
  const lines = [];
  for (const verb of ["acquire", "hold", "report", "release"]) {
    const answer = verbs[verb];
    verbs[verb] = (...fields) => {
      lines.push(fields[3] === "p" ? "borrow" : verb);
      answer?.(...fields);
    };
  }
  await pay.guard(() => client.service("pay/a").guard(() => {}));
  await client.flush();
  assert.equal(lines.join(), "acquire,hold,report,borrow,report,release");
});

test("after a failed inner call, only the rollback gets the slot", async (context) => {
  const pay = await withOneSlot(context);
  const isRejected = AsyncResource.bind(() => assert.rejects(pay.guard(assert.fail), { code: "max_concurrent" }));
  await pay.guard(async () => {
    await assert.rejects(
      pay.guard(() => Promise.reject(new Error("down"))),
      /down/,
    );
    await isRejected();
    await pay.guard(isRejected);
  });
});

test("nested waiters take turns in one slot", async (context) => {
  const pay = await withOneSlot(context, HOUR_MS);
  let running = 0;
  const fanOut = async (levels) => {
    if (levels > 0) return Promise.all([0, 1, 2].map(() => pay.guard(() => fanOut(levels - 1))));
    assert.equal(++running, 1);
    await nextTurn();
    running--;
  };
  await passDuring(fanOut(3));
});
