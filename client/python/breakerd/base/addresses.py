"""Finds what may be shown of a list's entry. `tests/data/instance_names.json` has examples.

Names reach other hosts, so an entry is shown only in a form that is known to be safe, and never by removing what looks
secret. A string with a second reading has no address. All five libraries have the same functions.
"""

import hashlib
import re

Pairs = list[tuple[str, str]]


def address_of(text: str) -> str:
    """Returns `host:port/database`, `host:port~hash` or a label. It is empty if the entry has no safe form."""
    if (address := address_of_record(text)) is not None:
        return address
    address, is_plain = _until(_without_scheme(text), "?#"), not _has(text, "@=")
    if is_plain and (_is_label(text) or _is_address(address.rstrip("/"))):
        return address if address.strip("/") else "_"
    is_list = "=" in text and not _has(_until(text, "="), ":/@?(")
    is_login = bool(ORACLE_LOGIN.match(text)) and not LITERAL.fullmatch(_until(text, "/"))
    if not (is_list or is_login or CONNECTION.match(text)):
        return _read_other_url(text)
    if text.count("=") > PAIRS_MAX:
        return ""
    if not is_plain:
        address = (_read_list(text) if is_list else _read_url(text)) or ""
    # Without a scheme, only a socket has several segments.
    if (is_list or is_login) and not address.startswith(("/", ".")) and address.strip("/").count("/") > 1:
        return ""
    return address if _is_location(text, address, is_oracle=is_login or bool(ORACLE.match(text))) else ""


def address_of_record(text: str) -> str | None:
    """Reads `host:port` with two or more further fields. Returns None for other forms, and "" without an address."""
    rest = _without_scheme(text) if text.startswith("://", len(_until(text, ":"))) else text
    if not (fields := COLON_FIELDS.match(rest)) or _is_ipv6(_until(rest, "%/?#")):
        return None
    # This could also be `user:password@host` or `user:password:host:port`.
    is_reversed = ADDRESS_FIELDS.match(rest[fields.end(1) :]) and not LITERAL.fullmatch(fields[1])
    return "" if "@" in text or is_reversed else fields[1]


def _is_label(text: str) -> bool:
    """Whether it is `group/name`, or a few words that are not an address with its credentials."""
    if "/" in text:
        return bool(GROUPED.fullmatch(text)) and not _has(_until(text, "/"), ".") and not LITERAL.fullmatch(_until(text, "/"))
    words = _split(text, SPACES)
    if len(words) > WORDS_MAX or not all(map(WORD.fullmatch, words)):
        return False
    return len(words) <= 1 or not (NO_LABEL.search(" ".join(words)) or any(map(LITERAL.fullmatch, words)))


def _is_address(text: str) -> bool:
    """Whether it is a host, a host beside its port, or a list of which no item could be a password."""
    items = [_without_scheme(item) for item in _split(text, ",;" + SPACES)]
    if not all(map(_is_host, items)):
        return False
    is_pair = len(items) == 2 and bool(ENDS_WITH_PORT.search(f":{items[1]}"))
    return len(items) <= 1 or is_pair or all(ENDS_WITH_PORT.search(item) or LITERAL.fullmatch(item) for item in items)


def _is_location(text: str, address: str, *, is_oracle: bool) -> bool:
    """Whether a connection string's address has only hosts, ports and names."""
    before, _, last = address.rstrip("/").rpartition(":")
    if is_oracle and "@" in text and ":" in before and _is_host(last):
        # Oracle's SID or kind of server follows the port.
        address = before
    has_colons = "cloudsql" in text.lower() or (COLON_NAME.match(address) and not is_oracle)
    pieces = _split(address, "/,():" if has_colons else "/,()")
    return all(_is_host(piece) or _is_host(re.sub(r"[%\\]", "_", piece)) for piece in pieces)


def _is_host(text: str) -> bool:
    return bool(HOST.fullmatch(text)) or _is_ipv6(text)


def _is_ipv6(text: str) -> bool:
    return bool(HEX_GROUPS.fullmatch(text)) and ("::" in text or text.count(":") >= 5)


