// What this process has seen of a service's responses.

/** Streams are expected to respond once this many in a row have done so within `PROMPT_MS`. */
const PROMPT_STREAMS = 10;
const PROMPT_MS = 5000;

export class History {
  /** Until when silence is no sign of a healthy stream, because a caller has waited in vain for a stream or a body. */
  streamsHangUntil = 0;
  /** The latest success that was timed. */
  lastSuccess: { readonly tookMs: number; readonly ended: number } | undefined;
  private promptStreams = 0;

  /** Whether a known stream without a response is a call in flight, rather than a quiet subscription. */
  get streamsRespond(): boolean {
    return this.promptStreams >= PROMPT_STREAMS;
  }

  recordStream(respondedAfterMs: number): void {
    this.promptStreams = respondedAfterMs <= PROMPT_MS ? this.promptStreams + 1 : 0;
  }
}
