"""Finds the host, port and path in a URL or connection string. `tests/data/instance_names.json` has examples.

Names reach other hosts, so an address is built from the parts that the rule recognizes, and never by removing what looks
secret. A string with a second reading has no address. All five libraries have the same functions.
"""

import re

Pairs = list[tuple[str, str]]


def address_of(text: str) -> str | None:
    """Returns `host:port/path`, unless the string has no host, or a password could be mistaken for it."""
    address = _read_url(text) if _has(_until(text, "="), ":/@?(") else _read_list(text)
    return None if address is None or _has(address, "=@?#;&" + SPACES) else address


def address_of_record(text: str) -> str | None:
    """Reads JSON, and `host:port` with two or more further fields. Returns None for other forms, and "" without an address."""
    if JSON.match(text):
        return ""
    if not (fields := COLON_FIELDS.match(text)) or _is_ipv6(_until(text[fields.start(1) :], "%/?#")):
        return None
    # This could also be `user:password@host`.
    return "" if "@" in text else fields[1]


def _is_ipv6(text: str) -> bool:
    return bool(re.fullmatch("[0-9A-Fa-f]{0,4}:[0-9A-Fa-f:.]*", text)) and ("::" in text or text.count(":") >= 5)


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
    if _may_have_parameter(credentials) or _may_have_host(scheme, credentials, location):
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
    scheme, mark, rest = text.partition("://")
    return rest if mark and re.fullmatch("[A-Za-z0-9+.:_-]*", scheme) else text


def _is_password(key: str) -> bool:
    return any(word in _letters(key) for word in ("pass", "pwd"))


def _letters(key: str) -> str:
    return re.sub("[^A-Za-z]", "", key).lower()


def _until(text: str, stops: str) -> str:
    for stop in stops:
        text = text.partition(stop)[0]
    return text


def _has(text: str, characters: str) -> bool:
    return any(character in text for character in characters)


SPACES = " \t\n\v\f\r"
JSON = re.compile(r'[ \t\r\n]*[\[{][ \t\r\n\[{]*"')
# As in proxy lists and `.pgpass`, whose host can be a socket's directory, and whose port can be `*`.
HOST = r"\[[0-9A-Za-z:.%]*\]|/[^:?#@=]*|[^:/?#@=\[]+|[0-9A-Fa-f:\\]{0,59}?[0-9A-Fa-f]"
COLON_FIELDS = re.compile(rf"(?:[^:]*://)?((?:{HOST}):(?:[0-9]{{1,5}}|\*)):[^:/?#,]*:")
CLOSERS = {"'": "'", '"': '"', "{": "}"}
# The only keys whose values are shown, by their letters.
FIELDS = {
    **dict.fromkeys(("host", "hostname", "hostaddr", "server", "servername", "datasource", "address", "addr"), "host"),
    **dict.fromkeys(("networkaddress", "failoverpartner", "instancename", "cloudsqlinstance", "service"), "host"),
    **dict.fromkeys(("socket", "socketpath", "unixsocket"), "host"),
    **dict.fromkeys(("port", "portnumber"), "port"),
    **dict.fromkeys(("dbname", "database", "databasename", "initialcatalog", "servicename"), "path"),
}
