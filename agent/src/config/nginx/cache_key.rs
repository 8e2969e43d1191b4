//! Gives a location a cache key that stays the same while its calls are rejected.
//!
//! nginx's default key is the URL that `proxy_pass` requests, and a rejection replaces that directive. No variable holds
//! the URL, so a `map` rebuilds it. A map can neither escape nor unescape a path. For a path that would need this, it
//! yields the request's parts with spaces between them. No URL has a space, so such a key cannot match another request's.
//!
//! Such a path is fetched once more, and no longer shares an entry with others that are rewritten to the same URL.
//!
//! With over a hundred cached locations, nginx may ask for a larger `variables_hash_max_size` for these maps.

use super::pass::Pass;
use super::report::Note;
use super::server::{Server, first_break, modifier_and_name};
use super::tree::{Block, Entry};
use crate::core::fnv::Fnv;

/// The key to write into a location.
#[derive(Debug)]
pub(super) struct CacheKey {
    pub(super) line: String,
    /// The definition of the variable that it uses, for `http`.
    pub(super) map: Option<Vec<String>>,
}

/// Returns `None` if the location's own key can stay.
pub(super) fn derive(server: &Server<'_>, location: Block<'_>, pass: &Pass<'_>) -> Result<Option<CacheKey>, Note> {
    if location.enabled(&pass.directive("cache")).is_none() {
        return Ok(None);
    }
    let key = location.effective(&pass.directive("cache_key")).first();
    if let Some(try_files) = location.own("try_files").first()
        && key.is_none_or(|key| uses(key, depends_on_uri))
    {
        return Err(try_files.note("try_files changes the cache key, but does not run for a rejected call"));
    }
    match key {
        _ if pass.protocol != "proxy" => Ok(None),
        Some(key) if uses(key, |name| is_mapped_from_host(location, name)) => {
            Err(key.note("a rejection changes $proxy_host, from which a map derives this cache key"))
        }
        Some(key) if uses(key, is_host) => with_literal_host(location, pass, key).map(Some),
        Some(_) => Ok(None),
        None => default_key(server, location, pass).map(Some),
    }
}

/// Whether a location would use a key that is written into one that encloses it.
pub(super) fn inherits_key(inner: Block<'_>, outer: Block<'_>) -> bool {
    let has_pass = |block: Block<'_>| !block.own("proxy_pass").is_empty();
    let level = inner.defining_block("proxy_cache_key");
    has_pass(inner) && inner.enabled("proxy_cache").is_some() && level.is_none_or(|level| level.index < outer.index)
}

fn with_literal_host(location: Block<'_>, pass: &Pass<'_>, key: &Entry<'_>) -> Result<CacheKey, Note> {
    if !location.own("proxy_cache_key").is_empty() || !is_literal(pass.upstream) || pass.upstream.starts_with("unix:") {
        return Err(key.note("a rejection changes $proxy_host and $proxy_port; write their values into the cache key"));
    }
    let default_port = if pass.scheme.eq_ignore_ascii_case("https://") { "443" } else { "80" };
    let port = pass.upstream.rsplit_once(':').map(|(_, port)| port).filter(|port| !port.ends_with(']'));
    let host = pass.upstream.strip_suffix(&format!(":{default_port}")).unwrap_or(pass.upstream);
    let mut parts = key.first().split('$');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match split_variable(part) {
            ("proxy_host", rest) => text.extend([host, rest]),
            ("proxy_port", rest) => text.extend([port.unwrap_or(default_port), rest]),
            (name, _) if is_capture(name) => text.extend(["$", part]),
            (name, rest) => text.extend(["${", name, "}", rest]),
        }
    }
    Ok(CacheKey { line: line(&text, key)?, map: None })
}

