//! Derives the lines for one location, or the reason why a guard would change what it does.

use std::collections::BTreeSet;

use super::cache_key::{self, CacheKey};
use super::lines::{self, Rejection};
use super::pass::Pass;
use super::report::Note;
use super::server::{Server, is_break};
use super::tree::{Block, Entry};

/// How to guard a location.
#[derive(Debug)]
pub(super) struct Guard<'a> {
    pub(super) service: String,
    pub(super) lines: Vec<String>,
    /// The entry that the lines follow, unless they come first.
    pub(super) after: Option<&'a Entry<'a>>,
    pub(super) rejection: Rejection,
    pub(super) cache_key: Option<CacheKey>,
    pub(super) differences: Vec<Note>,
}

pub(super) fn guard<'a>(
    server: &Server<'a>,
    location: Block<'a>,
    pass: &Pass<'a>,
    service: &str,
    socket: &str,
) -> Result<Guard<'a>, Note> {
    if !lines::is_plain(service) {
        let flag = format!("--upstream '{}=SERVICE'", pass.upstream);
        return Err(pass.entry.note(format!("the upstream has no fixed name; name its service with {flag}")));
    }
    check_context(server, location)?;
    check_branches(location)?;
    check_logs(server, location)?;
    let (after, rejection) = (position(location)?, rejection(location, pass)?);
    let cache_key = cache_key::derive(server, location, pass)?;
    let (mut lines, mut differences) = (lines::gate(socket, service, pass.protocol, rejection), Vec::new());
    lines.extend(mirrors(location)?);
    lines.extend(cache_key.iter().map(|key| key.line.clone()));
    if is_log_off(location) {
        lines.push(lines::access_log(socket));
    }
    if let Some(update) = location.enabled(&pass.directive("cache_background_update"))
        && location.enabled(&pass.directive("cache")).is_some()
        && location.enabled("log_subrequest").is_none()
    {
        if let Some(off) = location.own("log_subrequest").first() {
            return Err(off.note("the agent would not see the cache's background updates; remove this line"));
        }
        lines.push("log_subrequest on;".to_owned());
        differences.push(update.note("the access log now has the background updates too, so that they count"));
    }
    let use_stale = pass.directive("cache_use_stale");
    if let Some(rule) = stale_without_error(location, pass, &use_stale) {
        // nginx combines the rules of one block.
        let inherited = if location.own(&use_stale).is_empty() { location.effective(&use_stale) } else { &[] };
        let conditions: BTreeSet<_> = inherited.iter().flat_map(|rule| rule.values()).chain(["error"]).collect();
        lines.push(format!("{use_stale} {};", Vec::from_iter(conditions).join(" ")));
        differences.push(rule.note("stale responses now cover connection errors too, because a rejection is one"));
    }
    let limited = location.own("limit_except").iter();
    differences.extend(limited.map(|limit| limit.note("the methods that limit_except restricts are not guarded")));
    Ok(Guard { service: service.to_owned(), lines, after, rejection, cache_key, differences })
}

/// Returns the rule of a cache that serves stale responses for some failures, but would not for a rejection.
fn stale_without_error<'a>(location: Block<'a>, pass: &Pass<'_>, name: &str) -> Option<&'a Entry<'a>> {
    location.enabled(&pass.directive("cache"))?;
    let conditions = || location.effective(name).iter().flat_map(|rule| rule.values());
    let is_word = |word: &str| word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let is_failure =
        |word: &str| word.starts_with("http_5") || matches!(word, "timeout" | "invalid_header" | "http_429");
    let is_missing = conditions().all(|word| is_word(word) && !matches!(word, "error" | "off"));
    location.effective(name).first().filter(|_| is_missing && conditions().any(is_failure))
}

/// Whether `access_log off` applies. It also disables the other logs of its block.
pub(super) fn is_log_off(block: Block<'_>) -> bool {
    block.effective("access_log").iter().any(|log| log.first() == "off")
}

/// Returns a log that the guard would have to disable, but cannot, because other blocks may include its file too.
pub(super) fn included_log_that_is_off<'a>(block: Block<'a>) -> Option<&'a Entry<'a>> {
    block.own("access_log").iter().find(|log| log.is_included()).filter(|_| is_log_off(block))
}

fn check_context(server: &Server<'_>, location: Block<'_>) -> Result<(), Note> {
    if let Some(entry) = server.subrequests.get(&location.index) {
        return Err(entry.note(format!("it serves this {}, which shares the variables of its request", entry.name)));
    }
    // The mirror's location inherits the server's setting.
    match location.enabled("disable_symlinks").or(server.block.enabled("disable_symlinks")) {
        Some(entry) => Err(entry.note("disable_symlinks hides the agent's decisions")),
        None => Ok(()),
    }
}

