// Guards calls with the circuit breakers of the host's breakerd agent.

export { Client, type ClientOptions, type Counters } from "./client";
export { guardRoute, type RouteOptions } from "./express";
export { type FetchOptions, guardFetch } from "./fetch";
export type { Logger } from "./link";
export { type Outcome, outcomeOfError, outcomeOfStatus } from "./outcome";
export { RejectedError, type Rejection } from "./rejected";
export { type Call, type GuardOptions, Service } from "./service";
export { FakeClient } from "./testing";
