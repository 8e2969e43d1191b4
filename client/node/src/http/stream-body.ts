// Observes how the body of a stream ends, without reading ahead or limiting it.

import type { UnderlyingSource } from "node:stream/web";

import type { Limit } from "../call/limit";
import type { Permit } from "../call/permit";
import type { StreamWatch } from "../call/stream-watch";
import { outcomeOfAbort, outcomeOfError } from "../outcome/errors";
import { SUCCESS } from "../outcome/outcome";
import { closeBody, type Controller, isByteStream, observableBody, withBody } from "./download";

/** Returns an equal response, and ends its call now or with its body. */
export function observeStream(response: Response, permit: Permit, limit: Limit): Response {
  limit.release();
  limit.onEnd?.(SUCCESS);
  const source = response.status === 101 ? undefined : observableBody(response);
  if (!source) {
    permit.established();
    return response;
  }
  const watch = permit.watchStream();
  return watch ? withBody(response, relay(source, watch, limit), limit) : response;
}

function relay(source: ReadableStream<Uint8Array>, watch: StreamWatch, limit: Limit): ReadableStream<Uint8Array> {
  const type = isByteStream(source) ? "bytes" : undefined;
  const reader = source.getReader();
  const start = (controller: Controller): void => {
    reader.closed.catch((error: unknown) => {
      const isBroken = !limit.signal.aborted && isBreak(error);
      const outcome = limit.signal.aborted ? outcomeOfAbort(limit.signal.reason) : outcomeOfError(error);
      if (isBroken || outcome.result === "timeout") limit.onEnd?.(outcome);
      watch.end(isBroken ? "broken" : "closed");
      controller.error(error);
    });
  };
  const pull = async (controller: Controller): Promise<void> => {
    const { done, value } = await reader.read();
    if (done) {
      watch.end("complete");
      closeBody(controller);
    } else {
      watch.noteData();
      controller.enqueue(value);
    }
  };
  const cancel = (reason: unknown): Promise<void> => {
    watch.end("closed");
    return reader.cancel(reason);
  };
  return new ReadableStream({ type, start, pull, cancel } as UnderlyingSource<Uint8Array>, { highWaterMark: 0 });
}

/** The timeout and the destruction of a dispatcher are the caller's acts. */
function isBreak(error: unknown): boolean {
  const { result, classes } = outcomeOfError(error);
  return result === "failure" && !classes?.includes("UND_ERR_DESTROYED");
}
