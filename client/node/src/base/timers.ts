// Node's timers as they were when the library was loaded, so that a test's mock timers do not stop the client.

import timers from "node:timers";
import promises from "node:timers/promises";

export const { clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } = timers;
export const { setImmediate: nextTurn, setTimeout: sleep } = promises;

/** A longer timer would fire at once. */
export const TIMER_MAX_MS = 2 ** 31 - 2;
