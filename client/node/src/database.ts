// Classifies the errors of database drivers and ORMs, as tests/data/outcomes.json specifies.

import { ABANDONED, CONNECT, type Outcome, TIMEOUT } from "./outcome";
import { property, text } from "./shape";

const MYSQL_FAILURES = [1021, 1030, 1037, 1040, 1041, 1047, 1053, 1114, 1135, 1203, 1226, 1927];
const MYSQL_DISCONNECTS = [2002, 2003, 2005, 2006, 2013, 2055];
const MYSQL_TIMEOUTS = [1969, 3024];
const MYSQL_INTERRUPTED = 1317;
/** The classes that identify a bare `code` as a SQLSTATE. */
const SQL_CLASSES = /^(0[28A]|2[1-8]|3[DF]|4[024]|5[34578]|HY|P0|XX)/;
const MALFORMED = /bind message| in message|invalid message format/;
const SQL_FAILURES = /^(?!53400|57P05)(53|57|58|XX|HY001)/;
/** By the primary result code. */
const SQLITE_MISTAKES = { error: 1, readonly: 8, toobig: 18, constraint: 19, mismatch: 20, misuse: 21, range: 25 };
const REDIS_FAILURES = ["BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "MISCONF", "NOREPLICAS", "OOM"];

const NO_ROWS: Outcome = { result: "ignored", kind: "no_rows" };
const CONFLICT: Outcome = { result: "ignored", kind: "optimistic_lock" };
const MISUSE: Outcome = { result: "ignored", kind: "misuse" };

/** Errors that have no code from the server, by their class, `name` or `code`. */
const BY_NAME: readonly (readonly [RegExp, Outcome])[] = [
  [/^(SequelizeEmptyResult|EntityNotFound|NoResult|QueryResult)Error$/, NO_ROWS],
  [/^((Sequelize)?OptimisticLock(VersionMismatch)?|Watch)Error$/, CONFLICT],
  [/^TransactionRollbackError$/, { result: "ignored", kind: "rollback" }],
  [/^Sequelize(Validation|UniqueConstraint|Association|EagerLoading|Instance|Query|Scope|BulkRecord)Error$/, MISUSE],
  [/^(PrismaClientValidationError|EntityPropertyNotFoundError)$/, MISUSE],
  [/^(UNDEFINED_VALUE|NOT_TAGGED_CALL|UNSAFE_TRANSACTION|MAX_PARAMETERS_EXCEEDED)$/, MISUSE],
  [/^(Timeout(Read)?|(Connection|Socket)Timeout|SequelizeConnection(TimedOut|AcquireTimeout))Error$/, TIMEOUT],
  [/^(SocketClosedUnexpectedly|ClientOffline|ClientClosed|RootNodesUnavailable)Error$/, CONNECT],
  [/^(MaxRetriesPerRequest|ClusterAllFailed|Sequelize(Connection(Refused)?|HostNot\w+))Error$/, CONNECT],
  [/^(PROTOCOL_CONNECTION_LOST|PROTOCOL_ENQUEUE_AFTER_FATAL_ERROR|POOL_NONEONLINE|CONNECTION_CLOSED)$/, CONNECT],
];

/** pg, mysql2, ioredis and some ORMs throw plain errors, which only their messages tell apart. */
const BY_MESSAGE: readonly (readonly [RegExp, Outcome])[] = [
  [/^(Connection terminated due to connection timeout|Query read timeout|Command timed out)/, TIMEOUT],
  [/^(timeout expired|timeout exceeded when trying to connect|Socket timeout)/, TIMEOUT],
  [/^(Connection terminated unexpectedly|Client has encountered a connection error|Connection is closed\.)/, CONNECT],
  [/^(Stream isn't writeable|Cluster isn't ready|Command aborted due to connection close)/, CONNECT],
  [/^Can't (add new command when connection is|write) in closed state/, CONNECT],
  [/^(Connection terminated$|Disconnects client$|The command was aborted|Command aborted while waiting)/, ABANDONED],
  [/^(Client was (closed and|passed a null)|Client has already been connected|Cannot use a pool after)/, MISUSE],
  [/^(A query must have either|Query values must be|Prepared statements must be|Release called on client)/, MISUSE],
  [/^(Bind parameters must|Pool is closed\.|Connection in subscriber mode|"arguments\[\d+\]" must be of type)/, MISUSE],
  [/^(Undefined binding\(s\) detected|WHERE parameter "[^"]*" has invalid)/, MISUSE],
  [/^(Do not know how to serialize a BigInt|Converting circular structure|circular reference detected)/, MISUSE],
  [/^Socket already opened$/, MISUSE],
];

/** A stack whose first frame with a file is where node-redis or ioredis encodes the arguments of a command. */
const COMMAND_BUILDERS = /^[^/]*(\/\S*)?\/(@redis\/client\/dist\/lib\/commands\/|ioredis\/built\/Command\.js)/;

/** Classifies one error, without its causes. Returns undefined if it is not recognized. */
export function outcomeOfDatabaseError(error: object, names: readonly string[]): Outcome | undefined {
  const [code, message] = [text(error, "code"), text(error, "message")];
  if (/^PrismaClient(KnownRequest|UnknownRequest|Initialization)Error$/.test(text(error, "name")))
    return outcomeOfPrisma(error, message);
  if (names.includes("ReplyError") || names.includes("ErrorReply")) return outcomeOfRedis(error, message);
  if (code.includes("SQLITE_")) return outcomeOfSqlite(code, Number(property(error, "errcode")));

  const state = text(error, "sqlState") || text(error, "sqlstate");
  const isMysql = "sqlState" in error || /^(ER|CR)_/.test(code);
  const isPostgres = ("severity" in error && "routine" in error) || SQL_CLASSES.test(code);
  return (
    (isMysql ? outcomeOfMysql(Number(property(error, "errno")), state) : undefined) ??
    outcomeOfSqlstate(state || (isPostgres ? code : ""), message) ??
    // Prisma's driver adapters keep the server's error in these fields.
    outcomeOfServerCode(text(error, "originalCode"), text(error, "originalMessage")) ??
    BY_NAME.find(([pattern]) => names.some((name) => pattern.test(name)))?.[1] ??
    BY_MESSAGE.find(([pattern]) => pattern.test(message))?.[1] ??
    (isRefusedArgument(error) ? MISUSE : undefined)
  );
}

/** Whether a driver has failed to encode an argument. Postgres.js replaces the stack, and attaches the query. */
function isRefusedArgument(error: object): boolean {
  if (!["TypeError", "RangeError"].includes(text(error, "name"))) return false;
  return ("query" in error && "args" in error) || COMMAND_BUILDERS.test(text(error, "stack"));
}

function outcomeOfMysql(number: number, state = ""): Outcome | undefined {
  if (MYSQL_DISCONNECTS.includes(number)) return CONNECT;
  if (MYSQL_TIMEOUTS.includes(number)) return TIMEOUT;
  if (number === MYSQL_INTERRUPTED) return ABANDONED;
  // The other ranges belong to client libraries.
  const isFromServer = (number >= 1000 && number < 2000) || (number >= 3000 && number < 45_000);
  if (!isFromServer) return undefined;
  const classes = state ? [`sql_${state.toLowerCase()}`] : [];
  return { result: MYSQL_FAILURES.includes(number) ? "failure" : "ignored", kind: `mysql_${number}`, classes };
}

function outcomeOfSqlstate(state: string, message: string): Outcome | undefined {
  if (!/^[\dA-Z]{5}$/.test(state) || state === "HY000") return undefined;
  const kind = `sql_${state.toLowerCase()}`;
  if (state === "57014" && message.includes("user request")) return ABANDONED;
  if (state === "57014" || state.startsWith("HYT")) return { ...TIMEOUT, classes: [kind] };
  // PostgreSQL uses 08P01 for wrong parameters or a NUL in a statement, and PgBouncer for a lost server.
  const isMalformed = state === "08P01" && MALFORMED.test(message);
  if (state.startsWith("08") && !isMalformed) return { ...CONNECT, classes: [kind] };
  return { result: SQL_FAILURES.test(state) ? "failure" : "ignored", kind };
}

function outcomeOfServerCode(code: string, message: string): Outcome | undefined {
  return /^\d{4}$/.test(code) ? outcomeOfMysql(Number(code)) : outcomeOfSqlstate(code, message);
}

/** Drivers name the result code, and `node:sqlite` gives its number. */
function outcomeOfSqlite(code: string, number: number): Outcome | undefined {
  const mistake = Object.entries(SQLITE_MISTAKES).find(
    ([name, primary]) => primary === number % 256 || code.toLowerCase().startsWith(`sqlite_${name}`),
  );
  return mistake && { result: "ignored", kind: `sqlite_${mistake[0]}` };
}

function outcomeOfRedis(error: object, message: string): Outcome {
  // The error of a transaction has those of its commands.
  const members = property(error, "previousErrors") ?? property(error, "replies");
  const replies = [message, ...(Array.isArray(members) ? members.map((member) => text(member, "message")) : [])];
  const prefixes = replies.flatMap((reply) => /^[A-Z]+\b/.exec(reply) ?? []);
  if (message.startsWith("ERR max number of clients")) return CONNECT;
  const failure = prefixes.find((prefix) => REDIS_FAILURES.includes(prefix));
  return { result: failure ? "failure" : "ignored", kind: `redis_${(failure ?? prefixes[0] ?? "err").toLowerCase()}` };
}

function outcomeOfPrisma(error: object, message: string): Outcome | undefined {
  const code = text(error, "code") || text(error, "errorCode");
  // Prisma quotes the server's code where it has none of its own.
  const quoted = /(?:Code: `|(?:Postgres|Mysql|Server)Error \{ code: "?)(\w{4,5})\b/.exec(message)?.[1];
  const fromServer = outcomeOfServerCode(quoted ?? text(property(error, "meta"), "code"), message);
  if (fromServer) return fromServer;
  if (/^P10(01|11|17)$/.test(code) || /Can't reach database server|Server has closed the connection/.test(message))
    return CONNECT;
  if (/^P(1002|1008|2024|6004)$/.test(code) || /Unable to start a transaction|expired transaction/.test(message))
    return TIMEOUT;
  if (code === "P2025") return NO_ROWS;
  if (!/^P[12]\d{3}$/.test(code)) return undefined;
  // These are a failed raw query without a code, errors of the database or its adapter, and too many connections.
  return { result: /^P20(10|35|36|37)$/.test(code) ? "failure" : "ignored", kind: `prisma_${code.toLowerCase()}` };
}
