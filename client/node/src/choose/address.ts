// Finds what may be shown of a list's entry. `tests/data/instance_names.json` has examples.
//
// Names reach other hosts, so an entry is shown only in a form that is known to be safe, and never by removing what
// looks secret. A string with a second reading has no address. All five libraries have the same functions.

import { createHash } from "node:crypto";

type Pair = [key: string, value: string];

const SPACES = " \t\n\v\f\r";
const CLOSERS: Record<string, string> = { "'": "'", '"': '"', "{": "}" };
/** Of 100 paths on one host, two have the same hash in one list of a million. */
const HASH_DIGITS = 8;
/** More than any driver has keys. It bounds the cost of reading a list. */
const PAIRS_MAX = 256;
/** Of a label. A host, port, user and password are four. */
const WORDS_MAX = 3;
/** The characters of a name, as the inside of a class. They lack the punctuation that separates fields. */
const NAME = String.raw`\w.*+~$(){}\-\x80-\uffff`;
const IPV4 = String.raw`\d{1,3}(?:\.\d{1,3}){3}`;
const PORT = "(?::[0-9]{1,5})";
const HEX = "[0-9A-Fa-f]";
const BRACKETED = String.raw`\[[0-9A-Fa-f:.]*(?:%[${NAME}]*)?\]`;
const SCHEME = /^ *[\w+.:-]*:\/\//;
const WORD = new RegExp(String.raw`^[${NAME}[\]\\]+$`);
const GROUPED = new RegExp(`^[${NAME}]+/[${NAME}]+$`);
const ENDS_WITH_PORT = new RegExp(`${PORT}$`);
const HOST = new RegExp(
  `^(?:(?:tcp|dns|ipv4|ipv6|unix|unix-abstract):)?(?:[${NAME}]*|%2[Ff][${NAME}%]*|${BRACKETED})${PORT}?$`,
);
const HEX_GROUPS = new RegExp(`^(?:${HEX}{0,4}:){2,8}(?:${HEX}{0,4}|[0-9]{5}|${IPV4})(?:%[${NAME}]+)?${PORT}?$`);
/** A host that cannot be a user's name. */
const LITERAL = new RegExp(`^(?:${IPV4}|${BRACKETED}|localhost)${PORT}?$`, "i");
/** Words that are a printed structure or a header's value, or have a domain or a port among them. */
const NO_LABEL = /^[[{(]|^(?:bearer|basic) |\.[a-z]| \d{2,5} /i;
/** As in proxy lists and `.pgpass`, whose host can be a socket's directory, and whose port can be `*`. */
const RECORD_HOST = String.raw`${BRACKETED}|/[${NAME}/]*|[${NAME}]+|(?:${HEX}{0,4}\\?:){2,7}?${HEX}{1,4}`;
const COLON_FIELDS = new RegExp(`^((?:${RECORD_HOST})(?:${PORT}|:[*])):[^:/?#,]*:`);
const ADDRESS_FIELDS = new RegExp(`^:(?:[[]|${IPV4}:|[^:]*${PORT}(?:[/?#${SPACES}]|$))`);
/** Text before an `@` that is the start of a structure, header or record, whose password has the `@`. */
const FIELD_START = new RegExp(`^(?:[[{(]|${IPV4}:|[^:/]*(?:[|,;${SPACES}]|: |${PORT}[:|,;${SPACES}]))`);
/** Schemes whose path is a database, an index, a virtual host, a socket or a gRPC target. */
const SCHEMES =
  "postgres|postgresql|pgsql|cockroachdb|redshift|mysql|mysqlx|mariadb|sqlserver|mssql|oracle|db2|clickhouse" +
  "|snowflake|trino|presto|sqlite|redis|rediss|redis-sentinel|valkey|valkeys|memcached|mongodb|cassandra" +
  "|couchbase|couchbases|neo4j|bolt|amqp|amqps|kafka|nats|unix|ipc|dns|xds|passthrough";
/** Those URLs, names with colons, sockets, the forms of Go's MySQL driver and Oracle, and `host;key=value`. */
const CONNECTION = new RegExp(
  String.raw`^(?: *(?:${SCHEMES})(?:\+[\w+.-]*)?://| *(?:jdbc|r2dbc|sqlite|unix|unix-abstract):|arn:aws|[.~]{0,2}/[^/]` +
    String.raw`|[${NAME}/]*\.sock$|(?:.*@)?(?:(?:tcp[46]?|unix|cloudsql[a-z-]*)\(|\( *[a-z_]+ *=)` +
    `|(?:${SCHEME.source})?[^/?#;@,]*;[^/]*$)`,
  "is",
);
const COLON_NAME = /^(?:jdbc:|r2dbc:|sqlite:|arn:aws)/;
const ORACLE = /^ *(?:jdbc:|r2dbc:)?oracle/i;
/** Oracle's `user/password@`. A password with a slash looks like a path, so it needs quotes or the usual port. */
const ORACLE_LOGIN = /^[\w$#]+\/(?:"[^"]*"@|[^/]*@|[^@]*@.*:152\d)/s;
/** The only keys whose values are shown, by their letters. */
const KEYS = {
  host: [
    ...["host", "hostname", "hostaddr", "server", "servername", "datasource", "address", "addr", "networkaddress"],
    ...["failoverpartner", "instancename", "cloudsqlinstance", "service", "socket", "socketpath", "unixsocket"],
  ],
  port: ["port", "portnumber"],
  path: ["dbname", "database", "databasename", "initialcatalog", "servicename"],
};

/** Returns `host:port/database`, `host:port~hash` or a label. It is empty if the entry has no safe form. */
export function addressOf(text: string): string {
  const ofRecord = addressOfRecord(text);
  if (ofRecord !== undefined) return ofRecord;
  let address = until(splitScheme(text)[1], "?#");
  const isPlain = !has(text, "@=");
  if (isPlain && (isLabel(text) || isAddress(trimEnd(address, "/")))) return trim(address, "/") || "_";
  const isList = text.includes("=") && !has(until(text, "="), ":/@?(");
  const isLogin = ORACLE_LOGIN.test(text) && !LITERAL.test(until(text, "/"));
  if (!(isList || isLogin || CONNECTION.test(text))) return readOtherUrl(text);
  if (count(text, "=") > PAIRS_MAX) return "";
  if (!isPlain) address = (isList ? readList(text) : readUrl(text)) ?? "";
  // Without a scheme, only a socket has several segments.
  if ((isList || isLogin) && !/^[/.]/.test(address) && count(trim(address, "/"), "/") > 1) return "";
  return isLocation(text, address, isLogin || ORACLE.test(text)) ? address : "";
}

/** Reads `host:port` with two or more further fields. Returns undefined for other forms, and "" without an address. */
export function addressOfRecord(text: string): string | undefined {
  const rest = text.startsWith("://", text.indexOf(":")) ? splitScheme(text)[1] : text;
  const address = COLON_FIELDS.exec(rest)?.[1];
  if (!address || isIpv6(until(rest, "%/?#"))) return undefined;
  // This could also be `user:password@host` or `user:password:host:port`.
  return text.includes("@") || (ADDRESS_FIELDS.test(rest.slice(address.length)) && !LITERAL.test(address))
    ? ""
    : address;
}

/** Whether it is `group/name`, or a few words that are not an address with its credentials. */
function isLabel(text: string): boolean {
  if (text.includes("/"))
    return GROUPED.test(text) && !until(text, "/").includes(".") && !LITERAL.test(until(text, "/"));
  const words = piecesOf(text, SPACES);
  if (words.length > WORDS_MAX || !words.every((word) => WORD.test(word))) return false;
  return words.length <= 1 || !(NO_LABEL.test(words.join(" ")) || words.some((word) => LITERAL.test(word)));
}

/** Whether it is a host, a host beside its port, or a list of which no item could be a password. */
function isAddress(text: string): boolean {
  const items = piecesOf(text, `,;${SPACES}`).map((item) => splitScheme(item)[1]);
  if (!items.every(isHost)) return false;
  const isPair = items.length === 2 && ENDS_WITH_PORT.test(items.join(":"));
  return items.length <= 1 || isPair || items.every((item) => ENDS_WITH_PORT.test(item) || LITERAL.test(item));
}

/** Whether a connection string's address has only hosts, ports and names. */
function isLocation(text: string, address: string, isOracle: boolean): boolean {
  const fields = trimEnd(address, "/").split(":");
  // Oracle's SID or kind of server follows the port.
  if (isOracle && text.includes("@") && fields.length > 2 && isHost(fields.at(-1) ?? "")) fields.pop();
  const hasColons = /cloudsql/i.test(text) || (COLON_NAME.test(address) && !isOracle);
  const pieces = piecesOf(fields.join(":"), hasColons ? "/,():" : "/,()");
  return pieces.every((piece) => isHost(piece) || isHost(piece.replace(/[%\\]/g, "_")));
}

function isHost(text: string): boolean {
  return HOST.test(text) || isIpv6(text);
}

function isIpv6(text: string): boolean {
  return HEX_GROUPS.test(text) && (text.includes("::") || count(text, ":") >= 5);
}

/** Reads a URL whose path may hold a key, so that only its hash is shown. */
function readOtherUrl(text: string): string {
  const rest = splitScheme(text)[1].replace(/^\/\//, "");
  const authority = until(rest, "/?#");
  const at = authority.lastIndexOf("@");
  const [credentials, host, tail] = [
    authority.slice(0, Math.max(at, 0)),
    authority.slice(at + 1),
    rest.slice(authority.length),
  ];
  const path = trim(until(tail, "?#"), "/");
  if (!isAddress(host) || FIELD_START.test(credentials)) return "";
  // Before a later `@`, the host could be a user's name or a part of a password.
  const isOnlyHost = at < 0 && (LITERAL.test(host) || (host.includes(".") && !host.includes(":")));
  const isUncertain = (tail.includes("@") && !isOnlyHost) || mayHaveParameter(credentials);
  if (path) return isUncertain ? hashOf(`${host}/${path}`) : host + hashOf(path);
  return isUncertain || (tail.includes(",") && tail.includes("://")) ? "" : host;
}

function hashOf(path: string): string {
  // Python and Java encode a lone surrogate as a question mark.
  const hash = createHash("sha256").update(path.replace(/\p{Cs}/gu, "?"));
  return `~${hash.digest("hex").slice(0, HASH_DIGITS)}`;
}

/** Reads `key=value` pairs. The first value shows whether semicolons or spaces separate them. */
function readList(text: string): string | undefined {
  const [key, rest] = split(text, "=");
  // A password in the first place could fake either separator.
  if (isPassword(key) && rest.includes(";") && has(rest, SPACES)) return undefined;
  return join("", quotedPairs(text, until(rest, "=").includes(";") || !rest.includes("=") ? ";" : SPACES));
}

/** Reads `[scheme://][credentials@]location`. */
function readUrl(text: string): string | undefined {
  const [scheme, rest] = splitScheme(text);
  const at = rest.lastIndexOf("@");
  if (at < 0 || (scheme && hasAtInParameters(scheme, rest))) return readLocation(scheme, rest);
  const credentials = rest.slice(0, at);
  const location = splitScheme(rest.slice(at + 1))[1].replace(/^\/\//, "");
  if (mayHaveParameter(credentials) || FIELD_START.test(credentials) || mayHaveHost(scheme, credentials, location))
    return undefined;
  return readLocation(scheme, location);
}

/** Whether each `@` belongs to a parameter, as in `db/shop?password=p@ss`. */
function hasAtInParameters(scheme: string, rest: string): boolean {
  const [before = "", ...pieces] = rest.split("@");
  const address = until(before, "?;");
  // A colon could begin a password, but JDBC drivers read a number after it as the port.
  const isJdbc = scheme.startsWith("jdbc:") && !/:(?![0-9]+(?:[,/]|$))/.test(address);
  return (
    (isJdbc || count(scheme + address, ":") === 1) &&
    /user=|password=/.test(before.slice(address.length)) &&
    !pieces.some((piece) => has(until(piece, "?;&"), ":/("))
  );
}

/** Whether an `=` could follow a key, so that the text after the `@` is the rest of its value. */
function mayHaveParameter(credentials: string): boolean {
  if (!credentials.includes("=")) return false;
  const before = credentials.slice(0, credentials.lastIndexOf("="));
  return !until(before, "=").includes(":") || count(before, ":") > 1 || has(before, `?&;,(${SPACES}`);
}

/** Whether the credentials could be an address, as in `db:80/users/a@b`. */
function mayHaveHost(scheme: string, credentials: string, location: string): boolean {
  const hasPort = !credentials.includes("=") && /:[0-9]/.test(until(location, "/?#;"));
  return credentials.split("@").some((piece, index) => {
    const host = until(piece, `/?#;,${SPACES}`);
    const next = piece.charAt(host.length);
    if (!next) return false;
    if (host.includes(":")) return /(:[0-9]+|[)\]])$/.test(host) || (host.endsWith(":") && next === "/");
    // A bare word gives way to a host with a port, as in `scott/tiger@db:1521`, unless it follows the scheme.
    return !(hasPort && host && "/?#".includes(next) && (index > 0 || !scheme));
  });
}

/** Reads an address with its parameters, or Oracle's `(KEY=value)` descriptor. */
function readLocation(scheme: string, text: string): string | undefined {
  const address = until(text, "?#;");
  const parameters = text.slice(address.length);
  if (text.startsWith("(")) return parameters ? undefined : join("", plainPairs(text.split(/[()]/)));
  // Further URLs may follow the parameters of the first.
  if (parameters.includes(",") && parameters.includes("://")) return undefined;
  if (parameters.startsWith(";")) return join(address, quotedPairs(parameters, ";"));
  return join(address, scheme.startsWith("http") ? [] : plainPairs(parameters.split("&")));
}

/** Adds the hosts, ports and paths among the pairs to an address, which may be empty. */
function join(start: string, pairs: Pair[] | undefined): string | undefined {
  if (!pairs) return undefined;
  const [host, path] = split(start, "/");
  const found = { host, port: "", path };
  let followsPassword = false;
  for (const [key, value] of pairs) {
    if (isPassword(key)) followsPassword = true;
    // The list has another separator, so the next pairs may be parts of this password.
    else if (value.includes("=") && isPassword(value)) return undefined;
    const field = (["host", "port", "path"] as const).find((field) => KEYS[field].includes(letters(key)));
    if (!field || !value) continue;
    // A second value could be the rest of a password that lacks its quotes.
    if (found[field] && followsPassword) return undefined;
    found[field] += found[field] ? `,${value}` : value;
  }
  if (!trim(found.host, "/") || /[^0-9,]/.test(found.port)) return undefined;
  return found.port ? `${found.host}:${found.port}/${found.path}` : `${found.host}/${found.path}`;
}

function plainPairs(pieces: string[]): Pair[] {
  return pieces.map((piece) => split(piece, "=")).map(([key, value]) => [key, trim(value, SPACES)]);
}

/** Splits a list whose values may be quoted, unless it is malformed. */
function quotedPairs(list: string, separators: string): Pair[] | undefined {
  const pairs: Pair[] = [];
  let text = list;
  while ((text = trimStart(text, separators + SPACES))) {
    const [before, after] = split(text, "=");
    const [key, rest] = [trim(before, SPACES), trimStart(after, SPACES)];
    if (!key || before === text || has(key, `${separators}'"{}`)) return undefined;
    const closer = CLOSERS[rest.charAt(0)] ?? "";
    const end = valueEnd(rest, closer, separators);
    text = rest.slice(end + closer.length);
    if ((closer && end === rest.length) || trim(until(text, separators), SPACES)) return undefined;
    pairs.push([key, trim(rest.slice(closer.length, end), SPACES)]);
  }
  return pairs;
}

/** Between semicolons, a quote is escaped by doubling it. Between spaces, a backslash escapes any character. */
function valueEnd(text: string, closer: string, separators: string): number {
  for (let end = closer.length; end < text.length; end++) {
    if (separators === ";" ? closer && text.startsWith(closer + closer, end) : text[end] === "\\") end++;
    else if ((closer || separators).includes(text.charAt(end))) return end;
  }
  return text.length;
}

function splitScheme(text: string): [scheme: string, rest: string] {
  const scheme = SCHEME.exec(text)?.[0] ?? "";
  return [scheme, text.slice(scheme.length)];
}

function isPassword(key: string): boolean {
  return /pass|pwd/.test(letters(key));
}

function letters(key: string): string {
  return key.replace(/[^A-Za-z]/g, "").toLowerCase();
}

function count(text: string, character: string): number {
  return text.split(character).length - 1;
}

function piecesOf(text: string, separators: string): string[] {
  return text.match(new RegExp(`[^${separators}]+`, "g")) ?? [];
}

function split(text: string, separator: string): Pair {
  const before = until(text, separator);
  return [before, text.slice(before.length + 1)];
}

function until(text: string, stops: string): string {
  let end = 0;
  while (end < text.length && !stops.includes(text.charAt(end))) end++;
  return text.slice(0, end);
}

function has(text: string, characters: string): boolean {
  return until(text, characters).length < text.length;
}

function trimStart(text: string, characters: string): string {
  let start = 0;
  while (start < text.length && characters.includes(text.charAt(start))) start++;
  return text.slice(start);
}

function trimEnd(text: string, characters: string): string {
  let end = text.length;
  while (end > 0 && characters.includes(text.charAt(end - 1))) end--;
  return text.slice(0, end);
}

export function trim(text: string, characters: string): string {
  return trimStart(trimEnd(text, characters), characters);
}
