//! Finds the host, port and path in a URL or connection string. `tests/data/instance_names.json` has examples.
//!
//! Names reach other hosts, so an address is built from the parts that the rule recognizes, and never by removing what
//! looks secret. A string with a second reading has no address. All five libraries have the same functions.

/// Returns `host:port/path`, unless the string has no host, or a password could be mistaken for it.
pub(super) fn of(text: &str) -> Option<String> {
    let address = if has(until(text, "="), ":/@?(") { read_url(text) } else { read_list(text) };
    address.filter(|address| !has(address, "=@?#;&") && !has(address, SPACES))
}

/// Reads JSON, and `host:port` with two or more further fields. The address of such a record may be empty.
pub(super) fn of_record(text: &str) -> Option<&str> {
    let value = text.trim_start_matches([' ', '\t', '\r', '\n']);
    if value.starts_with(['[', '{']) && value.trim_start_matches([' ', '\t', '\r', '\n', '[', '{']).starts_with('"') {
        return Some("");
    }
    let rest = text.split_once(':').and_then(|(_, rest)| rest.strip_prefix("//")).unwrap_or(text);
    let address = rest.match_indices(':').take(UNBRACKETED_MAX + 1).find_map(|(end, _)| {
        let (port, fields) = rest[end + 1..].split_once(':')?;
        let is_port = port == "*" || (port.len() <= 5 && is_number(port));
        let is_record = is_port && !has(fields.split_once(':')?.0, "/?#,") && is_host_of_record(&rest[..end]);
        is_record.then(|| &rest[..=end + port.len()])
    })?;
    // With an `@`, this could also be `user:password@host`.
    (!is_ipv6(until(rest, "%/?#"))).then_some(if text.contains('@') { "" } else { address })
}

/// As in proxy lists and `.pgpass`, whose host can be a socket's directory.
fn is_host_of_record(host: &str) -> bool {
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let is_plain = !has(host, ":?#@=") && (host.starts_with('/') || !has(host, "/["));
    let is_hex = host.chars().all(|c| c.is_ascii_hexdigit() || ":\\".contains(c));
    let is_unbracketed = is_hex && host.len() <= UNBRACKETED_MAX && !host.ends_with([':', '\\']);
    bracketed.is_some_and(|host| host.chars().all(|c| c.is_ascii_alphanumeric() || ":.%".contains(c)))
        || (!host.is_empty() && (is_plain || is_unbracketed))
}

fn is_ipv6(text: &str) -> bool {
    let first = until(text, ":");
    let is_hex = text.chars().all(|c| c.is_ascii_hexdigit() || ":.".contains(c));
    is_hex && first.len() <= 4 && !first.contains('.') && (text.contains("::") || text.matches(':').count() >= 5)
}

/// Reads `key=value` pairs. The first value shows whether semicolons or spaces separate them.
fn read_list(text: &str) -> Option<String> {
    let (key, rest) = text.split_once('=')?;
    // A password in the first place could fake either separator.
    if is_password(key) && rest.contains(';') && has(rest, SPACES) {
        return None;
    }
    let separators = if until(rest, "=").contains(';') || !rest.contains('=') { ";" } else { SPACES };
    join("", quoted_pairs(text, separators)?)
}

/// Reads `[scheme://][credentials@]location`.
fn read_url(text: &str) -> Option<String> {
    let (scheme, rest) = split_scheme(text);
    let Some((credentials, location)) =
        rest.rsplit_once('@').filter(|_| scheme.is_empty() || !has_at_in_parameters(scheme, rest))
    else {
        return read_location(scheme, rest);
    };
    let (_, location) = split_scheme(location);
    let location = location.strip_prefix("//").unwrap_or(location);
    if may_have_parameter(credentials) || may_have_host(scheme, credentials, location) {
        return None;
    }
    read_location(scheme, location)
}

/// Returns whether each `@` belongs to a parameter, as in `db/shop?password=p@ss`.
fn has_at_in_parameters(scheme: &str, rest: &str) -> bool {
    let (address, parameters) = split_before(until(rest, "@"), "?;");
    // A colon could begin a password, but JDBC drivers read a number after it as the port.
    let is_jdbc = scheme.starts_with("jdbc:")
        && address.split([',', '/']).all(|part| part.split_once(':').is_none_or(|(_, port)| is_number(port)));
    (is_jdbc || scheme.matches(':').count() == 1 && !address.contains(':'))
        && (parameters.contains("user=") || parameters.contains("password="))
        && !rest.split('@').skip(1).any(|piece| has(until(piece, "?;&"), ":/("))
}

/// Returns whether an `=` could follow a key, so that the text after the `@` is the rest of its value.
fn may_have_parameter(credentials: &str) -> bool {
    credentials.rsplit_once('=').is_some_and(|(before, _)| {
        !until(before, "=").contains(':')
            || before.matches(':').count() > 1
            || has(before, "?&;,(")
            || has(before, SPACES)
    })
}

/// Returns whether the credentials could be an address, as in `db:80/users/a@b`.
fn may_have_host(scheme: &str, credentials: &str, location: &str) -> bool {
    let has_port = !credentials.contains('=')
        && until(location, "/?#;").split(':').skip(1).any(|port| port.starts_with(|c: char| c.is_ascii_digit()));
    credentials.split('@').enumerate().any(|(index, piece)| {
        let host = until(until(piece, "/?#;,"), SPACES);
        let Some(next) = piece[host.len()..].chars().next() else { return false };
        match host.rsplit_once(':') {
            Some((_, port)) => is_number(port) || port.ends_with([')', ']']) || port.is_empty() && next == '/',
            // A bare word gives way to a host with a port, as in `scott/tiger@db:1521`, unless it follows the scheme.
            None => !(has_port && !host.is_empty() && "/?#".contains(next) && (index > 0 || scheme.is_empty())),
        }
    })
}

