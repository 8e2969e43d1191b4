// Requests to the agent. Addresses are relative, so that the dashboard works under any path of a reverse proxy.

/** Longer than the agent waits for its turn and for its peers. */
const TIMEOUT_MS = 12000;

/**
 * @template T
 * @param {string} path
 * @param {Record<string, string>} query
 * @returns {Promise<T>}
 */
export function get(path, query = {}) {
  return send(`${path}?${new URLSearchParams(query)}`, {});
}

/**
 * @template T
 * @param {string} path
 * @param {RequestInit} options
 * @returns {Promise<T>}
 */
export async function send(path, options) {
  // A page opened as https://user:password@host/ cannot fetch relative to its own address.
  const url = new URL(path, location.origin + location.pathname);
  const answer = await fetch(url, { ...options, redirect: "manual", signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (answer.type === "opaqueredirect") throw new Error("the login has expired; reload the page");
  if (answer.ok) return answer.json();
  // A reverse proxy's own errors are not JSON.
  const problem = await answer.json().catch(() => null);
  throw new Error(problem?.detail ?? `HTTP ${answer.status}`);
}

/** @param {unknown} error */
export function message(error) {
  if (error instanceof DOMException && error.name === "TimeoutError") return `no answer within ${TIMEOUT_MS / 1000}s`;
  return error instanceof Error ? error.message : String(error);
}
