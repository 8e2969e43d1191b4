//! The name under which an instance is reported: one valid segment, without credentials.

use std::sync::Arc;

pub(crate) type Name = Arc<str>;

pub(super) fn name_of(given: &str) -> Name {
    let rest = given.split_once("://").map_or(given, |(_, rest)| rest);
    let rest = rest.split_once(['?', '#']).map_or(rest, |(rest, _)| rest);
    let rest = rest.rsplit_once('@').map_or(rest, |(_, rest)| rest).trim_matches('/');
    let name = rest.replace(|c: char| matches!(c, '/' | '*') || c.is_whitespace() || c.is_control(), "_");
    if name.is_empty() { "_".into() } else { name[..name.floor_char_boundary(NAME_MAX)].into() }
}

const NAME_MAX: usize = 128;
