//! Finds what may be shown of a list's entry. `tests/data/instance_names.json` has examples.
//!
//! Names reach other hosts, so an entry is shown only in a form that is known to be safe, and never by removing what
//! looks secret. A string with a second reading has no address. All five libraries have the same functions.

use sha2::{Digest, Sha256};

/// Returns `host:port/database`, `host:port~hash` or a label, unless the entry has no safe form.
pub(super) fn of(text: &str) -> Option<String> {
    if let Some(address) = of_record(text) {
        return Some(address.to_owned());
    }
    let (plain, is_plain) = (until(split_scheme(text).1, "?#"), !has(text, "@="));
    if is_plain && (is_label(text) || is_address(plain.trim_end_matches('/'))) {
        return Some(if plain.trim_matches('/').is_empty() { "_" } else { plain }.to_owned());
    }
    let lower = text.to_ascii_lowercase();
    let (is_list, is_login) = (text.contains('=') && !has(until(text, "="), ":/@?("), is_oracle_login(text));
    if !(is_list || is_login || is_connection(&lower)) {
        return read_other_url(text);
    }
    let address = match (is_plain, is_list) {
        _ if text.matches('=').count() > PAIRS_MAX => return None,
        (true, _) => plain.to_owned(),
        (false, true) => read_list(text)?,
        (false, false) => read_url(text)?,
    };
    // Without a scheme, only a socket has several segments.
    let has_path = !address.starts_with(['/', '.']) && address.trim_matches('/').matches('/').count() > 1;
    (!((is_list || is_login) && has_path) && is_location(&lower, &address)).then_some(address)
}

/// Reads `host:port` with two or more further fields. The address of such a record may be empty.
pub(super) fn of_record(text: &str) -> Option<&str> {
    let rest = if split_before(text, ":").1.starts_with("://") { split_scheme(text).1 } else { text };
    let address = rest.match_indices(':').take(COLONS_MAX + 1).find_map(|(end, _)| {
        let (port, fields) = rest[end + 1..].split_once(':')?;
        let is_record = (port == "*" || is_port(port)) && !has(fields.split_once(':')?.0, "/?#,");
        (is_record && is_host_of_record(&rest[..end])).then(|| &rest[..=end + port.len()])
    })?;
    // This could also be `user:password@host` or `user:password:host:port`.
    let (host, port) = rest[address.len() + 1..].split_once(':')?;
    let is_reversed = host.starts_with('[') || is_ipv4(host) || is_port(until(until(port, "/?#"), SPACES));
    let is_uncertain = text.contains('@') || is_reversed && !is_literal(address);
    (!is_ipv6(until(rest, "%/?#"))).then_some(if is_uncertain { "" } else { address })
}

/// As in proxy lists and `.pgpass`, whose host can be a socket's directory.
fn is_host_of_record(host: &str) -> bool {
    let is_unbracketed = (2..COLONS_MAX).contains(&host.matches(':').count())
        && !host.ends_with([':', '\\'])
        && host.split(':').all(|group| is_hex_group(group.strip_suffix('\\').unwrap_or(group)));
    is_bracketed(host)
        || is_unbracketed
        || !host.is_empty() && is_name(host, if host.starts_with('/') { "/" } else { "" })
}

/// Returns whether it is `group/name`, or a few words that are not an address with its credentials.
fn is_label(text: &str) -> bool {
    if let Some((group, name)) = text.split_once('/') {
        let is_group = !group.contains('.') && !is_literal(group);
        return is_group && [group, name].iter().all(|part| !part.is_empty() && is_name(part, ""));
    }
    let words: Vec<_> = pieces(text, SPACES).collect();
    let has_domain = |word: &str| word.split('.').skip(1).any(|end| end.starts_with(|c: char| c.is_ascii_alphabetic()));
    // Such words are a printed structure or a header's value, or have a host or a port among them.
    let is_record = match words[..] {
        [] | [_] => false,
        [_, port, _] if port.len() > 1 && is_port(port) => true,
        [first, ..] => {
            first.starts_with(['[', '{', '('])
                || matches!(&*first.to_ascii_lowercase(), "bearer" | "basic")
                || words.iter().any(|word| has_domain(word) || is_literal(word))
        }
    };
    words.len() <= WORDS_MAX && words.iter().all(|word| is_name(word, "[]\\")) && !is_record
}

/// Returns whether it is a host, a host beside its port, or a list of which no item could be a password.
fn is_address(text: &str) -> bool {
    let items: Vec<_> =
        pieces(text, ",;").flat_map(|item| pieces(item, SPACES)).map(|item| split_scheme(item).1).collect();
    let is_pair = matches!(items[..], [_, port] if is_port(port) || without_port(port) != port);
    items.iter().all(|item| is_host(item))
        && (items.len() <= 1 || is_pair || items.iter().all(|item| without_port(item) != *item || is_literal(item)))
}

