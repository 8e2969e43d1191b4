//! The name under which an instance is reported: one valid segment with what is safe to show, or else its position.
//!
//! Addresses, labels and socket paths are shown whole. A connection string keeps its host, port and database, and an
//! entry of a proxy list or `.pgpass` its host and port. Any other URL keeps its host and port, with a hash of its path.
//! If an `@` after that host makes it uncertain, the name is only a hash of both.
//!
//! An entry is named by its position in these cases:
//!
//! - It has none of those forms, as with `app:secret`, JSON, the JDBC URLs of DB2 and Teradata, or Azure's `Endpoint=`.
//! - A part of its password could be mistaken for the host, as in `postgresql://app:12#34@db-1`. A new password can
//!   therefore rename it, unless it is percent-encoded in a URL, or follows the host in a list.
//! - Its name may omit what distinguishes it, and a different entry before it has the same name.

mod address;

use std::fmt;
use std::sync::Arc;

use foldhash::HashMap;

pub(crate) type Name = Arc<str>;

/// The names of the strings that callers have offered, and whether each is abridged.
#[derive(Default)]
pub(super) struct Names(HashMap<Box<str>, (Name, bool)>);

impl Names {
    /// Reads the name of a list's entry. Its position names it, if it has no name or that of an earlier entry.
    pub(super) fn at<S: AsRef<str>, T>(&mut self, list: &[S], index: usize, read: impl FnOnce(&Name) -> T) -> T {
        let given = list[index].as_ref();
        if let Some((name, false)) = self.0.get(given) {
            return read(name);
        }
        let (name, is_abridged) = self.of(given);
        let mut earlier = list[..index.min(COMPARED_MAX)].iter().map(AsRef::as_ref);
        if name.is_empty() || is_abridged && earlier.any(|other| other != given && self.of(other).0 == name) {
            return read(&format!("unnamed-{}", index + 1).into());
        }
        read(&name)
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    fn of(&mut self, given: &str) -> (Name, bool) {
        if let Some(known) = self.0.get(given) {
            return known.clone();
        }
        let name = name_of(given);
        // Such a name may omit what distinguishes two hosts. A cut can remove a character of four bytes.
        let is_abridged = name.is_empty() || may_have_password(given) || name.len() > NAME_MAX - 4;
        if self.0.len() < CACHED_MAX && given.len() <= CACHED_LEN_MAX {
            self.0.insert(given.into(), (Name::clone(&name), is_abridged));
        }
        (name, is_abridged)
    }
}

/// Omits the strings, because they can have passwords.
impl fmt::Debug for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.values().map(|(name, _)| name)).finish()
    }
}

/// Returns an empty name if nothing may be shown.
fn name_of(given: &str) -> Name {
    let name = segment(&address::of(given).unwrap_or_default());
    if name.len() <= NAME_MAX || !(name.contains('~') || may_have_password(given)) {
        return name[..name.floor_char_boundary(NAME_MAX)].into();
    }
    // The hash keeps long addresses apart, and is the same on all hosts.
    let suffix = format!("~{:016x}", fnv1a(&name));
    format!("{}{suffix}", &name[..name.floor_char_boundary(NAME_MAX - suffix.len())]).into()
}

fn may_have_password(given: &str) -> bool {
    given.contains(['@', '=']) || address::of_record(given).is_some()
}

fn segment(address: &str) -> String {
    address.trim_matches('/').replace(|c: char| matches!(c, '/' | '*') || c.is_whitespace() || c.is_control(), "_")
}

fn fnv1a(name: &str) -> u64 {
    name.bytes().fold(0xcbf2_9ce4_8422_2325, |state, byte| (state ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

const NAME_MAX: usize = 128;

/// The first entries of a list, with which later names are compared. It bounds the cost of a choice.
const COMPARED_MAX: usize = 64;

/// Further and longer strings are read again for each choice.
const CACHED_MAX: usize = 10_000;
const CACHED_LEN_MAX: usize = 1_024;

#[cfg(test)]
mod tests {
    use super::Names;
    use crate::instances::{Offer, Order};

    #[test]
    fn entries_of_a_list_get_distinct_names_and_debug_shows_no_password() {
        let file: serde_json::Value =
            serde_json::from_str(include_str!("../../../tests/data/instance_names.json")).unwrap();
        let mut names = Names::default();
        for case in file["lists"].as_array().unwrap() {
            let list: Vec<_> = case["given"].as_array().unwrap().iter().map(|of| of.as_str().unwrap()).collect();
            let offer = Offer { instances: &list, order: Order::Any, caller: 0 };
            assert!(!format!("{offer:?}").contains("secret"));
            for index in 0..list.len() {
                assert_eq!(names.at(&list, index, ToString::to_string), case["names"][index]);
            }
        }
        assert!(!format!("{names:?}").contains("secret"));
    }
}
