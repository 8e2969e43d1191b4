// Observes when the reader of a stream of `node:http` waits: it wants data, and none is buffered.
//
// No event shows that, and a listener for data would start the flow. So this wraps two methods of the response.

import type { ClientRequest, IncomingMessage } from "node:http";

import { setImmediate } from "../base/timers";
import type { StreamWatch } from "../call/stream-watch";

export function observeReads(request: ClientRequest, response: IncomingMessage, watch: StreamWatch): void {
  const [ownRead, ownPush] = [response.read.bind(response), response.push.bind(response)];
  // Node resumes the response of a destroyed request, to discard it.
  const isOpen = (): boolean => !request.destroyed && !response.destroyed;
  const want = (): void => {
    if (response.readableLength === 0 && isOpen()) watch.setWaiting(true);
  };
  const read = (size?: number): unknown => {
    const chunk: unknown = ownRead(size);
    // Node itself reads zero bytes, to fill the buffer.
    if (chunk === null && size !== 0) want();
    return chunk;
  };
  const push = (chunk: unknown, encoding?: BufferEncoding): boolean => {
    if (chunk !== null) watch.noteData();
    const hasRoom = ownPush(chunk, encoding);
    if (response.readableFlowing) want();
    return hasRoom;
  };
  for (const [name, value] of Object.entries({ read, push }))
    Object.defineProperty(response, name, { value, configurable: true, writable: true });
  // A pipeline that gives up pauses its source just before it destroys it.
  response.on("pause", () =>
    setImmediate(() => {
      if (!response.readableFlowing && isOpen()) watch.setWaiting(false);
    }),
  );
}
