// Finds the host, port and path in a URL or connection string. `tests/data/instance_names.json` has examples.
//
// Names reach other hosts, so an address is built from the parts that the rule recognizes, and never by removing what
// looks secret. A string with a second reading has no address. All five libraries have the same functions.

type Pair = [key: string, value: string];

const SPACES = " \t\n\v\f\r";
const CLOSERS: Record<string, string> = { "'": "'", '"': '"', "{": "}" };
const JSON_START = /^[ \t\r\n]*[[{][ \t\r\n[{]*"/;
/** As in proxy lists and `.pgpass`, whose host can be a socket's directory, and whose port can be `*`. */
const COLON_FIELDS =
  /^([^:]*:\/\/)?((?:\[[0-9A-Za-z:.%]*\]|\/[^:?#@=]*|[^:/?#@=[]+|[\dA-Fa-f:\\]{0,59}?[\dA-Fa-f]):(?:\d{1,5}|\*)):[^:/?#,]*:/;
/** The only keys whose values are shown, by their letters. */
const KEYS = {
  host: [
    ...["host", "hostname", "hostaddr", "server", "servername", "datasource", "address", "addr", "networkaddress"],
    ...["failoverpartner", "instancename", "cloudsqlinstance", "service", "socket", "socketpath", "unixsocket"],
  ],
  port: ["port", "portnumber"],
  path: ["dbname", "database", "databasename", "initialcatalog", "servicename"],
};

/** Reads JSON, and `host:port` with two or more further fields. Returns undefined for other forms, and "" without an address. */
export function addressOfRecord(text: string): string | undefined {
  if (JSON_START.test(text)) return "";
  const [, scheme = "", address] = COLON_FIELDS.exec(text) ?? [];
  if (!address || isIpv6(until(text.slice(scheme.length), "%/?#"))) return undefined;
  // This could also be `user:password@host`.
  return text.includes("@") ? "" : address;
}

function isIpv6(text: string): boolean {
  return /^[\dA-Fa-f]{0,4}:[\dA-Fa-f:.]*$/.test(text) && (text.includes("::") || text.split(":").length > 5);
}

/** Returns `host:port/path`, unless the string has no host, or a password could be mistaken for it. */
export function addressOf(text: string): string | undefined {
  const address = has(until(text, "="), ":/@?(") ? readUrl(text) : readList(text);
  return address === undefined || has(address, `=@?#;&${SPACES}`) ? undefined : address;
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
  if (mayHaveParameter(credentials) || mayHaveHost(scheme, credentials, location)) return undefined;
  return readLocation(scheme, location);
}

/** Whether each `@` belongs to a parameter, as in `db/shop?password=p@ss`. */
function hasAtInParameters(scheme: string, rest: string): boolean {
  const [before = "", ...pieces] = rest.split("@");
  const address = until(before, "?;");
  // A colon could begin a password, but JDBC drivers read a number after it as the port.
  const isJdbc = scheme.startsWith("jdbc:") && !/:(?![0-9]+(?:[,/]|$))/.test(address);
  return (
    (isJdbc || colons(scheme + address) === 1) &&
    /user=|password=/.test(before.slice(address.length)) &&
    !pieces.some((piece) => has(until(piece, "?;&"), ":/("))
  );
}

/** Whether an `=` could follow a key, so that the text after the `@` is the rest of its value. */
function mayHaveParameter(credentials: string): boolean {
  if (!credentials.includes("=")) return false;
  const before = credentials.slice(0, credentials.lastIndexOf("="));
  return !until(before, "=").includes(":") || colons(before) > 1 || has(before, `?&;,(${SPACES}`);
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
  const scheme = /^[A-Za-z0-9+.:_-]*:\/\//.exec(text)?.[0] ?? "";
  return [scheme, text.slice(scheme.length)];
}

function isPassword(key: string): boolean {
  return /pass|pwd/.test(letters(key));
}

function letters(key: string): string {
  return key.replace(/[^A-Za-z]/g, "").toLowerCase();
}

function colons(text: string): number {
  return text.split(":").length - 1;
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

export function trim(text: string, characters: string): string {
  let end = text.length;
  while (end > 0 && characters.includes(text.charAt(end - 1))) end--;
  return trimStart(text.slice(0, end), characters);
}
