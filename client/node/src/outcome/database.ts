// Derives the codes of the error table from the errors of database drivers and ORMs.

import { namesOf, property, text } from "../base/shape";
import { outcomeOfCode, outcomeOfType } from "./codes";
import { mongoCode } from "./mongodb";
import { ABANDONED, CONNECT, type Outcome, TIMEOUT } from "./outcome";

/** The classes that identify a bare `code` as a SQLSTATE. */
const SQL_CLASSES = /^(0[28A]|2[1-8]|3[DF]|4[024]|5[34578]|HY|P0|XX)/;
const MALFORMED = /bind message| in message|invalid message format/;
/** SQLite's primary result codes, in the order of their numbers. */
const SQLITE_CODES = (
  "ok error internal perm abort busy locked nomem readonly interrupt ioerr corrupt notfound full cantopen protocol " +
  "empty schema toobig constraint mismatch misuse nolfs auth format range notadb"
).split(" ");

// pg, mysql2, ioredis and node-redis report timeouts and lost connections without a code.
const TIMEOUTS = [
  /^(Connection terminated due to connection timeout|Query read timeout|Command timed out|Connection timeout$)/,
  /^(timeout expired|Socket timeout)/,
];
const DISCONNECTS = [
  /^(Connection terminated unexpectedly|Client has encountered a connection error|Connection is closed\.)/,
  /^(Stream isn't writeable|Cluster isn't ready|Command aborted due to connection close)/,
  /^Can't (add new command when connection is|write) in closed state/,
  /^(Socket closed unexpectedly|The client is (offline|closed)|All the root nodes are unavailable)$/,
];

/** The classes of node-redis and Kysely, which set no `name`, and the codes that they stand for. */
const CLASSES = { WatchError: "conflict", NoResultError: "no_rows", TimeoutError: "timeout" };
const CLOSED_BY_CALLER =
  /^(Connection terminated$|Disconnects client$|The command was aborted|Command aborted while waiting)/;
/** A program's last calls get these while it shuts down. */
const USED_AFTER_CLOSE = /^(Client was closed and|Cannot use a pool after|Pool is closed\.)/;

/** Classifies one error, without its causes. Returns undefined if it is not recognized. */
export function outcomeOfDatabaseError(error: object): Outcome | undefined {
  const [name, code, message] = [text(error, "name"), text(error, "code"), text(error, "message")];
  if (/^PrismaClient(KnownRequest|UnknownRequest|Initialization)Error$/.test(name))
    return outcomeOfPrisma(error, message);
  if (name === "ReplyError") return outcomeOfRedis(error);
  if (code.includes("SQLITE_")) return outcomeOfSqlite(code, property(error, "errcode"));
  if (name === "SequelizeUniqueConstraintError") return withClass(outcomeOfType(error), "misuse");
  const ofMongo = mongoCode(error);
  if (ofMongo) return withClass(outcomeOfReply(ofMongo), ofMongo);

  const state = text(error, "sqlState") || text(error, "sqlstate");
  const isMysql = "sqlState" in error || /^(ER|CR)_/.test(code);
  const isPostgres = ("severity" in error && "routine" in error) || SQL_CLASSES.test(code);
  return (
    (isMysql ? outcomeOfMysql(Number(property(error, "errno")), state) : undefined) ??
    outcomeOfSqlstate(state || (isPostgres ? code : ""), message) ??
    // Prisma's driver adapters keep the server's error in these fields.
    outcomeOfServerCode(text(error, "originalCode"), text(error, "originalMessage")) ??
    (TIMEOUTS.some((pattern) => pattern.test(message)) ? TIMEOUT : undefined) ??
    (DISCONNECTS.some((pattern) => pattern.test(message)) ? CONNECT : undefined)
  );
}

/** Classifies the errors of drivers that have neither a `name` nor a code of their own. */
export function outcomeOfUnnamed(error: object): Outcome | undefined {
  const [names, message] = [namesOf(error), text(error, "message")];
  if (names.includes("ErrorReply")) return outcomeOfRedis(error);
  if (names.includes("TransactionRollbackError")) return { result: "ignored", kind: "rollback" };
  const code = Object.entries(CLASSES).find(([name]) => names.includes(name))?.[1];
  if (code) return outcomeOfCode(code);
  if (CLOSED_BY_CALLER.test(message)) return ABANDONED;
  return USED_AFTER_CLOSE.test(message) ? outcomeOfCode("misuse") : undefined;
}

