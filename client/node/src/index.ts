// Guards calls with the circuit breakers of the host's breakerd agent.

export { type AgentOptions, guardAgent } from "./agent";
export { Client, type ClientOptions, type Counters, type ServiceOptions } from "./client";
export { outcomeOfError, rejectionOf } from "./outcome/errors";
export type { BreakerEvent, State } from "./events";
export { guardRoute, type RouteOptions } from "./express";
export type { Answer } from "./cache/fallback";
export { type FetchOptions, guardFetch, type RepeatableInit } from "./fetch";
export type { LocalBreakerOptions } from "./local";
export type { Logger } from "./base/log";
export { type Outcome, outcomeOfStatus } from "./outcome/outcome";
export { RejectedError, type Rejection } from "./outcome/rejected";
export type { RetryOptions } from "./retries";
export { withRequest } from "./pool/scope";
export { requestScope } from "./scope-middleware";
export { type Call, type ChooseOptions, type GuardOptions, Service } from "./service";
export { FakeClient } from "./testing";
export type { WaitOptions } from "./wait-option";
