// Translates between gRPC's statuses and the library's outcomes and rejections.

import { Metadata, status as Code, type StatusObject } from "@grpc/grpc-js";

import { text } from "../base/shape";
import { attributeToCaller, outcomeOfGrpc } from "../outcome/errors";
import { CALLERS_ACT, type Outcome } from "../outcome/outcome";
import type { RejectedError } from "../outcome/rejected";

/** gRPC gives these the codes of a server's failures, and marks them only by their texts. */
const INVALID_MESSAGES =
  /^(grpc: )?(request message serialization failure|(received|sent|(attempted|trying) to send) message [a-z ]{0,40}larger than)/i;
/** The same holds for a call that still awaits a connection when its channel is closed. */
const CHANNEL_CLOSED = "Channel closed before call started";

export const INVALID_MESSAGE: Outcome = { result: "ignored" };

/** A balancer gets no details before grpc-js 1.14. */
export function outcomeOf(code: Code, details = ""): Outcome {
  if (code === Code.UNAVAILABLE && details === CHANNEL_CLOSED) return CALLERS_ACT;
  const isInvalid = (code === Code.INTERNAL || code === Code.RESOURCE_EXHAUSTED) && INVALID_MESSAGES.test(details);
  return isInvalid ? INVALID_MESSAGE : outcomeOfGrpc(code, details);
}

export function localStatus(code: Code, details: string): StatusObject {
  return { code, details, metadata: new Metadata() };
}

/** The status of a call that could not start. Outer guards do not count it. */
export function unstartedStatus(error: unknown): StatusObject {
  const status = localStatus(Code.UNAVAILABLE, text(error, "message"));
  attributeToCaller(status.metadata);
  return status;
}

/** gRPC copies all properties of a status to its error. */
export function rejectedStatus(cause: RejectedError): StatusObject & { cause: RejectedError } {
  return { ...localStatus(Code.UNAVAILABLE, cause.message), cause };
}
