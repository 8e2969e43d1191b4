//! Finds the locations of a server that nginx reaches by itself: for a subrequest, or for an error page.

use std::collections::{BTreeMap, BTreeSet};

use regex_lite::{Regex, RegexBuilder};

use super::tree::{Block, Entry};

#[derive(Debug)]
pub(super) struct Server<'a> {
    pub(super) block: Block<'a>,
    /// A directive that sends subrequests to a location, by the location's index.
    pub(super) subrequests: BTreeMap<usize, &'a Entry<'a>>,
    /// The locations that may serve a block's `error_page` directives, by the indexes of both.
    pages: BTreeMap<usize, BTreeMap<usize, Block<'a>>>,
    /// The indexes of the locations that are internal, named, or serve an error page.
    pub(super) redirect_targets: BTreeSet<usize>,
    /// The first `break` in the server or any of its locations.
    pub(super) first_break: Option<&'a Entry<'a>>,
    /// The first `break` that runs before a location is chosen.
    pub(super) own_break: Option<&'a Entry<'a>>,
}

impl<'a> Server<'a> {
    pub(super) fn of(block: Block<'a>) -> Self {
        let patterns = block.subtree().filter_map(|location| Some((location.index, regex(&location.head)?))).collect();
        let targets = |name: &str| {
            let entries = block.ancestry().skip(1).chain(block.subtree()).flat_map(|block| block.own(name));
            let uris: BTreeMap<_, _> = entries.map(|entry| (entry.last(), entry)).collect();
            uris.into_iter().map(|(uri, entry)| (uri, entry, serving(block, uri, &patterns))).collect::<Vec<_>>()
        };
        let subrequests = SUBREQUESTS.into_iter().flat_map(targets);
        let subrequests =
            subrequests.flat_map(|(_, entry, found)| found.into_iter().map(move |location| (location.index, entry)));
        let error_pages: BTreeMap<_, _> =
            targets("error_page").into_iter().map(|(uri, _, found)| (uri, found)).collect();
        let is_internal =
            |block: &Block<'_>| block.defining_block("internal").is_some() || block.head.first().starts_with('@');
        let redirect_targets = block.subtree().filter(is_internal).chain(error_pages.values().flatten().copied());
        let pages = |level: Block<'a>| {
            let found = level.own("error_page").iter().filter_map(|page| error_pages.get(page.last())).flatten();
            (level.index, found.map(|location| (location.index, *location)).collect())
        };
        Self {
            block,
            subrequests: subrequests.collect(),
            redirect_targets: redirect_targets.map(|location| location.index).collect(),
            pages: block.ancestry().skip(1).chain(block.subtree()).map(pages).collect(),
            first_break: block.subtree().flat_map(Block::entries).find(|entry| is_break(entry)),
            own_break: first_break(block),
        }
    }

    pub(super) fn locations(&self) -> impl Iterator<Item = Block<'a>> + use<'a> {
        self.block.subtree().filter(|block| block.head.name == "location")
    }

    /// The locations that serve the error pages of `location`.
    pub(super) fn error_pages(&self, location: Block<'a>) -> impl Iterator<Item = Block<'a>> {
        let pages = location.defining_block("error_page").and_then(|level| self.pages.get(&level.index));
        pages.into_iter().flat_map(BTreeMap::values).copied()
    }
}

/// Whether a directive ends the rewrite directives of its block.
pub(super) fn is_break(entry: &Entry<'_>) -> bool {
    entry.name == "break" || (entry.name == "rewrite" && entry.arguments.len() == 3 && entry.last() == "break")
}

/// The first `break` in a block or its `if` blocks.
pub(super) fn first_break<'a>(block: Block<'a>) -> Option<&'a Entry<'a>> {
    std::iter::once(block).chain(block.children("if")).flat_map(Block::entries).find(|entry| is_break(entry))
}

/// The modifier of a location, such as `=` or `~*`, and its name. nginx allows them in one word.
pub(super) fn modifier_and_name<'a>(head: &'a Entry<'_>) -> (&'a str, &'a str) {
    if head.arguments.len() > 1 {
        return (head.first(), head.last());
    }
    let split = |modifier| Some((modifier, head.first().strip_prefix(modifier)?));
    ["=", "~*", "~"].into_iter().find_map(split).unwrap_or(("", head.first()))
}

/// Returns `None` for a location without a regular expression, or with one that needs PCRE.
fn regex(head: &Entry<'_>) -> Option<Regex> {
    let (modifier, pattern) = modifier_and_name(head);
    let is_regex = head.name == "location" && modifier.starts_with('~');
    is_regex.then(|| RegexBuilder::new(pattern).case_insensitive(modifier == "~*").build().ok())?
}

/// The locations that may serve a URI. There are several if a variable or an unsupported expression leaves it open.
fn serving<'a>(block: Block<'a>, uri: &str, patterns: &BTreeMap<usize, Regex>) -> Vec<Block<'a>> {
    let path = uri.split('?').next().unwrap_or(uri);
    let locations = || block.children("location");
    if let Some((start, _)) = path.split_once('$') {
        let may_match = |location: &Block<'_>| {
            let (modifier, name) = modifier_and_name(&location.head);
            modifier.starts_with('~') || name.starts_with(start) || start.starts_with(name)
        };
        return block.subtree().filter(|block| block.head.name == "location").filter(may_match).collect();
    }
    let exact = (if path.starts_with('@') { "" } else { "=" }, path);
    let found = locations().find(|location| modifier_and_name(&location.head) == exact);
    if found.is_some() || !path.starts_with('/') {
        return found.into_iter().collect();
    }
    let is_prefix =
        |location: &Block<'_>| matches!(modifier_and_name(&location.head), ("" | "^~", name) if path.starts_with(name));
    let prefix = locations().filter(is_prefix).max_by_key(|location| modifier_and_name(&location.head).1.len());
    let within = |location| Some(serving(location, uri, patterns)).filter(|found| !found.is_empty());
    let mut found = prefix.and_then(within).unwrap_or_default();
    let is_nested = found.iter().any(|location| !modifier_and_name(&location.head).0.starts_with('~'));
    if prefix.is_none_or(|location| modifier_and_name(&location.head).0 != "^~") {
        for location in locations().filter(|location| modifier_and_name(&location.head).0.starts_with('~')) {
            let matches = patterns.get(&location.index).map(|pattern| pattern.is_match(path));
            if matches != Some(false) {
                found.extend(within(location).unwrap_or_else(|| vec![location]));
            }
            if matches == Some(true) {
                return found;
            }
        }
    }
    // A nested location is certain only if it is not a regular expression.
    found.extend(prefix.filter(|_| !is_nested));
    found
}

const SUBREQUESTS: [&str; 5] = ["auth_request", "mirror", "add_before_body", "add_after_body", "post_action"];
