// Closes the results that the caller never gets.

import { Readable } from "node:stream";

import { property } from "./shape";

/** Releases the connection of a response. */
export function discardBody(response: unknown): void {
  for (const body of [response, property(response, "body"), property(response, "data")]) {
    if (body instanceof ReadableStream) body.cancel().catch(() => undefined);
    else if (body instanceof Readable) body.on("error", () => undefined).destroy();
  }
}

/** Closes a response, that of an error, or a disposable. */
export async function discard(result: unknown): Promise<void> {
  try {
    discardBody(result);
    discardBody(property(result, "response"));
    const dispose = property(result, Symbol.asyncDispose) ?? property(result, Symbol.dispose);
    if (typeof dispose === "function") await dispose.call(result);
  } catch {
    // The call has ended, so no caller could handle the error.
  }
}