fn default_key(server: &Server<'_>, location: Block<'_>, pass: &Pass<'_>) -> Result<CacheKey, Note> {
    let refuse = |entry: &Entry<'_>, cause: &str| {
        Err(entry.note(format!("the default cache key cannot be reproduced {cause}; set proxy_cache_key")))
    };
    if !is_literal(pass.upstream) || pass.scheme.is_empty() || pass.upstream.starts_with("unix:") {
        return refuse(pass.entry, "for a variable upstream or a Unix socket");
    }
    if pass.uri.contains('$') {
        return Ok(CacheKey { line: line(pass.entry.first(), pass.entry)?, map: None });
    }
    // The map's regular expressions replace the captures, before nginx builds the request.
    let settings = ["proxy_set_header", "proxy_set_body", "proxy_redirect", "proxy_cache_bypass", "proxy_no_cache"];
    let settings = settings.into_iter().chain(["proxy_cookie_path", "proxy_cookie_domain", "add_header", "error_page"]);
    let runs_later = |entry: &&Entry<'_>| entry.body.is_none() && !matches!(entry.name.as_str(), "set" | "rewrite");
    let mut settings = settings.flat_map(|name| location.effective(name)).chain(location.entries()).filter(runs_later);
    if let Some(entry) = settings.find(|entry| uses(entry, is_capture)) {
        return refuse(entry, "beside a numbered capture");
    }
    let origin = format!("{}{}", pass.scheme, pass.upstream);
    if pass.uri.is_empty() {
        return Ok(CacheKey {
            line: line(&format!("{origin}$breaker_uri"), pass.entry)?,
            map: Some(request_uri_map()),
        });
    }
    // After a `break`, nginx may ignore the URI in `proxy_pass`, even once it has redirected the request.
    let elsewhere = server.first_break.filter(|_| server.redirect_targets.contains(&location.index));
    if let Some(entry) = first_break(location).or(server.own_break).or(elsewhere) {
        return refuse(entry, "after a break");
    }
    let (_, prefix) = modifier_and_name(&location.head);
    if !prefix.starts_with('/') || !is_literal(prefix) || !is_literal(pass.uri) {
        return refuse(pass.entry, "for this location and URI");
    }
    // A hash keeps the name short, and independent of the other locations.
    let variable = format!("$breaker_uri_{:016x}", Fnv::of(prefix.as_bytes()).value());
    let text = format!("{origin}{}{variable}", pass.uri);
    Ok(CacheKey { line: line(&text, pass.entry)?, map: Some(remainder_map(prefix, &variable)) })
}

/// nginx forwards a URI as it has received it, unless it has been rewritten or redirected.
fn request_uri_map() -> Vec<String> {
    vec![
        r#"map "$request_uri $args $uri" $breaker_uri {"#.to_owned(),
        "    volatile;".to_owned(),
        r#"    "~^([^? ]*+)\??+(\S*) \2 \1\z" $request_uri;"#.to_owned(),
        // Normalization leaves such a request as it is, so it differs only because it has been rewritten.
        format!(r#"    "~^(?!\S*/[/.]){UNESCAPED}*(\?\S+)? \S* {UNESCAPED}*\z" $uri$is_args$args;"#),
        r#"    default " $request_uri $args $uri";"#.to_owned(),
        "}".to_owned(),
    ]
}

/// With a URI in `proxy_pass`, nginx appends what follows the location's prefix.
fn remainder_map(prefix: &str, variable: &str) -> Vec<String> {
    vec![
        format!("map $uri {variable} {{"),
        "    volatile;".to_owned(),
        format!(r#"    "~^\Q{prefix}\E({UNESCAPED}*)\z" $1$is_args$args;"#),
        format!(r#"    default " {prefix} $args $uri";"#),
        "}".to_owned(),
    ]
}

fn line(key: &str, origin: &Entry<'_>) -> Result<String, Note> {
    if key.contains(|character: char| character.is_control() || matches!(character, '"' | '\\' | '\u{fffd}')) {
        return Err(origin.note("the cache key has a character that cannot be repeated; set proxy_cache_key here"));
    }
    Ok(format!("proxy_cache_key \"{key}\";"))
}

fn uses(entry: &Entry<'_>, is_wanted: impl Fn(&str) -> bool) -> bool {
    entry.values().flat_map(|value| value.split('$').skip(1)).any(|part| is_wanted(split_variable(part).0))
}

/// Splits the text after a `$` into the variable's name and the rest.
fn split_variable(part: &str) -> (&str, &str) {
    let end = part.find(|character: char| !character.is_ascii_alphanumeric() && character != '_');
    part.strip_prefix('{').and_then(|part| part.split_once('}')).unwrap_or(part.split_at(end.unwrap_or(part.len())))
}

fn is_host(name: &str) -> bool {
    matches!(name, "proxy_host" | "proxy_port")
}

fn is_mapped_from_host(location: Block<'_>, name: &str) -> bool {
    location.effective("map").iter().any(|map| map.last().strip_prefix('$') == Some(name) && uses(map, is_host))
}

fn is_capture(name: &str) -> bool {
    name.starts_with(|character: char| character.is_ascii_digit())
}

fn depends_on_uri(name: &str) -> bool {
    matches!(name, "uri" | "document_uri" | "request_filename" | "fastcgi_script_name" | "fastcgi_path_info")
}

fn is_literal(text: &str) -> bool {
    text.chars().all(|character| character.is_ascii_alphanumeric() || "_/.~,:@=+-[]".contains(character))
}

/// The characters of a path that no version of nginx escapes.
const UNESCAPED: &str = "[A-Za-z0-9_/.~,:@=+-]";
