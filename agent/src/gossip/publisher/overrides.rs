//! Tracks which overrides have been written. Each is written once, and again if it expires.

use std::collections::BTreeMap;

use super::Write;
use crate::core::cluster::overrides::{ClusterOverride, Command, Subject};
use crate::core::name::HostId;
use crate::core::time::MonoTime;

/// The overrides to publish, and those already written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct OverrideWriting {
    wanted: BTreeMap<Subject, ClusterOverride>,
    /// When `wanted` was set.
    at: MonoTime,
    written: BTreeMap<Subject, (u64, HostId, Command)>,
}

impl OverrideWriting {
    pub(super) fn want(&mut self, overrides: &BTreeMap<Subject, ClusterOverride>, now: MonoTime) {
        (self.wanted, self.at) = (overrides.clone(), now);
    }

    pub(super) fn restart(&mut self) {
        self.written.clear();
    }

    /// Returns the next write and marks it as done. The latest override goes first.
    pub(super) fn next(&mut self, now: MonoTime) -> Option<Write> {
        let is_written = |(subject, cluster_override): &(&Subject, &ClusterOverride)| {
            self.written.get(*subject)
                == Some(&(cluster_override.number, cluster_override.host.clone(), cluster_override.command))
        };
        if let Some((subject, cluster_override)) = self
            .wanted
            .iter()
            .filter(|entry| !is_written(entry))
            .min_by_key(|(_, cluster_override)| cluster_override.age)
        {
            self.written.insert(
                subject.clone(),
                (cluster_override.number, cluster_override.host.clone(), cluster_override.command),
            );
            return Some(Write::ClusterOverride {
                cluster_override: cluster_override.clone(),
                held: now.since(self.at) + cluster_override.age,
            });
        }
        let gone = self.written.keys().find(|subject| !self.wanted.contains_key(*subject)).cloned()?;
        self.written.remove(&gone);
        Some(Write::DropOverride(gone))
    }
}
