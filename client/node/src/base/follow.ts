// Passes an abort on to another signal. `AbortSignal.any` would keep an entry for each call in a long-lived source.

import { getEventListeners } from "node:events";

import { offAbort, onAbort } from "./abort";

/**
 * Aborts the controller with the source. The source refers to its signal only while that has a listener, as in the DOM
 * standard. At other times, the signal catches up when it is read.
 */
export function follow(source: AbortSignal, controller: AbortController): void {
  const { signal } = controller;
  const catchUp = (): void => {
    if (source.aborted && !Reflect.get(AbortSignal.prototype, "aborted", signal)) controller.abort(source.reason);
  };
  for (const name of ["aborted", "reason", "throwIfAborted"]) {
    const get = (): unknown => (catchUp(), Reflect.get(AbortSignal.prototype, name, signal));
    Object.defineProperty(signal, name, { get, configurable: true });
  }
  for (const name of ["addEventListener", "removeEventListener"] as const) {
    const value = (...values: Parameters<EventTarget["addEventListener"]>): void => {
      const isOpen = !signal.aborted;
      EventTarget.prototype[name].apply(signal, values);
      if (isOpen && getEventListeners(signal, "abort").length > 0) onAbort(source, catchUp);
      else offAbort(source, catchUp);
    };
    Object.defineProperty(signal, name, { value, configurable: true, writable: true });
  }
}