def _read_other_url(text: str) -> str:
    """Reads a URL whose path may hold a key, so that only its hash is shown."""
    rest = _without_scheme(text).removeprefix("//")
    authority = _until(rest, "/?#")
    credentials, at, host = authority.rpartition("@")
    tail = rest[len(authority) :]
    path = _until(tail, "?#").strip("/")
    if not _is_address(host) or FIELD_START.match(credentials):
        return ""
    # Before a later `@`, the host could be a user's name or a part of a password.
    is_host = not at and (LITERAL.fullmatch(host) or ("." in host and ":" not in host))
    is_uncertain = ("@" in tail and not is_host) or _may_have_parameter(credentials)
    if path:
        return _hash(f"{host}/{path}") if is_uncertain else host + _hash(path)
    return "" if is_uncertain or ("," in tail and "://" in tail) else host


def _hash(path: str) -> str:
    return "~" + hashlib.sha256(path.encode(errors="replace")).hexdigest()[:HASH_DIGITS]


def _read_list(text: str) -> str | None:
    """Reads `key=value` pairs. The first value shows whether semicolons or spaces separate them."""
    key, _, rest = text.partition("=")
    # A password in the first place could fake either separator.
    if _is_password(key) and ";" in rest and _has(rest, SPACES):
        return None
    return _address("", _pairs(text, ";" if ";" in _until(rest, "=") or "=" not in rest else SPACES))


def _read_url(text: str) -> str | None:
    """Reads `[scheme://][credentials@]location`."""
    rest = _without_scheme(text)
    scheme = text[: len(text) - len(rest)]
    credentials, at, location = rest.rpartition("@")
    if not at or (scheme and _has_at_in_parameters(scheme, rest)):
        return _read_location(scheme, rest)
    location = _without_scheme(location).removeprefix("//")
    if _may_have_parameter(credentials) or FIELD_START.match(credentials) or _may_have_host(scheme, credentials, location):
        return None
    return _read_location(scheme, location)


def _has_at_in_parameters(scheme: str, rest: str) -> bool:
    """Whether each `@` belongs to a parameter, as in `db/shop?password=p@ss`."""
    before, *pieces = rest.split("@")
    address = _until(before, "?;")
    # A colon could begin a password, but JDBC drivers read a number after it as the port.
    is_jdbc = scheme.startswith("jdbc:") and not re.search(":(?![0-9]+(?:[,/]|\\Z))", address)
    return (
        (is_jdbc or (scheme + address).count(":") == 1)
        and any(key in before[len(address) :] for key in ("user=", "password="))
        and not any(_has(_until(piece, "?;&"), ":/(") for piece in pieces)
    )


def _may_have_parameter(credentials: str) -> bool:
    """Whether an `=` could follow a key, so that the text after the `@` is the rest of its value."""
    before, equals, _ = credentials.rpartition("=")
    return bool(equals) and (":" not in _until(before, "=") or before.count(":") > 1 or _has(before, "?&;,(" + SPACES))


def _may_have_host(scheme: str, credentials: str, location: str) -> bool:
    """Whether the credentials could be an address, as in `db:80/users/a@b`."""
    has_port = "=" not in credentials and re.search(":[0-9]", _until(location, "/?#;"))
    for index, piece in enumerate(credentials.split("@")):
        host = _until(piece, "/?#;," + SPACES)
        if host == piece:
            continue
        if ":" in host:
            if re.search(r"(:[0-9]+|[)\]])\Z", host) or (host.endswith(":") and piece[len(host)] == "/"):
                return True
        # A bare word gives way to a host with a port, as in `scott/tiger@db:1521`, unless it follows the scheme.
        elif not (has_port and host and piece[len(host)] in "/?#" and (index or not scheme)):
            return True
    return False


def _read_location(scheme: str, text: str) -> str | None:
    """Reads an address with its parameters, or Oracle's `(KEY=value)` descriptor."""
    address = _until(text, "?#;")
    parameters = text[len(address) :]
    if text.startswith("("):
        return None if parameters else _address("", _plain_pairs(re.split("[()]", text)))
    # Further URLs may follow the parameters of the first.
    if "," in parameters and "://" in parameters:
        return None
    if parameters.startswith(";"):
        return _address(address, _pairs(parameters, ";"))
    return _address(address, [] if scheme.startswith("http") else _plain_pairs(parameters.split("&")))


