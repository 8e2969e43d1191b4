/** Describes why a call was rejected. A rejected call is never sent. */
export interface Rejection {
  /** The service whose breaker rejected the call: the one called, or an ancestor. */
  readonly service: string;
  /** The state of that breaker, such as `open`, `half_open` or `ramping`. */
  readonly state: string;
  /** Identifies the reason, such as `failure_rate` or `rate_limited`. */
  readonly code: string;
  /** A human-readable description of the reason. */
  readonly reason: string;
  /**
   * What the rejection is based on: `own` for this host's calls, `cluster` for the calls of this host and its peers,
   * `hearsay` for the peers' reports alone, or `operator` for an override or a drill.
   */
  readonly evidence: string;
  /** The milliseconds until the call may be retried, if known. */
  readonly retryAfterMs: number | undefined;
}

/** The error of a call that a breaker has rejected. */
export class RejectedError extends Error implements Rejection {
  override readonly name = "RejectedError";
  readonly service: string;
  readonly state: string;
  readonly code: string;
  readonly reason: string;
  readonly evidence: string;
  readonly retryAfterMs: number | undefined;

  constructor(rejection: Rejection) {
    super(`calls to ${rejection.service} are rejected: ${rejection.reason}`);
    this.service = rejection.service;
    this.state = rejection.state;
    this.code = rejection.code;
    this.reason = rejection.reason;
    this.evidence = rejection.evidence;
    this.retryAfterMs = rejection.retryAfterMs;
  }
}

/** Returns a rejection as the error of a refused connection. */
export function refusalOf(rejection: RejectedError): RejectedError {
  return Object.assign(new RejectedError(rejection), {
    // The OpenAI SDK drops a cause whose message mentions a timeout, as a reason may.
    message: "connect ECONNREFUSED: a circuit breaker has rejected the call",
    code: "ECONNREFUSED",
    syscall: "connect",
    cause: rejection,
  });
}
