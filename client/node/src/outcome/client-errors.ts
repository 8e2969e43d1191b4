// Recognizes a full connection pool and missing credentials where they have no type of their own.

import { property, text } from "../base/shape";
import { outcomeOfCode } from "./codes";
import type { Outcome } from "./outcome";

/** Of pg-pool, mysql2, node-redis, and a bulk write of MongoDB. */
const FULL_POOLS = [
  /^timeout exceeded when trying to connect$/,
  /^(No connections available|Queue limit reached)\.$/,
  /^Timeout waiting for a client after \d+ms$/,
  /^Timed out while checking out a connection from connection pool$/,
];

export function outcomeOfClientError(error: object): Outcome | undefined {
  if (isFullPool(error)) return outcomeOfCode("pool_timeout");
  return lacksCredentials(error) ? outcomeOfCode("no_credentials") : undefined;
}

function isFullPool(error: object): boolean {
  const message = text(error, "message");
  // Any other cause has the message of a failed attempt to connect.
  if (message.startsWith("Knex: Timeout acquiring a connection"))
    return ["", "operation timed out for an unknown reason"].includes(text(property(error, "cause"), "message"));
  return FULL_POOLS.some((pattern) => pattern.test(message));
}

/** Recognizes the default chains of Azure and Google. */
function lacksCredentials(error: object): boolean {
  const members = property(error, "errors");
  if (text(error, "name") === "AggregateAuthenticationError" && Array.isArray(members))
    return members.every((member) => text(member, "name") === "CredentialUnavailableError");
  return text(error, "message").startsWith("Could not load the default credentials.");
}
