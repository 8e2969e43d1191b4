//! Accounts for every setting of resilience4j: it was imported, or a note says why not.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::properties::{Origin, Property};

/// A remark on one setting.
#[derive(Debug, Serialize)]
pub struct Note {
    pub file: String,
    pub line: u32,
    pub key: String,
    pub reason: String,
}

/// Keeps the first reason for each setting, however many instances inherit it.
#[derive(Default)]
pub(super) struct Notes {
    used: BTreeSet<Origin>,
    omitted: BTreeMap<Origin, String>,
    differences: BTreeSet<(Origin, String)>,
}

impl Notes {
    pub(super) fn mark_used(&mut self, property: &Property) {
        self.used.insert(property.origin.clone());
    }

    pub(super) fn omit(&mut self, property: &Property, reason: &str) {
        self.omitted.entry(property.origin.clone()).or_insert_with(|| reason.to_owned());
    }

    pub(super) fn differs(&mut self, property: &Property, reason: &str) {
        self.differences.insert((property.origin.clone(), reason.to_owned()));
    }

    /// Returns the settings that were not imported, and those that differ.
    pub(super) fn finish(
        mut self,
        all: &[Property],
        why_unused: impl Fn(&Property) -> &'static str,
    ) -> (Vec<Note>, Vec<Note>) {
        for property in all {
            if !self.used.contains(&property.origin) {
                self.omit(property, why_unused(property));
            }
        }
        self.differences.retain(|(origin, _)| !self.omitted.contains_key(origin));
        let note = |(Origin { file, line, key }, reason)| Note { file: file.to_string(), line, key, reason };
        (self.omitted.into_iter().map(note).collect(), self.differences.into_iter().map(note).collect())
    }
}
