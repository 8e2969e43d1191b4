//! Presents the interactions of policy keys: as the notes of `config check`, and on the lines of a listing.

use std::collections::{BTreeMap, BTreeSet};

use super::{Listing, ListingLine};
use crate::config::Config;
use crate::config::policy::interactions::{Interactions, Note};
use crate::config::policy::layer::Origin;
use crate::config::yaml::error::{ERRORS_SHOWN_MAX, Position};
use crate::core::policy::Authority;

impl Config {
    /// Returns a line for each side effect of a written key, in the order of the file.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::from_iter(self.all_notes());
        notes.sort_by_key(|note| note.key.origin.position);
        let describe = |note: &Note| {
            let Position { line, column } = note.key.origin.position;
            let layer = self.layer_name(Some(note.key.origin)).unwrap_or_default();
            format!("{}:{line}:{column}: note: {layer}: {}", self.file, sentence(note))
        };
        let mut lines: Vec<String> = notes.iter().take(ERRORS_SHOWN_MAX).map(describe).collect();
        if notes.len() > lines.len() {
            lines.push(format!("{}: note: and {} more", self.file, notes.len() - lines.len()));
        }
        lines
    }

    /// The notes of all policies. One that many services inherit appears once.
    pub(super) fn all_notes(&self) -> BTreeSet<Note> {
        self.services.all_interactions().flat_map(|policy| policy.notes(self.peer_authority())).collect()
    }

    /// The agent-wide authority of peers; `None` if gossip is off.
    pub(super) fn peer_authority(&self) -> Option<Authority> {
        self.gossip.on.value.then_some(self.cluster.authority.value)
    }
}

impl Listing {
    /// Puts each note on the first line of its key.
    pub(super) fn attach(&mut self, notes: impl IntoIterator<Item = Note>) {
        let mut by_origin: BTreeMap<Origin, Vec<String>> = BTreeMap::new();
        for note in notes {
            by_origin.entry(note.key.origin).or_default().push(sentence(&note));
        }
        for line in &mut self.lines {
            line.notes = line.origin.and_then(|origin| by_origin.remove(&origin)).unwrap_or_default();
        }
    }

    /// Names the cause of each default that a written key has changed.
    pub(super) fn mark_implied(&mut self, policy: &Interactions<'_>) {
        for (path, cause) in policy.implied() {
            let path = [&["circuit_breaker"], path].concat();
            if let Some(line) = self.lines.iter_mut().find(|line| line.path == path) {
                line.implied_by = Some(cause.path.join("."));
            }
        }
    }

    /// Marks the unwritten keys of a policy's `cluster` section, which follow the agent's.
    pub(super) fn mark_agent_wide(&mut self) {
        let follows = |line: &&mut ListingLine| line.origin.is_none() && line.path[1] == "cluster";
        for line in self.lines.iter_mut().filter(follows) {
            (line.implied_by, line.is_comment) = (Some("top-level cluster".to_owned()), true);
        }
    }
}

fn sentence(note: &Note) -> String {
    format!("{} {}", note.key.path.join("."), note.text)
}