def _address(start: str, pairs: Pairs | None) -> str | None:
    """Adds the hosts, ports and paths among the pairs to an address, which may be empty."""
    if pairs is None:
        return None
    host, _, path = start.partition("/")
    fields = {"host": host, "port": "", "path": path}
    follows_password = False
    for key, value in pairs:
        if _is_password(key):
            follows_password = True
        elif "=" in value and _is_password(value):
            # The list has another separator, so the next pairs may be parts of this password.
            return None
        if value and (field := FIELDS.get(_letters(key))):
            # A second value could be the rest of a password that lacks its quotes.
            if fields[field] and follows_password:
                return None
            fields[field] += f",{value}" if fields[field] else value
    host, port, path = fields.values()
    if not host.strip("/") or port.strip("0123456789,"):
        return None
    return f"{host}:{port}/{path}" if port else f"{host}/{path}"


def _plain_pairs(pieces: list[str]) -> Pairs:
    return [(key, value.strip(SPACES)) for key, _, value in (piece.partition("=") for piece in pieces)]


def _pairs(text: str, separators: str) -> Pairs | None:
    """Splits a list whose values may be quoted. Returns `None` if it is malformed."""
    pairs = []
    while text := text.lstrip(separators + SPACES):
        key, equals, text = text.partition("=")
        key, text = key.rstrip(SPACES), text.lstrip(SPACES)
        if not (key and equals) or _has(key, separators + "'\"{}"):
            return None
        closer = CLOSERS.get(text[:1], "")
        end = _value_end(text, closer, separators)
        if closer and end >= len(text):
            return None
        value, text = (text[1:end], text[end + 1 :]) if closer else (text[:end], text[end:])
        if _until(text, separators).strip(SPACES):
            return None
        pairs.append((key, value.strip(SPACES)))
    return pairs


def _value_end(text: str, closer: str, separators: str) -> int:
    """Between semicolons, a quote is escaped by doubling it. Between spaces, a backslash escapes any character."""
    end = len(closer)
    while end < len(text):
        if (closer and text.startswith(closer * 2, end)) if separators == ";" else text[end] == "\\":
            end += 2
        elif text[end] in (closer or separators):
            return end
        else:
            end += 1
    return len(text)


def _without_scheme(text: str) -> str:
    return text[scheme.end() :] if (scheme := re.match(SCHEME, text)) else text


def _is_password(key: str) -> bool:
    return any(word in _letters(key) for word in ("pass", "pwd"))


def _letters(key: str) -> str:
    return re.sub("[^A-Za-z]", "", key).lower()


def _until(text: str, stops: str) -> str:
    for stop in stops:
        text = text.partition(stop)[0]
    return text


def _split(text: str, separators: str) -> list[str]:
    return re.findall(f"[^{separators}]+", text)


def _has(text: str, characters: str) -> bool:
    return any(character in text for character in characters)


