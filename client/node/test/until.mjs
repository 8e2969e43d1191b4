// Waits for events, however busy the machine is.

import assert from "node:assert/strict";
import { mock } from "node:test";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";

/** Only a failing test waits this long. */
export const DEADLINE_MS = 60_000;
/** A time that no test reaches by accident. */
export const HOUR_MS = 3_600_000;

export async function until(condition) {
  // Tests replace the other clocks.
  for (const deadline = process.uptime() + DEADLINE_MS / 1000; !(await condition()); await sleep(1))
    assert.ok(process.uptime() < deadline, `timed out: ${condition}`);
}

/** Lets the events that are pending in this process cause theirs. A sleep may span a single turn of the event loop. */
export async function turns() {
  for (let turn = 0; turn < 4; turn++) await nextTurn();
}

/** Gives `send` a timeout in milliseconds for a client such as axios or gRPC, and ends it once `isReady` holds. */
export async function withTimeout(send, isReady) {
  // gRPC closes a channel after half an hour.
  const timeoutMs = 600_000;
  mock.timers.enable({ apis: ["setTimeout", "Date"], now: Date.now() });
  try {
    const expire = () => mock.timers.tick(timeoutMs);
    return (await Promise.all([send(timeoutMs), until(isReady).then(turns).then(expire)]))[0];
  } finally {
    mock.timers.reset();
  }
}

/** Gives `send` a signal, and aborts it as `AbortSignal.timeout` does once `isReady` holds. */
export async function withDeadline(send, isReady) {
  const deadline = new AbortController();
  const expire = () => deadline.abort(new DOMException("The operation was aborted due to timeout", "TimeoutError"));
  return (await Promise.all([send(deadline.signal), until(isReady).then(turns).then(expire)]))[0];
}
