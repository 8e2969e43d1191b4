// Classifies the shared table's errors in the shapes that drivers and ORMs give them.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { FakeClient, outcomeOfError } from "breakerd";

const table = JSON.parse(readFileSync(new URL("../../../../tests/data/outcomes.json", import.meta.url)));
const error = (fields) => Object.assign(new Error("failed"), fields);
const prisma = (code, more) => ({ name: "PrismaClientKnownRequestError", code, ...more });
class ErrorReply extends Error {}

const SHAPES = {
  sql: ({ sqlstate: code, message }) => [error({ code, message }), error(prisma("P2010", { message, meta: { code } }))],
  mysql: ({ number, sqlstate }) => [error({ errno: number, sqlState: sqlstate, code: "ER_LOCK_WAIT_TIMEOUT" })],
  sqlite: ({ code, name }) => [error({ code: name }), error({ code: "ERR_SQLITE_ERROR", errcode: code })],
  redis: ({ reply }) => [error({ name: "ReplyError", message: reply }), new ErrorReply(reply)],
  mongodb: ({ code }) => [
    error({ name: "MongoServerError", code }),
    error({ name: "MongoBulkWriteError", code: 64, writeErrors: [{ code }, { code: 1 }] }),
    error({ name: "MongoClientBulkWriteError", writeErrors: new Map(), writeConcernErrors: [{ code }] }),
  ],
  aws: ({ code, status }) => [
    error({ name: code, $metadata: { httpStatusCode: status } }),
    error({ code, statusCode: status, retryable: true }),
  ],
};
const WRAPPERS = [
  (cause) => cause,
  (cause) => new Error("Failed query: select timeout", { cause }),
  (original) => error({ name: "SequelizeConnectionError", original }),
  (driverError) => error({ name: "QueryFailedError", driverError }),
];

for (const [section, shapes] of Object.entries(SHAPES)) {
  test(`${section} errors count as the table says`, () => {
    for (const row of table[section]) {
      for (const found of shapes(row).flatMap((shape) => WRAPPERS.map((wrap) => outcomeOfError(wrap(shape)))))
        assert.deepEqual([found.result, found.kind], [row.outcome, row.kind], JSON.stringify(row));
    }
  });
}

test("errors without a server's code", () => {
  for (const [fields, result, kind] of [
    [{ code: "EPIPE", errno: -32 }, "failure", "connect"],
    [{ code: "E2BIG" }, "failure", "Error"],
    [{ code: "50001" }, "failure", "Error"],
    [{ sqlState: "HY000" }, "failure", "Error"],
    [{ message: "ERROR in the service" }, "failure", "Error"],
    [{ name: "ReferenceError", message: "timeout is not defined" }, "failure", "ReferenceError"],
    [{ message: "the request timed out" }, "timeout"],
    [{ code: "ERR_CANCELED", config: { signal: { reason: { name: "TimeoutError" } } } }, "timeout"],
    [{ code: "ERR_CANCELED", config: { signal: AbortSignal.abort() } }, "abandoned"],
    [{ code: "PROTOCOL_CONNECTION_LOST" }, "failure", "connect"],
    [{ name: "SequelizeEmptyResultError" }, "ignored", "no_rows"],
    [{ name: "SequelizeOptimisticLockError" }, "ignored", "conflict"],
    [prisma("P2002"), "ignored", "constraint"],
    [prisma("P2000"), "ignored", "prisma_p2000"],
    [prisma("P2025"), "ignored", "no_rows"],
    [prisma("P2024"), "timeout", "pool_timeout"],
    [{ message: "Queue limit reached." }, "timeout", "pool_timeout"],
    [{ message: "Knex: Timeout acquiring a connection." }, "timeout", "pool_timeout"],
    [{ name: "MongoWaitQueueTimeoutError", cause: { name: "TimeoutError" } }, "timeout", "pool_timeout"],
    [{ name: "MongoWaitQueueTimeoutError", cause: { code: "ECONNREFUSED" } }, "failure", "connect"],
    [{ name: "MongoServerSelectionError", code: 2 }, "failure", "MongoServerSelectionError"],
    [{ name: "ValidationError" }, "failure", "ValidationError"],
    [{ name: "CredentialsProviderError", cause: { code: "EHOSTUNREACH" } }, "ignored", "no_credentials"],
    [prisma("P2037"), "failure", "prisma_p2037"],
    [prisma("P1001"), "failure", "connect"],
  ]) {
    const found = outcomeOfError(error(fields));
    assert.deepEqual([found.result, found.kind], [result, kind], JSON.stringify(fields));
  }
});

test("Mongoose's own errors are answers, unless it has no connection", () => {
  class MongooseError extends Error {}
  const kinds = { ValidationError: "misuse", DocumentNotFoundError: "no_rows", MongooseError: "MongooseError" };
  for (const [name, kind] of Object.entries(kinds))
    assert.equal(outcomeOfError(Object.assign(new MongooseError(), { name })).kind, kind);
});

test("a policy can still match an ignored database error by its name and code", () => {
  assert.deepEqual(outcomeOfError(error({ name: "error", code: "23505" })).classes, ["error", "23505", "Error"]);
});

test("a policy can still match the kinds of earlier releases", () => {
  for (const [fields, kind] of [
    [{ code: "SQLITE_CONSTRAINT_UNIQUE" }, "sqlite_constraint"],
    [{ code: "ERR_SQLITE_ERROR", errcode: 8 }, "sqlite_readonly"],
    [{ name: "SequelizeOptimisticLockError" }, "optimistic_lock"],
    [{ name: "SequelizeUniqueConstraintError" }, "misuse"],
    [prisma("P2002"), "prisma_p2002"],
  ])
    assert.ok(outcomeOfError(error(fields)).classes.includes(kind), kind);
});

test("a framework's control flow is not counted, and runs no fallback", async () => {
  const fake = new FakeClient();
  const pay = fake.service("pay");
  for (const thrown of [
    error({ digest: "NEXT_REDIRECT;replace;/login;307;" }),
    error({ digest: "NEXT_HTTP_ERROR_FALLBACK;404" }),
    error({ name: "DelayedError", cause: error({ code: "ECONNRESET" }) }),
    error({ name: "RateLimitError", message: "bullmq:rateLimitExceeded" }),
  ]) {
    await assert.rejects(
      pay.guard(() => Promise.reject(thrown), { fallback() {} }),
      thrown,
    );
    assert.equal(await pay.shouldRetry()(thrown), false);
  }
  assert.deepEqual(fake.outcomes("pay"), []);
  assert.equal(outcomeOfError(error({ name: "RateLimitError" })).result, "failure");
});