/// Recognizes the URLs of [`SCHEMES`], names with colons, sockets, the forms of Go's MySQL driver and Oracle, and
/// `host;key=value`.
fn is_connection(lower: &str) -> bool {
    let (first, rest) = split_before(lower.trim_start_matches(' '), ":");
    let is_url = rest.starts_with("://") && !split_scheme(lower).0.is_empty();
    let (start, path) = split_before(lower, "/");
    let is_socket =
        start.len() <= 2 && start.chars().all(|c| ".~".contains(c)) && path.len() > 1 && !path.starts_with("//");
    let has_parameters = |text: &str| split_before(text, "?#;@,").1.starts_with(';') && !text.contains('/');
    (is_url && SCHEMES.split(' ').any(|scheme| scheme == until(first, "+")))
        || (!rest.is_empty() && matches!(first, "jdbc" | "r2dbc" | "sqlite" | "unix" | "unix-abstract"))
        || lower.starts_with("arn:aws")
        || is_socket
        || lower.strip_suffix(".sock").is_some_and(|path| is_name(path, "/"))
        || lower.split('@').any(starts_with_parenthesis)
        || has_parameters(split_scheme(lower).1)
}

/// As in `tcp(db-1)` and `(description=`.
fn starts_with_parenthesis(lower: &str) -> bool {
    let is_made_of = |text: &str, other: char| text.chars().all(|c| c.is_ascii_lowercase() || c == other);
    match lower.split_once('(') {
        Some(("tcp" | "tcp4" | "tcp6" | "unix", _)) => true,
        Some(("", pairs)) => {
            let key = pairs.split_once('=').map_or("", |(key, _)| key.trim_matches(' '));
            !key.is_empty() && is_made_of(key, '_')
        }
        other => other.is_some_and(|(network, _)| network.starts_with("cloudsql") && is_made_of(network, '-')),
    }
}

/// Oracle's `user/password@`. A password with a slash looks like a path, so it needs quotes or the usual port.
fn is_oracle_login(text: &str) -> bool {
    text.split_once('/').is_some_and(|(user, rest)| {
        let is_quoted = rest.strip_prefix('"').is_some_and(|rest| split_before(rest, "\"").1.starts_with("\"@"));
        let is_user = !user.is_empty() && user.chars().all(|c| c.is_ascii_alphanumeric() || "_$#".contains(c));
        let mut ports = split_before(rest, "@").1.split(":152").skip(1);
        let has_usual_port = ports.any(|end| end.starts_with(|c: char| c.is_ascii_digit()));
        is_user && !is_literal(user) && (is_quoted || has_usual_port || until(rest, "/").contains('@'))
    })
}

/// Returns whether a connection string's address has only hosts, ports and names.
fn is_location(lower: &str, address: &str) -> bool {
    let starts_with = |text: &str, starts: &[&str]| starts.iter().any(|start| text.starts_with(start));
    let is_oracle = is_oracle_login(lower)
        || starts_with(lower.trim_start_matches(' '), &["oracle", "jdbc:oracle", "r2dbc:oracle"]);
    let address = match address.trim_end_matches('/').rsplit_once(':') {
        // Oracle's SID or kind of server follows the port.
        Some((before, last)) if is_oracle && lower.contains('@') && before.contains(':') && is_host(last) => before,
        _ => address,
    };
    let has_colons =
        lower.contains("cloudsql") || starts_with(address, &["jdbc:", "r2dbc:", "sqlite:", "arn:aws"]) && !is_oracle;
    pieces(address, if has_colons { "/,():" } else { "/,()" })
        .all(|piece| is_host(piece) || is_host(&piece.replace(['%', '\\'], "_")))
}

fn is_host(text: &str) -> bool {
    let host = match text.split_once(':') {
        Some(("tcp" | "dns" | "ipv4" | "ipv6" | "unix" | "unix-abstract", rest)) => without_port(rest),
        _ => without_port(text),
    };
    let is_socket = host.starts_with("%2F") || host.starts_with("%2f");
    is_name(host, if is_socket { "%" } else { "" }) || is_bracketed(host) || is_ipv6(text)
}

/// Returns whether it is a host that cannot be a user's name.
fn is_literal(text: &str) -> bool {
    let host = without_port(text);
    is_ipv4(host) || is_bracketed(host) || host.eq_ignore_ascii_case("localhost")
}

fn is_ipv4(text: &str) -> bool {
    text.split('.').count() == 4 && text.split('.').all(|number| number.len() <= 3 && is_number(number))
}

