// Tells whether the code that made a call is still running, and so can catch an exception from its start.

const [nextTick, microtask] = [process.nextTick.bind(process), queueMicrotask];

let current: object | undefined;

function end(): void {
  current = undefined;
}

/** Returns the same object until the running synchronous code has returned to Node. */
export function currentTurn(): object {
  if (current === undefined) {
    current = {};
    // Either queue can run first.
    nextTick(end);
    microtask(end);
  }
  return current;
}
