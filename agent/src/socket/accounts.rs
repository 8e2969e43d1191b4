//! Resolves user and group names to ids, from `/etc/passwd` and `/etc/group`.
//!
//! Only these files are read. Accounts in a directory service would need the system's C library and the modules it
//! loads, so they must be configured by numeric id.

use std::collections::BTreeSet;
use std::path::Path;

use crate::config::Principal;

/// Why a name could not be resolved.
#[derive(Debug, thiserror::Error)]
pub enum AccountError {
    /// The file could not be read.
    #[error("cannot read {file}: {source}")]
    Unreadable { file: &'static str, source: std::io::Error },
    /// The file has no such name.
    #[error("{file} has no {name:?}; create it, or use its numeric ID")]
    Unknown { file: &'static str, name: String },
}

/// Returns the uid.
pub fn user(user: &Principal) -> Result<u32, AccountError> {
    number(user, "/etc/passwd")
}

/// Returns the gid.
pub fn group(group: &Principal) -> Result<u32, AccountError> {
    number(group, "/etc/group")
}

/// Returns the uids of a group's listed members, and of users who have it as their primary group.
pub fn members(of: &Principal) -> Result<BTreeSet<u32>, AccountError> {
    let read = |file| std::fs::read_to_string(file).map_err(|source| AccountError::Unreadable { file, source });
    Ok(members_in(&read("/etc/passwd")?, &read("/etc/group")?, group(of)?))
}

fn members_in(users: &str, groups: &str, group: u32) -> BTreeSet<u32> {
    let fields = |line: &str| line.split(':').map(str::to_owned).collect::<Vec<_>>();
    let is_it = |field: Option<&String>| field.and_then(|id| id.parse().ok()) == Some(group);
    let lines = groups.lines().map(fields).filter(|line| is_it(line.get(2)));
    let listed: Vec<String> =
        lines.filter_map(|line| line.get(3).cloned()).flat_map(|names| fields(&names.replace(',', ":"))).collect();
    let users = users.lines().map(fields).filter(|line| is_it(line.get(3)) || listed.contains(&line[0]));
    users.filter_map(|line| line.get(2)?.parse().ok()).collect()
}

fn number(of: &Principal, file: &'static str) -> Result<u32, AccountError> {
    match of {
        Principal::Id(id) => Ok(*id),
        Principal::Name(name) => {
            let text =
                std::fs::read_to_string(Path::new(file)).map_err(|source| AccountError::Unreadable { file, source })?;
            find(&text, name).ok_or_else(|| AccountError::Unknown { file, name: name.clone() })
        }
    }
}

/// Looks up an id. In both files the name is the first field and the id is the third.
fn find(text: &str, name: &str) -> Option<u32> {
    text.lines().find_map(|line| {
        let mut fields = line.split(':');
        (fields.next()? == name).then(|| fields.nth(1)?.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_found_by_its_whole_first_field() {
        let text = "root:x:0:0:root:/root:/bin/sh\nbreaker:x:998:997::/:/bin/false\nbroken:x\n";
        assert_eq!(find(text, "breaker"), Some(998));
        assert_eq!(find(text, "break"), None);
        assert_eq!(find(text, "broken"), None);
        assert_eq!(find(text, ""), None);
    }

    #[test]
    fn a_group_has_those_it_lists_and_those_whose_first_it_is() {
        let users = "root:x:0:0::/:\nann:x:7:42::/:\nbob:x:8:8::/:\neve:x:9:9::/:\n";
        let groups = "root:x:0:\nadmins:x:42:bob,root,gone\nothers:x:9:ann\n";
        assert_eq!(members_in(users, groups, 42), BTreeSet::from([0, 7, 8]));
        assert_eq!(members_in(users, groups, 43), BTreeSet::new());
    }

    #[test]
    fn numeric_ids_need_no_file_and_unknown_names_cite_it() {
        assert_eq!(user(&Principal::Id(7)).unwrap(), 7);
        let error = group(&Principal::Name("no-such-group".to_owned())).unwrap_err();
        assert_eq!(error.to_string(), "/etc/group has no \"no-such-group\"; create it, or use its numeric ID");
    }
}