/// Reads an address with its parameters, or Oracle's `(KEY=value)` descriptor.
fn read_location(scheme: &str, text: &str) -> Option<String> {
    let (address, parameters) = split_before(text, "?#;");
    if text.starts_with('(') {
        join("", plain_pairs(text, "()")).filter(|_| parameters.is_empty())
    } else if parameters.contains(',') && parameters.contains("://") {
        // Further URLs may follow the parameters of the first.
        None
    } else if parameters.starts_with(';') {
        join(address, quoted_pairs(parameters, ";")?)
    } else {
        join(address, if scheme.starts_with("http") { Vec::new() } else { plain_pairs(parameters, "&") })
    }
}

/// Adds the hosts, ports and paths among the pairs to an address, which may be empty.
fn join(start: &str, pairs: Vec<(&str, &str)>) -> Option<String> {
    let (host, path) = start.split_once('/').unwrap_or((start, ""));
    let (mut host, mut port, mut path) = (host.to_owned(), String::new(), path.to_owned());
    let mut follows_password = false;
    for (key, value) in pairs {
        if is_password(key) {
            follows_password = true;
        } else if value.contains('=') && is_password(value) {
            // The list has another separator, so the next pairs may be parts of this password.
            return None;
        }
        // These are the only keys whose values are shown.
        let field = match letters(key).as_str() {
            _ if value.is_empty() => continue,
            "host" | "hostname" | "hostaddr" | "server" | "servername" | "datasource" | "address" | "addr"
            | "networkaddress" | "failoverpartner" | "instancename" | "cloudsqlinstance" | "service" | "socket"
            | "socketpath" | "unixsocket" => &mut host,
            "port" | "portnumber" => &mut port,
            "dbname" | "database" | "databasename" | "initialcatalog" | "servicename" => &mut path,
            _ => continue,
        };
        if !field.is_empty() {
            // A second value could be the rest of a password that lacks its quotes.
            if follows_password {
                return None;
            }
            field.push(',');
        }
        field.push_str(value);
    }
    let is_valid = !host.trim_matches('/').is_empty() && port.chars().all(|c| c.is_ascii_digit() || c == ',');
    is_valid.then(|| if port.is_empty() { format!("{host}/{path}") } else { format!("{host}:{port}/{path}") })
}

fn plain_pairs<'t>(text: &'t str, separators: &str) -> Vec<(&'t str, &'t str)> {
    let pairs = text.split(|c| separators.contains(c)).map(|piece| piece.split_once('=').unwrap_or((piece, "")));
    pairs.map(|(key, value)| (key, value.trim_matches(is_space))).collect()
}

/// Splits a list whose values may be quoted, unless it is malformed.
fn quoted_pairs<'t>(mut text: &'t str, separators: &str) -> Option<Vec<(&'t str, &'t str)>> {
    let mut pairs = Vec::new();
    loop {
        text = text.trim_start_matches(|c| separators.contains(c) || is_space(c));
        if text.is_empty() {
            return Some(pairs);
        }
        let (key, rest) = text.split_once('=')?;
        let key = key.trim_end_matches(is_space);
        let (value, rest) = split_value(rest.trim_start_matches(is_space), separators)?;
        if key.is_empty() || has(key, separators) || has(key, "'\"{}") || !until(rest, separators).chars().all(is_space)
        {
            return None;
        }
        pairs.push((key, value.trim_matches(is_space)));
        text = rest;
    }
}

/// Between semicolons, a quote is escaped by doubling it. Between spaces, a backslash escapes any character.
fn split_value<'t>(text: &'t str, separators: &str) -> Option<(&'t str, &'t str)> {
    let mut characters = text.char_indices().peekable();
    let closer = characters.next_if(|&(_, c)| "'\"{".contains(c)).map(|(_, c)| if c == '{' { '}' } else { c });
    while let Some((end, c)) = characters.next() {
        if if separators == ";" { Some(c) == closer && text[end + 1..].starts_with(c) } else { c == '\\' } {
            characters.next();
        } else if Some(c) == closer {
            return Some((&text[1..end], &text[end + 1..]));
        } else if closer.is_none() && separators.contains(c) {
            return Some(text.split_at(end));
        }
    }
    closer.is_none().then_some((text, ""))
}

fn split_scheme(text: &str) -> (&str, &str) {
    let is_scheme = |end: &usize| text[..*end].chars().all(|c| c.is_ascii_alphanumeric() || "+.:_-".contains(c));
    text.split_at(text.find("://").filter(is_scheme).map_or(0, |end| end + "://".len()))
}

fn is_password(key: &str) -> bool {
    let letters = letters(key);
    letters.contains("pass") || letters.contains("pwd")
}

fn letters(key: &str) -> String {
    key.chars().filter(char::is_ascii_alphabetic).map(|c| c.to_ascii_lowercase()).collect()
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_space(character: char) -> bool {
    SPACES.contains(character)
}

fn split_before<'t>(text: &'t str, stops: &str) -> (&'t str, &'t str) {
    text.split_at(until(text, stops).len())
}

fn until<'t>(text: &'t str, stops: &str) -> &'t str {
    text.split_once(|c| stops.contains(c)).map_or(text, |(before, _)| before)
}

fn has(text: &str, characters: &str) -> bool {
    text.contains(|c| characters.contains(c))
}

/// The length of an IPv6 address without brackets, whose colons may be escaped.
const UNBRACKETED_MAX: usize = 60;

const SPACES: &str = " \t\n\x0b\x0c\r";
