//! One shard of the register: the latest override of each subject whose name hashes to it.
//!
//! An ended override stays as a tombstone, so that a host that was absent cannot bring back what it replaced.
//! Tombstones are bounded by number, not by time. When the oldest is dropped, its stamp becomes the shard's *horizon*.
//! An override at or below a host's horizon that the host does not have was replaced there, and every host drops it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::clocks::SKEW_MAX;
use super::cluster_override::{ClusterOverride, Entry, Subject};
use crate::fnv::Fnv;
use crate::time::{Moment, MonoTime};

/// The replicated part of a shard, as hosts exchange it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardState {
    pub index: usize,
    pub horizon: u64,
    pub overrides: Vec<ClusterOverride>,
}

/// A shard with what this host alone knows, as it is saved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardSnapshot {
    pub state: ShardState,
    /// The subjects whose override this host has yet to apply.
    pub pending: Vec<Subject>,
    /// The commands for this host alone.
    pub local: Vec<ClusterOverride>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Shard {
    pub(super) entries: BTreeMap<Subject, Entry>,
    pub(super) horizon: u64,
    /// Equal on hosts with equal entries and horizon. Zero for an empty shard.
    pub(super) checksum: u64,
    /// The earliest time at which an entry is marked as expired.
    next_expiry: Option<MonoTime>,
    pub(super) pending: BTreeSet<Subject>,
    /// The latest command for this host alone, for each subject, unless a later override has replaced it.
    pub(super) local: BTreeMap<Subject, Entry>,
    /// Whether it changed since it was last saved.
    pub(super) is_modified: bool,
}

impl Shard {
    /// Merges one override. Returns whether anything changed.
    pub(super) fn merge_override(&mut self, now: MonoTime, cluster_override: ClusterOverride) -> bool {
        self.insert(now, cluster_override);
        self.refresh()
    }

    /// Merges a peer's whole shard. Returns whether anything changed.
    pub(super) fn merge(&mut self, now: MonoTime, ShardState { horizon, overrides, .. }: ShardState) -> bool {
        let theirs: BTreeSet<Subject> = overrides.iter().map(ClusterOverride::subject).collect();
        overrides.into_iter().for_each(|cluster_override| self.insert(now, cluster_override));
        let is_replaced = |subject: &Subject, entry: &mut Entry| {
            entry.cluster_override.number <= horizon && !theirs.contains(subject)
        };
        let replaced = self.entries.extract_if(.., is_replaced).filter(|(_, entry)| entry.is_in_force(now));
        self.pending.extend(replaced.map(|(subject, _)| subject));
        self.horizon = self.horizon.max(horizon);
        self.refresh()
    }

    /// Marks the entries whose time is over. Returns whether there were any.
    pub(super) fn expire(&mut self, now: MonoTime) -> bool {
        let is_due = |expires: Option<MonoTime>| expires.is_some_and(|expires| expires <= now);
        if !is_due(self.next_expiry) {
            return false;
        }
        self.entries.values_mut().for_each(|entry| entry.cluster_override.is_expired |= is_due(entry.expires));
        self.refresh()
    }

    /// Corrects the estimated ages of timed overrides that a wrong wall clock has falsified.
    pub(super) fn correct_ages(&mut self, now: MonoTime, cluster_ms: u64) {
        for (subject, Entry { cluster_override, issued, .. }) in &mut self.entries {
            let is_uncertain =
                cluster_override.is_estimated && cluster_override.lasting.is_some() && !cluster_override.is_expired;
            let Some(issued_ms) = cluster_override.issued_ms.filter(|_| is_uncertain) else { continue };
            let (estimate, age) = (issued.age(now), Duration::from_millis(cluster_ms.saturating_sub(issued_ms)));
            // The issuer's clock and this one may each be off by the tolerance.
            if age.abs_diff(estimate) > SKEW_MAX * 2 {
                // A local command that followed the override must stay the later one.
                if let Some(local) = self.local.get_mut(subject).filter(|local| local.issued >= *issued) {
                    local.issued = local.issued.max(Moment::before(now, age));
                }
                *issued = Moment::before(now, age);
                self.pending.insert(subject.clone());
                self.is_modified = true;
            }
        }
    }

