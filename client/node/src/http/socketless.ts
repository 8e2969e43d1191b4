// Notices when a request without a socket is destroyed. Node emits nothing until such a request gets its socket.
//
// All of them share one timer, whose turns have a bounded cost, so that a long queue costs no more than a short one.

import type { ClientRequest } from "node:http";

import { clearInterval, setInterval } from "../base/timers";

/** Well below the time of a stall. */
const TURN_MS = 50;
/** So many cost about as much as the timer's wake-up. A queue of 10,000 is checked twice a second. */
const CHECKS_PER_TURN = 1000;

const watched = new Map<ClientRequest, () => void>();
/** The requests that the current pass has yet to check. */
let pass: Iterator<[ClientRequest, () => void], undefined> | undefined;
let timer: NodeJS.Timeout | undefined;

/** Runs the handler once, soon after the request is destroyed. */
export function watchSocketless(request: ClientRequest, onDestroyed: () => void): void {
  watched.set(request, onDestroyed);
  timer ??= setInterval(checkSome, TURN_MS).unref();
}

export function unwatchSocketless(request: ClientRequest): void {
  if (!watched.delete(request) || watched.size > 0) return;
  clearInterval(timer);
  timer = pass = undefined;
}

function checkSome(): void {
  for (let checks = Math.min(watched.size, CHECKS_PER_TURN); checks > 0; checks--) {
    const next = pass?.next().value ?? (pass = watched.entries()).next().value;
    if (!next) return;
    const [request, onDestroyed] = next;
    if (!request.destroyed) continue;
    unwatchSocketless(request);
    onDestroyed();
  }
}
