// Which requests are repeated, and the attempts of such a request.

import type { BalancedCall } from "../balance/call";
import { hasMethod, property, text } from "../base/shape";
import type { Permit } from "../call/permit";
import { acceptsStream, CANCELLED, header, outcomeOfStatus } from "../outcome/outcome";
import type { Plan, Result } from "../repeat/call";
import type { Contender } from "../repeat/contender";
import { headerOf, type Input, requestIn, snapshot, withOptions } from "./request";

const SAFE_METHODS = /^(GET|HEAD|OPTIONS)$/i;
/** A client buffers a body of this size, and then frees its connection. */
const BUFFERED_BYTES = 16_384;

type Arguments = readonly [input: Input, init: RequestInit | undefined];

/** Sends a request that has its permit, and reports it. */
export type Transmit = (
  attempt: { readonly permit: Permit; readonly signal: AbortSignal | undefined },
  call: BalancedCall | undefined,
  ...request: Arguments
) => Promise<Response>;

/** Returns the arguments for a second attempt, if the request may have one. */
export function copyIfRepeatable(...[input, init]: Arguments): Arguments | undefined {
  try {
    const request = requestIn(input);
    const [body, headers] = [init?.body ?? request?.body, init?.headers ?? request?.headers];
    const isSafe = body == null && SAFE_METHODS.test(init?.method ?? request?.method ?? "GET");
    if ((property(init, "repeatable") ?? isSafe) !== true || !canReplay(body)) return undefined;
    // An iterator can be read only once.
    if (hasMethod(headers, "next") || headerOf(headers, "upgrade") !== undefined) return undefined;
    return snapshot(input, withOptions(input, init, headers ? { headers } : {}));
  } catch {
    // fetch reports its invalid arguments.
    return undefined;
  }
}

function canReplay(body: unknown): boolean {
  if (body == null || typeof body === "string" || ArrayBuffer.isView(body)) return true;
  return [ArrayBuffer, Blob, FormData, URLSearchParams].some((type) => body instanceof type);
}

export class RequestPlan implements Plan<Response> {
  constructor(
    private readonly first: BalancedCall,
    private readonly original: Arguments,
    private readonly copy: Arguments,
    private readonly send: Transmit,
  ) {}

  async run(contender: Contender): Promise<Result<Response>> {
    const { isSecond, permit, signal } = contender;
    const [input, init] = isSecond ? this.copy : this.original;
    const call = isSecond ? this.first.another(permit) : this.first;
    try {
      const answer = await this.send(contender, call, input, withOptions(input, init, { signal }));
      const outcome = outcomeOfStatus(Number(property(answer, "status") ?? 200));
      return { outcome, answer, isError: false, deliver: () => answer };
    } catch (error) {
      const deliver = (): never => {
        throw error;
      };
      return { outcome: contender.reported ?? CANCELLED, answer: error, isError: true, deliver };
    }
  }

  findPlace(failure: Result<Response> | undefined): object | undefined {
    const { first } = this;
    if (!failure && acceptsStream(headerOf(this.copy[1]?.headers, "accept"))) return undefined;
    if (first.dialer) return first.hasAlternative() ? {} : undefined;
    // Another dispatcher may limit its connections, so the second attempt could wait for that of the first.
    return failure && (failure.isError || first.isReceived || !mayHoldConnection(failure.answer)) ? {} : undefined;
  }
}

/** The response of a mock has no URL. */
function mayHoldConnection(response: unknown): boolean {
  const bytes = Number(header(property(response, "headers"), "content-length") || Infinity);
  return text(response, "url") !== "" && bytes >= BUFFERED_BYTES;
}
