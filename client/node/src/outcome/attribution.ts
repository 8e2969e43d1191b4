// Tells a failure of the service from an error that may be a denial, which a cache must not answer.
//
// Both count as failures, so this decides nothing about reports. agent/docs/libraries.md has the rule.

import { isObject, namesOf, property, text } from "../base/shape";
import { causeOf, CAUSES_MAX, describesTimeout, isCallers, outcomeOfCause } from "./errors";
import { CALLERS_ACT, isFailure, isNegative, type Outcome } from "./outcome";
import { RejectedError } from "./rejected";

/** The codes and messages of a failed transfer that has no kind: TLS, HTTP/2, a malformed or a cut-off response. */
const TRANSFER_CODES =
  /^(ERR_(SSL|TLS|HTTP2)|HPE|EAI|CERT|UNABLE_TO)_|_CERT(_IN_CHAIN)?$|^(EPROTO|ENETRESET|ERR_STREAM_PREMATURE_CLOSE|UND_ERR_RES_CONTENT_LENGTH_MISMATCH)$/;
const TRANSFER_TEXTS = /^(stream has been aborted$|Response does not match the HTTP\/1\.1 protocol)/;
const DENIAL_CODES = ["EACCES", "EPERM"];

/**
 * Returns true for the service's failure or a cancellation, false for a denial, and undefined if the error does not say.
 * The outermost cause that says anything decides. `listed` has the names in the policy's lists.
 */
export function attributionOf(error: unknown, listed: readonly string[], depth = 0): boolean | undefined {
  try {
    const names: string[] = [];
    let innermost = error;
    for (let cause = error; isObject(cause) && depth < CAUSES_MAX; cause = causeOf(cause), depth++) {
      const found = attributionOfCause(cause, listed, depth);
      if (found !== undefined) return found;
      names.push(...namesOf(cause));
      innermost = cause;
    }
    return describesTimeout(innermost) || isListed(names, listed) || undefined;
  } catch {
    // A proxy can refuse inspection.
    return false;
  }
}

/** Whether an outcome is a 408 or a failure, other than that of an unknown error, which is named after the error. */
export function isOutage(outcome: Outcome): boolean {
  const { kind, classes } = outcome;
  if (!isFailure(outcome)) return kind === "http_408";
  return (kind !== "" && (!kind || kind !== classes?.[0])) || (classes ?? []).some((name) => TRANSFER_CODES.test(name));
}

function attributionOfCause(cause: object, listed: readonly string[], depth: number): boolean | undefined {
  if (cause instanceof RejectedError || isCallers(cause)) return true;
  const [code, members] = [text(cause, "code"), property(cause, "errors")];
  if (text(cause, "name") === "AggregateError" && Array.isArray(members)) {
    const found = new Set(members.map((member) => attributionOf(member, listed, depth + 1)));
    return found.size > 1 ? false : [...found][0];
  }
  if (DENIAL_CODES.includes(code)) return "address" in cause;
  const outcome = outcomeOfCause(cause, depth);
  // A framework's control flow includes its "forbidden".
  if (outcome === CALLERS_ACT) return "metadata" in cause;
  if (!outcome) return TRANSFER_CODES.test(code) || TRANSFER_TEXTS.test(text(cause, "message")) || undefined;
  // An ORM gives these to its own wrappers, and a view to a result that it lacks for any reason.
  if (outcome.kind === "misuse" || outcome.kind === "no_rows") return undefined;
  return outcome.result !== "success" && !isNegative(outcome);
}

function isListed(types: readonly string[], listed: readonly string[]): boolean {
  const plain = types.map((name) => name.toLowerCase().replace(/[^\p{L}\d]/gu, ""));
  const names = plain.map((name) => name.replace(/(?<=.)(error|exception)$/, ""));
  return names.some((name) => name && listed.includes(name)) && !names.some((name) => listed.includes(`!${name}`));
}
