//! Orders recursive overrides against the commands for the names below them. The later command wins.
//!
//! A recursive override is one entry of the register, so any later command for its service ends it for all names. The
//! overrides that it has replaced are marked as expired, so that they do not resume then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::cluster_override::{ClusterOverride, Command, Entry};
use super::{OverrideRegister, RELEASE_FRESH};
use crate::name::{ServiceName, levels};
use crate::services::inheritance::{Inheritance, RecursiveOverride};
use crate::time::MonoTime;

/// A command that this host follows.
#[derive(Clone, Copy)]
struct Followed<'a> {
    entry: &'a Entry,
    is_local: bool,
}

impl OverrideRegister {
    /// Ends the overrides that a recursive one has replaced, and returns what the names inherit.
    pub fn resolve_recursive(&mut self, now: MonoTime) -> Inheritance {
        let roots = self.all_followed().filter(|root| root.entry.cluster_override.is_recursive);
        let roots: BTreeMap<&str, Followed<'_>> = roots.map(|root| (root.service().as_str(), root)).collect();
        let (mut recursive, mut exempt, mut replaced) = (BTreeMap::new(), BTreeSet::new(), Vec::new());
        for own in self.all_followed() {
            let above = levels(own.service().as_str()).skip(1).filter_map(|ancestor| roots.get(ancestor));
            let above: Vec<_> = above.collect();
            if above.iter().any(|root| root.is_later_than(own)) {
                replaced.extend(own.entry.is_in_force(now).then(|| own.ended(now)));
                continue;
            }
            if !above.is_empty() {
                exempt.insert(own.service().clone());
            }
            if own.entry.cluster_override.is_recursive {
                recursive.insert(own.service().clone(), Arc::new(own.for_descendants(now)));
            }
        }
        self.expire_replaced(now);
        for ended in replaced {
            // If it is still in force, it ends on this host alone.
            if self.followed(now, &ended.subject()).is_some_and(|(own, _)| own.is_in_force()) {
                self.record_local(now, ended);
            }
        }
        Inheritance { recursive, exempt }
    }

    /// The highest stamp of the other services' overrides that a new one must follow.
    pub(super) fn latest_related(&self, new: &ClusterOverride) -> u64 {
        let related = self.replicated().filter(|known| covers(known, new) || covers(new, known));
        related.map(|known| known.number).max().unwrap_or(0)
    }

    /// Ends the cluster-wide overrides that are replaced on all of their hosts.
    fn expire_replaced(&mut self, now: MonoTime) {
        let roots = self.replicated().filter(|root| root.is_recursive);
        let roots: BTreeMap<&str, &ClusterOverride> = roots.map(|root| (root.service.as_str(), root)).collect();
        let is_replaced = |own: &&ClusterOverride| {
            let mut above = levels(own.service.as_str()).skip(1).filter_map(|ancestor| roots.get(ancestor));
            above.any(|root| root.rank() > own.rank() && (root.fleet_host().is_some() || own.fleet_host().is_none()))
        };
        let replaced: Vec<_> = self.replicated().filter(|own| !own.has_ended()).filter(is_replaced).cloned().collect();
        for own in replaced {
            self.merge_override(now, ClusterOverride { is_expired: true, ..own });
        }
    }

    /// The cluster-wide commands, without deploys. Their ages are not current.
    fn replicated(&self) -> impl Iterator<Item = &ClusterOverride> {
        let all = self.shards.iter().flat_map(|shard| shard.entries.values()).map(|entry| &entry.cluster_override);
        all.filter(|known| known.command != Command::Deploy)
    }

    /// The latest applied command of each service, without deploys.
    fn all_followed(&self) -> impl Iterator<Item = Followed<'_>> {
        let all = self.shards.iter().flat_map(|shard| {
            let is_applied = |subject| !shard.local.contains_key(subject) && !shard.pending.contains(subject);
            let cluster = shard.entries.iter().filter(move |(subject, _)| is_applied(*subject));
            let local = shard.local.values().map(|entry| Followed { entry, is_local: true });
            cluster.map(|(_, entry)| Followed { entry, is_local: false }).chain(local)
        });
        all.filter(|followed| followed.entry.cluster_override.command != Command::Deploy)
    }
}

impl<'a> Followed<'a> {
    fn service(self) -> &'a ServiceName {
        &self.entry.cluster_override.service
    }

    fn is_later_than(self, other: Self) -> bool {
        if self.is_local || other.is_local {
            self.entry.issued > other.entry.issued
        } else {
            self.entry.cluster_override.rank() > other.entry.cluster_override.rank()
        }
    }

    fn ended(self, now: MonoTime) -> ClusterOverride {
        ClusterOverride { is_expired: true, ..self.entry.override_at(now) }
    }

    fn for_descendants(self, now: MonoTime) -> RecursiveOverride {
        let given = self.entry.override_at(now);
        // A restart must not repeat a force-close.
        let is_fresh_release = !given.command.is_lasting() && given.age < RELEASE_FRESH && !given.is_estimated;
        let action = (given.is_in_force() || is_fresh_release)
            .then(|| if self.is_local { given.command.action(given.local_override(now)) } else { given.action(now) });
        RecursiveOverride { issued: self.entry.issued, action }
    }
}

fn covers(above: &ClusterOverride, below: &ClusterOverride) -> bool {
    above.is_recursive && above.service.is_above(&below.service)
}