fn is_ipv6(text: &str) -> bool {
    let is_address = |text: &str| {
        let (address, zone) = text.split_once('%').unwrap_or((text, "_"));
        let (groups, last) = address.rsplit_once(':').unwrap_or_default();
        (2..=COLONS_MAX).contains(&address.matches(':').count())
            && groups.split(':').all(is_hex_group)
            && (is_hex_group(last) || is_port(last) || is_ipv4(last))
            && !zone.is_empty()
            && is_name(zone, "")
    };
    (is_address(text) || is_address(without_port(text))) && (text.contains("::") || text.matches(':').count() >= 5)
}

fn is_bracketed(text: &str) -> bool {
    text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).is_some_and(|host| {
        let (address, zone) = host.split_once('%').unwrap_or((host, ""));
        address.chars().all(|c| c.is_ascii_hexdigit() || ":.".contains(c)) && is_name(zone, "")
    })
}

/// Reads a URL whose path may hold a key, so that only its hash is shown.
fn read_other_url(text: &str) -> Option<String> {
    let rest = split_scheme(text).1;
    let (authority, tail) = split_before(rest.strip_prefix("//").unwrap_or(rest), "/?#");
    let (credentials, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let path = until(tail, "?#").trim_matches('/');
    if !is_address(host) || starts_with_fields(credentials) {
        return None;
    }
    // Before a later `@`, the host could be a user's name or a part of a password.
    let is_only_host = host == authority && (is_literal(host) || host.contains('.') && !host.contains(':'));
    let is_uncertain = tail.contains('@') && !is_only_host || may_have_parameter(credentials);
    if path.is_empty() {
        return (!(is_uncertain || tail.contains(',') && tail.contains("://"))).then(|| host.to_owned());
    }
    Some(if is_uncertain { hash(&format!("{host}/{path}")) } else { format!("{host}{}", hash(path)) })
}

/// Of 100 paths on one host, two have the same hash in one list of a million.
fn hash(path: &str) -> String {
    let hash = Sha256::digest(path);
    format!("~{:08x}", u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]))
}

/// Returns whether text before an `@` is the start of a structure, header or record, whose password has the `@`.
fn starts_with_fields(credentials: &str) -> bool {
    let is_separator = |c| ":|,;".contains(c) || is_space(c);
    let (user, rest) = split_before(credentials, ":/");
    let has_port = |password: &str| password.split_once(is_separator).is_some_and(|(port, _)| is_port(port));
    user.starts_with(['[', '{', '('])
        || user.contains(is_separator)
        || rest
            .strip_prefix(':')
            .is_some_and(|password| is_ipv4(user) || password.starts_with(' ') || has_port(password))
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
    if may_have_parameter(credentials)
        || starts_with_fields(credentials)
        || may_have_host(scheme, credentials, location)
    {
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
    let is_scheme = |end: &usize| {
        text[..*end].trim_start_matches(' ').chars().all(|c| c.is_ascii_alphanumeric() || "+.:_-".contains(c))
    };
    text.split_at(text.find("://").filter(is_scheme).map_or(0, |end| end + "://".len()))
}

fn is_password(key: &str) -> bool {
    let letters = letters(key);
    letters.contains("pass") || letters.contains("pwd")
}

fn letters(key: &str) -> String {
    key.chars().filter(char::is_ascii_alphabetic).map(|c| c.to_ascii_lowercase()).collect()
}

/// A name lacks the punctuation that separates fields.
fn is_name(text: &str, others: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || !c.is_ascii() || "_.*+~$(){}-".contains(c) || others.contains(c))
}

fn is_hex_group(text: &str) -> bool {
    text.len() <= 4 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn without_port(text: &str) -> &str {
    text.rsplit_once(':').filter(|(_, port)| is_port(port)).map_or(text, |(host, _)| host)
}

fn is_port(text: &str) -> bool {
    text.len() <= 5 && is_number(text)
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_space(character: char) -> bool {
    SPACES.contains(character)
}

fn pieces<'t>(text: &'t str, separators: &str) -> impl Iterator<Item = &'t str> {
    text.split(|c| separators.contains(c)).filter(|piece| !piece.is_empty())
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

/// Of an IPv6 address and its port.
const COLONS_MAX: usize = 8;

/// More than any driver has keys. It bounds the cost of reading a list.
const PAIRS_MAX: usize = 256;

/// Of a label. A host, port, user and password are four.
const WORDS_MAX: usize = 3;

/// Schemes whose path is a database, an index, a virtual host, a socket or a gRPC target.
const SCHEMES: &str = "postgres postgresql pgsql cockroachdb redshift mysql mysqlx mariadb sqlserver mssql oracle db2 clickhouse \
    snowflake trino presto sqlite redis rediss redis-sentinel valkey valkeys memcached mongodb cassandra \
    couchbase couchbases neo4j bolt amqp amqps kafka nats unix ipc dns xds passthrough";

const SPACES: &str = " \t\n\x0b\x0c\r";
