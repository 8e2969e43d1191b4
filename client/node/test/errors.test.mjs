// Classifies the shared table's errors in the shapes that drivers and ORMs give them.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { outcomeOfError } from "breakerd";

const table = JSON.parse(readFileSync(new URL("../../../tests/data/outcomes.json", import.meta.url)));
const error = (fields) => Object.assign(new Error("failed"), fields);
const prisma = (code, more) => ({ name: "PrismaClientKnownRequestError", code, ...more });
class ErrorReply extends Error {}

const SHAPES = {
  sql: ({ sqlstate: code, message }) => [error({ code, message }), error(prisma("P2010", { message, meta: { code } }))],
  mysql: ({ number, sqlstate }) => [error({ errno: number, sqlState: sqlstate, code: "ER_LOCK_WAIT_TIMEOUT" })],
  redis: ({ reply }) => [error({ name: "ReplyError", message: reply }), new ErrorReply(reply)],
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
    [{ code: "SQLITE_CONSTRAINT_UNIQUE" }, "ignored", "sqlite_constraint"],
    [{ code: "ERR_SQLITE_ERROR", errcode: 2067 }, "ignored", "sqlite_constraint"],
    [{ code: "SQLITE_FULL" }, "failure", "Error"],
    [{ name: "SequelizeEmptyResultError" }, "ignored", "no_rows"],
    [{ name: "SequelizeOptimisticLockError" }, "ignored", "optimistic_lock"],
    [prisma("P2002"), "ignored", "prisma_p2002"],
    [prisma("P2025"), "ignored", "no_rows"],
    [prisma("P2024"), "timeout"],
    [prisma("P2037"), "failure", "prisma_p2037"],
    [prisma("P1001"), "failure", "connect"],
  ]) {
    const found = outcomeOfError(error(fields));
    assert.deepEqual([found.result, found.kind], [result, kind], JSON.stringify(fields));
  }
});

test("a policy can still match an ignored database error by its name and code", () => {
  assert.deepEqual(outcomeOfError(error({ name: "error", code: "23505" })).classes, ["error", "23505", "Error"]);
});