    pub(super) fn record_local(&mut self, now: MonoTime, cluster_override: ClusterOverride) {
        self.local.insert(cluster_override.subject(), Entry::new(now, cluster_override));
        if self.local.len() > LOCAL_MAX {
            let oldest = self.local.iter().min_by_key(|(_, entry)| entry.issued).map(|(subject, _)| subject.clone());
            oldest.and_then(|subject| self.local.remove(&subject));
        }
        self.is_modified = true;
    }

    /// Whether a command for this host alone was given after `issued`.
    pub(super) fn has_later_local(&self, subject: &Subject, issued: Option<Moment>) -> bool {
        self.local.get(subject).is_some_and(|local| issued.is_none_or(|issued| local.issued >= issued))
    }

    pub(super) fn state(&self, now: MonoTime, index: usize) -> ShardState {
        let overrides = self.entries.values().map(|entry| entry.override_at(now)).collect();
        ShardState { index, horizon: self.horizon, overrides }
    }

    pub(super) fn snapshot(&self, now: MonoTime, index: usize) -> ShardSnapshot {
        ShardSnapshot {
            state: self.state(now, index),
            pending: self.pending.iter().cloned().collect(),
            local: self.local.values().map(|entry| entry.override_at(now)).collect(),
        }
    }

    fn insert(&mut self, now: MonoTime, cluster_override: ClusterOverride) {
        let subject = cluster_override.subject();
        match self.entries.get_mut(&subject) {
            None if cluster_override.number <= self.horizon => {}
            Some(known) if known.cluster_override.rank() > cluster_override.rank() => {}
            Some(known) if known.cluster_override.rank() == cluster_override.rank() => {
                if cluster_override.is_expired && known.is_in_force(now) {
                    self.pending.insert(subject);
                }
                known.cluster_override.is_expired |= cluster_override.is_expired;
            }
            _ => {
                self.entries.insert(subject.clone(), Entry::new(now, cluster_override));
                self.pending.insert(subject);
            }
        }
    }

    /// Enforces the size limit, and updates the derived fields. Returns whether the checksum changed.
    pub(super) fn refresh(&mut self) -> bool {
        while self.entries.len() > SHARD_MAX {
            let oldest = self
                .entries
                .iter()
                .min_by_key(|(_, entry)| (!entry.cluster_override.has_ended(), entry.cluster_override.number));
            let Some((subject, number)) =
                oldest.map(|(subject, entry)| (subject.clone(), entry.cluster_override.number))
            else {
                break;
            };
            if self.entries.remove(&subject).is_some_and(|entry| !entry.cluster_override.has_ended()) {
                self.pending.insert(subject);
            }
            self.horizon = self.horizon.max(number);
        }
        let unmarked = self.entries.values().filter(|entry| !entry.cluster_override.is_expired);
        self.next_expiry = unmarked.filter_map(|entry| entry.expires).min();
        let hash = |Entry { cluster_override, .. }: &Entry| {
            let names = Fnv::of(cluster_override.service.for_peers().as_bytes())
                .with(b" ")
                .with(cluster_override.host.as_str().as_bytes());
            names
                .with(&cluster_override.number.to_le_bytes())
                .with(&[cluster_override.command as u8, cluster_override.is_expired.into()])
                .with(if cluster_override.is_recursive { &[1] } else { &[] })
                .mixed()
        };
        let checksum = self.entries.values().map(hash).fold(self.horizon, u64::wrapping_add);
        let has_changed = std::mem::replace(&mut self.checksum, checksum) != checksum;
        self.is_modified |= has_changed;
        has_changed
    }
}

/// Most overrides in a shard, tombstones included. With the longest names and reasons they fit in one message.
pub const SHARD_MAX: usize = 80;

/// Most local commands remembered in a shard: about one for each service that an agent can track.
const LOCAL_MAX: usize = 160;
