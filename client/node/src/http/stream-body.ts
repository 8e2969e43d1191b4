// Observes the reads of a stream and its end, without reading ahead or limiting it.

import type { UnderlyingSource } from "node:stream/web";

import type { Limit } from "../call/limit";
import type { Permit } from "../call/permit";
import type { Ending, StreamWatch } from "../call/stream-watch";
import { outcomeOfAbort, outcomeOfError } from "../outcome/errors";
import { type Outcome, SUCCESS, TIMEOUT } from "../outcome/outcome";
import { type Chunk, closeBody, type Controller, isByteStream, observableBody, withBody } from "./download";

/** Ends a stream that was dropped with its reader. */
const unreachable = new FinalizationRegistry<StreamWatch>((watch) => watch.end("closed"));

/** Returns an equal response, and ends its call now or with its body. */
export function observeStream(response: Response, permit: Permit, limit: Limit): Response {
  limit.release();
  limit.onEnd?.(SUCCESS);
  const source = response.status === 101 ? undefined : observableBody(response);
  if (!source) {
    permit.established();
    return response;
  }
  const watch = permit.watchStream("read");
  return watch ? withBody(response, relay(source, watch, limit)) : response;
}

function relay(source: ReadableStream<Chunk>, watch: StreamWatch, limit: Limit): ReadableStream<Chunk> {
  const type = isByteStream(source) ? "bytes" : undefined;
  const reader = source.getReader();
  const end = (ending: Ending): void => {
    unreachable.unregister(watch);
    if (watch.end(ending) || ending === "expired") limit.onEnd?.(TIMEOUT);
  };
  const start = (controller: Controller): void => {
    unreachable.register(controller, watch, watch);
    reader.closed.catch((error: unknown) => {
      const outcome = limit.signal?.aborted ? outcomeOfAbort(limit.signal.reason) : outcomeOfError(error);
      if (!limit.signal?.aborted && isBreak(outcome)) {
        limit.onEnd?.(outcome);
        end("broken");
      } else end(outcome.result === "timeout" ? "expired" : "closed");
      controller.error(error);
    });
  };
  const pull = async (controller: Controller): Promise<void> => {
    watch.setWaiting(true);
    const { done, value } = await reader.read();
    if (done) {
      end("complete");
      closeBody(controller);
    } else {
      watch.noteData();
      controller.enqueue(value);
    }
  };
  const cancel = (reason: unknown): Promise<void> => {
    end("closed");
    return reader.cancel(reason);
  };
  return new ReadableStream({ type, start, pull, cancel } as UnderlyingSource<Chunk>, { highWaterMark: 0 });
}

/** The timeout and the destruction of a dispatcher are the caller's acts. */
function isBreak({ result, classes }: Outcome): boolean {
  return result === "failure" && !classes?.includes("UND_ERR_DESTROYED");
}
