// Lets any number of calls share one listener on a signal. Node's own list takes linear time for each change, and warns
// of a leak beyond a limit that belongs to the signal's owner.

import { clearTimeout, setTimeout, TIMER_MAX_MS } from "./timers";

const subscriptions = new WeakMap<AbortSignal, { readonly handlers: Set<() => void>; readonly listener: () => void }>();

/** Runs the handler once, if the signal is aborted later. */
export function onAbort(signal: AbortSignal, handler: () => void): void {
  if (!signal.aborted) (subscriptions.get(signal)?.handlers ?? subscribe(signal)).add(handler);
}

export function offAbort(signal: AbortSignal, handler: () => void): void {
  const subscription = subscriptions.get(signal);
  if (!subscription?.handlers.delete(handler) || subscription.handlers.size > 0) return;
  subscriptions.delete(signal);
  signal.removeEventListener("abort", subscription.listener);
}

function subscribe(signal: AbortSignal): Set<() => void> {
  const handlers = new Set<() => void>();
  const listener = (): void => {
    for (const handler of handlers) {
      handler();
      offAbort(signal, handler);
    }
  };
  subscriptions.set(signal, { handlers, listener });
  signal.addEventListener("abort", listener);
  return handlers;
}

/** Settles like the promise, or rejects with the signal's reason. */
export function untilAborted<T>(promise: T | PromiseLike<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      reject(signal.reason as Error);
    };
    if (signal.aborted) abort();
    onAbort(signal, abort);
    void Promise.resolve(promise)
      .then(resolve, reject)
      .finally(() => {
        offAbort(signal, abort);
      });
  });
}

/** Keeps the process alive, and ends early with the signal. `onStart` receives a function that also ends it. */
export function pause(ms: number, signal?: AbortSignal, onStart?: (end: () => void) => void): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      if (signal) offAbort(signal, end);
      resolve();
    };
    const timer = setTimeout(end, Math.min(Math.ceil(ms), TIMER_MAX_MS));
    if (signal?.aborted) end();
    else if (signal) onAbort(signal, end);
    onStart?.(end);
  });
}