SPACES = " \t\n\v\f\r"
HASH_DIGITS = 8  # Of 100 paths on one host, two have the same hash in one list of a million.
PAIRS_MAX = 256  # More than any driver has keys. It bounds the cost of reading a list.
WORDS_MAX = 3  # Of a label. A host, port, user and password are four.
# The characters of a name, as the inside of a class. They lack the punctuation that separates fields.
NAME = r"0-9A-Za-z_.*+~$(){}\-\x80-\U0010ffff"
IPV4, PORT, SCHEME = r"[0-9]{1,3}(?:\.[0-9]{1,3}){3}", ":[0-9]{1,5}", " *[A-Za-z0-9+.:_-]*://"
BRACKETED = rf"\[[0-9A-Fa-f:.]*(?:%[{NAME}]*)?\]"
WORD, GROUPED = re.compile(rf"[{NAME}\[\]\\]+"), re.compile(f"[{NAME}]+/[{NAME}]+")
ENDS_WITH_PORT = re.compile(rf"{PORT}\Z")
HOST = re.compile(rf"(?:(?:tcp|dns|ipv4|ipv6|unix|unix-abstract):)?(?:[{NAME}]*|%2[Ff][{NAME}%]*|{BRACKETED})(?:{PORT})?")
HEX_GROUPS = re.compile(rf"(?:[0-9A-Fa-f]{{0,4}}:){{2,8}}(?:[0-9A-Fa-f]{{0,4}}|[0-9]{{5}}|{IPV4})(?:%[{NAME}]+)?(?:{PORT})?")
# A host that cannot be a user's name.
LITERAL = re.compile(rf"(?:{IPV4}|{BRACKETED}|localhost)(?:{PORT})?", re.I | re.A)
# Words that are a printed structure or a header's value, or have a domain or a port among them.
NO_LABEL = re.compile(r"^[\[{(]|^(?:bearer|basic) |\.[a-z]| [0-9]{2,5} ", re.I | re.A)
# As in proxy lists and `.pgpass`, whose host can be a socket's directory, and whose port can be `*`.
RECORD_HOST = rf"{BRACKETED}|/[{NAME}/]*|[{NAME}]+|(?:[0-9A-Fa-f]{{0,4}}\\?:){{2,7}}?[0-9A-Fa-f]{{1,4}}"
COLON_FIELDS = re.compile(rf"((?:{RECORD_HOST})(?:{PORT}|:\*)):[^:/?#,]*:")
ADDRESS_FIELDS = re.compile(rf":(?:\[|{IPV4}:|[^:]*{PORT}(?:[/?#{SPACES}]|\Z))")
# Text before an `@` that is the start of a structure, header or record, whose password has the `@`.
FIELD_START = re.compile(rf"[\[{{(]|{IPV4}:|[^:/]*(?:[|,;{SPACES}]|: |{PORT}[:|,;{SPACES}])")
# Schemes whose path is a database, an index, a virtual host, a socket or a gRPC target.
SCHEMES = (
    "postgres|postgresql|pgsql|cockroachdb|redshift|mysql|mysqlx|mariadb|sqlserver|mssql|oracle|db2|clickhouse|snowflake|trino"
    "|presto|sqlite|redis|rediss|redis-sentinel|valkey|valkeys|memcached|mongodb|cassandra|couchbase|couchbases|neo4j|bolt"
    "|amqp|amqps|kafka|nats|unix|ipc|dns|xds|passthrough"
)
# Those URLs, names with colons, sockets, the forms of Go's MySQL driver and Oracle, and `host;key=value`.
CONNECTION = re.compile(
    rf" *(?:{SCHEMES})(?:\+[a-z0-9+._-]*)?://| *(?:jdbc|r2dbc|sqlite|unix|unix-abstract):|arn:aws|[.~]{{0,2}}/[^/]"
    rf"|[{NAME}/]*\.sock\Z|(?:.*@)?(?:(?:tcp[46]?|unix|cloudsql[a-z-]*)\(|\( *[a-z_]+ *=)|(?:{SCHEME})?[^/?#;@,]*;[^/]*\Z",
    re.I | re.A | re.S,
)
COLON_NAME = re.compile("jdbc:|r2dbc:|sqlite:|arn:aws")
ORACLE = re.compile(" *(?:jdbc:|r2dbc:)?oracle", re.I | re.A)
# Oracle's `user/password@`. A password with a slash looks like a path, so it needs quotes or the usual port.
ORACLE_LOGIN = re.compile('[0-9A-Za-z_$#]+/(?:"[^"]*"@|[^/]*@|[^@]*@(?s:.*):152[0-9])')
CLOSERS = {"'": "'", '"': '"', "{": "}"}
# The only keys whose values are shown, by their letters.
FIELDS = {
    **dict.fromkeys(("host", "hostname", "hostaddr", "server", "servername", "datasource", "address", "addr"), "host"),
    **dict.fromkeys(("networkaddress", "failoverpartner", "instancename", "cloudsqlinstance", "service"), "host"),
    **dict.fromkeys(("socket", "socketpath", "unixsocket"), "host"),
    **dict.fromkeys(("port", "portnumber"), "port"),
    **dict.fromkeys(("dbname", "database", "databasename", "initialcatalog", "servicename"), "path"),
}