/// A rejection is an `if` block. It takes the place of any other that has matched, and does not inherit `try_files`.
fn check_branches(location: Block<'_>) -> Result<(), Note> {
    if let Some(try_files) = location.own("try_files").iter().find(|entry| !entry.last().starts_with('=')) {
        return Err(try_files.note("the fallback of try_files would be rejected too"));
    }
    if let Some(pass) = location.children("if").chain(location.children("limit_except")).find_map(Pass::of) {
        return Err(pass.entry.note("a nested block chooses the upstream; give each upstream a location"));
    }
    for entry in location.children("if").filter(|branch| !leaves(*branch)).flat_map(Block::entries) {
        if is_break(entry) {
            return Err(entry.note("a break inside if would bypass the guard"));
        }
        if !matches!(entry.name.as_str(), "set" | "rewrite" | "include") {
            return Err(entry.note(format!("{} inside if would not apply while the service is open", entry.name)));
        }
    }
    Ok(())
}

/// The agent learns of a call from the log of the location in which its request ends.
fn check_logs(server: &Server<'_>, location: Block<'_>) -> Result<(), Note> {
    for block in std::iter::once(location).chain(server.error_pages(location)) {
        if block.defining_block("access_log").is_none() {
            return Err(block.head.note("the agent's log would replace nginx's built-in one; set access_log in http"));
        }
        if let Some(log) = included_log_that_is_off(block) {
            return Err(log.note("access_log off hides calls from the agent; move this line out of its included file"));
        }
    }
    Ok(())
}

/// The guard follows the `if` blocks, which would undo a rejection, and precedes a `break`, which would skip it.
fn position<'a>(location: Block<'a>) -> Result<Option<&'a Entry<'a>>, Note> {
    let entries = location.entries();
    let (before, rest) = entries.split_at(entries.iter().position(is_break).unwrap_or(entries.len()));
    let after = before.iter().rfind(|entry| matches!(entry.name.as_str(), "if" | "rewrite"));
    let Some(stop) = rest.first() else { return Ok(after) };
    let mut later = location.children("if").skip(before.iter().filter(|entry| entry.name == "if").count());
    if let Some(branch) = later.find(|branch| !leaves(*branch)) {
        return Err(branch.head.note("this if follows a break, so the guard has no place; move it up"));
    }
    if after.is_some_and(|entry| entry.statement.span == stop.statement.span) {
        return Err(stop.note("the guard belongs before this break, inside an included file"));
    }
    Ok(after)
}

/// Whether an `if` block always responds by itself.
fn leaves(branch: Block<'_>) -> bool {
    !branch.own("return").is_empty() && !branch.entries().iter().any(is_break)
}

fn rejection(location: Block<'_>, pass: &Pass<'_>) -> Result<Rejection, Note> {
    if location.enabled(&pass.directive("bind")).is_none() {
        return Ok(Rejection::Responder);
    }
    // Only the responder's headers keep a rejection out of the cache. The first rule for a status applies.
    let name = pass.directive("cache_valid");
    let covers_502 = |rule: &&Entry<'_>| rule.values().rev().skip(1).any(|code| matches!(code, "502" | "any"));
    match location.effective(&name).iter().find(covers_502) {
        Some(rule) if !matches!(rule.last(), "0" | "0s") && location.enabled(&pass.directive("cache")).is_some() => {
            let bind = pass.directive("bind");
            Err(rule.note(format!("with {bind}, this rule would store rejections; put {name} 502 0; before it")))
        }
        _ => Ok(Rejection::Down),
    }
}

/// The lines that keep the site's mirrors working beside the guard's.
fn mirrors(location: Block<'_>) -> Result<Vec<String>, Note> {
    if let Some(off) = location.own("mirror").iter().find(|mirror| mirror.first() == "off") {
        return Err(off.note("the guard needs a mirror of its own"));
    }
    if location.enabled("mirror").is_some() {
        let inherited = if location.own("mirror").is_empty() { location.effective("mirror") } else { &[] };
        let repeat = |mirror: &Entry<'_>| match mirror.arguments.as_slice() {
            [uri] if !uri.written.contains(['\n', '\u{fffd}']) => Ok(format!("mirror {};", uri.written)),
            _ => Err(mirror.note("this mirror cannot be repeated on one line")),
        };
        return inherited.iter().map(repeat).collect();
    }
    if location.effective("mirror_request_body").first().is_some_and(|body| body.first() == "off") {
        return Ok(Vec::new());
    }
    if let Some(on) = location.own("mirror_request_body").first() {
        return Err(on.note("the guard's mirror would buffer each request body; remove this line"));
    }
    let inherits = |inner: &Block<'_>| {
        inner.defining_block("mirror_request_body").is_none_or(|level| level.index < location.index)
    };
    match location.subtree().filter(inherits).find_map(|inner| inner.enabled("mirror")) {
        Some(mirror) => {
            Err(mirror.note("this nested mirror would lose its body; put mirror_request_body on; beside it"))
        }
        None => Ok(vec!["mirror_request_body off;".to_owned()]),
    }
}