/** Classifies a server's code. One without a rule is an answer of a healthy server. */
function outcomeOfReply(code: string, group?: string): Outcome {
  return outcomeOfCode(code, group) ?? { result: "ignored", kind: code };
}

/** Adds a name by which a policy can list the error. */
function withClass(outcome: Outcome | undefined, name: string): Outcome | undefined {
  if (!outcome || outcome === ABANDONED || name === outcome.kind) return outcome;
  return { ...outcome, classes: [...(outcome.classes ?? []), name] };
}

function outcomeOfMysql(number: number, state = ""): Outcome | undefined {
  // The other ranges belong to client libraries.
  const isFromServer = (number >= 1000 && number < 2000) || (number >= 3000 && number < 45_000);
  if (!isFromServer) return outcomeOfCode(`mysql_${number}`);
  const outcome = outcomeOfReply(`mysql_${number}`);
  return state && outcome.kind ? withClass(outcome, `sql_${state.toLowerCase()}`) : outcome;
}

function outcomeOfSqlstate(state: string, message: string): Outcome | undefined {
  if (!/^[\dA-Z]{5}$/.test(state) || state === "HY000") return undefined;
  const code = `sql_${state.toLowerCase()}`;
  // PostgreSQL has one code for a cancellation and a timeout. PgBouncer uses its code for wrong parameters for a lost server.
  if (state === "57014" && message.includes("user request")) return ABANDONED;
  if (state === "08P01" && MALFORMED.test(message)) return { result: "ignored", kind: code };
  return withClass(outcomeOfReply(code, code.slice(0, -3)), code);
}

function outcomeOfServerCode(code: string, message: string): Outcome | undefined {
  return /^\d{4}$/.test(code) ? outcomeOfMysql(Number(code)) : outcomeOfSqlstate(code, message);
}

/** Drivers name the result code, and `node:sqlite` gives its number. */
function outcomeOfSqlite(code: string, number: unknown): Outcome | undefined {
  const primary =
    typeof number === "number" ? number % 256 : SQLITE_CODES.indexOf(code.toLowerCase().split("_")[1] ?? "");
  const name = SQLITE_CODES[primary];
  return name ? withClass(outcomeOfReply(`sqlite_${primary}`), `sqlite_${name}`) : undefined;
}

/** The code of a reply is its first word. */
function outcomeOfRedis(error: object): Outcome {
  const message = text(error, "message");
  if (message.startsWith("ERR max number of clients")) return CONNECT;
  // The error of a transaction has those of its commands.
  const members = property(error, "previousErrors") ?? property(error, "replies");
  const replies = [message, ...(Array.isArray(members) ? members.map((member) => text(member, "message")) : [])];
  const codes = replies.flatMap((reply) => /^[A-Z]+\b/.exec(reply) ?? []).map((word) => `redis_${word.toLowerCase()}`);
  return outcomeOfReply(codes.find((code) => outcomeOfCode(code)) ?? codes[0] ?? "redis_err");
}

function outcomeOfPrisma(error: object, message: string): Outcome | undefined {
  const code = text(error, "code") || text(error, "errorCode");
  // Prisma quotes the server's code where it has none of its own.
  const quoted = /(?:Code: `|(?:Postgres|Mysql|Server)Error \{ code: "?)(\w{4,5})\b/.exec(message)?.[1];
  const fromServer = outcomeOfServerCode(quoted ?? text(property(error, "meta"), "code"), message);
  if (fromServer) return fromServer;
  if (/Can't reach database server|Server has closed the connection/.test(message)) return CONNECT;
  if (message.includes("Unable to start a transaction")) return outcomeOfCode("pool_timeout");
  if (message.includes("expired transaction")) return TIMEOUT;
  if (!/^P[12]\d{3}$/.test(code)) return undefined;
  const kind = `prisma_${code.toLowerCase()}`;
  // These are a failed raw query without a code, errors of the database or its adapter, and too many connections.
  const result = /^P20(10|35|36|37)$/.test(code) ? "failure" : "ignored";
  return withClass(outcomeOfType(error), kind) ?? { result, kind };
}
