// Importing this module stops the library's clock and timers. They then move only with the functions below.
//
// `mock.timers` cannot do that: the library evades it on purpose, and it does not cover `performance.now`.

import { AsyncResource } from "node:async_hooks";
import { createRequire } from "node:module";
import { afterEach } from "node:test";

import { turns, until } from "./until.mjs";

const timers = createRequire(import.meta.url)("../dist/base/timers.js");
const { clearTimeout, setTimeout, TIMER_MAX_MS } = timers;
const STEP_MS = 10;
/** Each reading adds about a nanosecond, so that events have an order and calls a duration. */
const READING_MS = 2 ** -20;

let now = performance.now();
let readingMs = READING_MS;
/** Each key is a real timer that never fires, so that tests can see what keeps the process alive. */
const pending = new Map();

function schedule(repeats, run, ms, ...values) {
  const [timer, delayMs] = [setTimeout(() => {}, TIMER_MAX_MS), Math.max(ms, 1)];
  pending.set(timer, { run: AsyncResource.bind(() => run(...values)), repeats, delayMs, dueAt: now + delayMs });
  return timer;
}

function cancel(timer) {
  pending.delete(timer);
  clearTimeout(timer);
}

performance.now = () => (now += readingMs);
Object.assign(timers, {
  setTimeout: schedule.bind(null, false),
  setInterval: schedule.bind(null, true),
  sleep: (ms) => new Promise((resolve) => schedule(false, resolve, ms)),
  clearTimeout: cancel,
  clearInterval: cancel,
});
afterEach(() => pending.keys().forEach((timer) => timer.unref()));

/** Makes durations whole numbers for one test, which can then check a limit to the millisecond. */
export function useExactTime(context) {
  [now, readingMs] = [Math.ceil(now), 0];
  context.after(() => (readingMs = READING_MS));
}

/** Moves the clock in one jump. Each timer that is then due fires once, as after a blocked event loop. */
export function pass(ms) {
  now += ms;
  const due = [...pending].filter(([, { dueAt }]) => dueAt <= now).sort(([, a], [, b]) => a.dueAt - b.dueAt);
  for (const [timer, entry] of due) {
    if (!pending.has(timer)) continue;
    if (entry.repeats) entry.dueAt = now + entry.delayMs;
    else cancel(timer);
    entry.run();
  }
}

/** Moves the clock in small steps, between which the process works. Resolves to the value. */
export async function elapse(ms, value) {
  for (let leftMs = ms; leftMs > 0; leftMs -= STEP_MS) await turns().then(() => pass(Math.min(leftMs, STEP_MS)));
  return turns().then(() => value);
}

/** Moves the clock until the condition holds. Steps follow turns of the event loop, so a frozen process loses no time. */
export function passUntil(condition) {
  return until(async () => (await condition()) || elapse(STEP_MS, false));
}

/** Moves the clock until the promise has settled, and settles like it. */
export async function passDuring(promise) {
  let hasSettled = false;
  void Promise.allSettled([promise]).then(() => (hasSettled = true));
  await turns();
  await passUntil(() => hasSettled);
  return promise;
}
