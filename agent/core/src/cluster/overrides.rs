//! Cluster-wide overrides: one replicated last-writer-wins register for each service.
//!
//! Every host has the whole register. An override's stamp comes from a hybrid logical clock (`clocks`), so the latest
//! command wins even if two were given on both sides of a partition. Merging is commutative and idempotent, and hosts
//! with equal checksums have the same overrides (`shard`).
//!
//! An override travels with its age, measured on monotonic clocks, in direct messages only. A timed one therefore ends
//! at the same moment on all hosts, whatever their wall clocks say. A downtime is measured by the wall clock, so an age
//! that includes one is checked against the cluster time.
//!
//! A command for one host takes part in the same ordering: it applies until a later override arrives. A deploy has a
//! register of its own. A deploy changes no state and revokes nothing.

pub mod clocks;
mod cluster_override;
mod effect;
mod push;
mod recursive;
mod replicator;
mod shard;

use std::time::Duration;

use self::cluster_override::Entry;
pub use self::cluster_override::{ClusterOverride, Command, Subject};
pub use self::effect::Effect;
pub use self::push::Push;
pub use self::replicator::{Pushed, Replicator};
use self::shard::Shard;
pub use self::shard::{SHARD_MAX, ShardSnapshot, ShardState};
use crate::fnv::Fnv;
use crate::name::{HostId, ServiceName};
use crate::time::MonoTime;

/// The register, and the commands for this host alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OverrideRegister {
    shards: Vec<Shard>,
}

/// The limit of [`OVERRIDES_MAX`] is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooMany;

/// A message between the registers of two hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replication {
    /// A new override, from the host where it was issued. `cluster_ms` is the sender's cluster time.
    Push { cluster_override: ClusterOverride, cluster_ms: u64 },
    /// Answers a push.
    Confirm { host: HostId, subject: Subject, number: u64, is_applied: bool },
    /// Asks for the peer's wall clock, and for the shards whose checksums differ from these.
    Compare { sent: MonoTime, checksums: Vec<u64> },
    /// Answers a comparison with as many shards as fit in a message.
    Differences { host: HostId, sent: MonoTime, clock_ms: u64, shards: Vec<ShardState> },
}

impl Default for OverrideRegister {
    fn default() -> Self {
        Self { shards: vec![Shard::default(); SHARDS] }
    }
}

impl OverrideRegister {
    /// Stamps an override that is issued on this host. It is not stored until it is passed to
    /// [`OverrideRegister::record`].
    pub fn stamp(
        &self,
        now: MonoTime,
        cluster_ms: u64,
        cluster_override: ClusterOverride,
    ) -> Result<ClusterOverride, TooMany> {
        let subject = cluster_override.subject();
        let shard = self.shard(&subject);
        let known = shard.entries.get(&subject);
        if cluster_override.command.is_lasting() && !known.is_some_and(|known| known.is_in_force(now)) {
            let in_force = |shard: &Shard| shard.entries.values().filter(|entry| entry.is_in_force(now)).count();
            if self.shards.iter().map(in_force).sum::<usize>() >= OVERRIDES_MAX || in_force(shard) >= SHARD_IN_FORCE_MAX
            {
                return Err(TooMany);
            }
        }
        let previous = known.map_or(0, |known| known.cluster_override.number).max(shard.horizon);
        let previous = previous.max(self.latest_related(&cluster_override));
        Ok(ClusterOverride { number: cluster_ms.max(previous + 1), ..cluster_override })
    }

    /// Stores an override that this host has issued and applied.
    pub fn record(&mut self, now: MonoTime, cluster_override: ClusterOverride) {
        let subject = cluster_override.subject();
        let shard = self.shard_mut(&subject);
        shard.merge_override(now, cluster_override);
        shard.pending.remove(&subject);
        shard.local.remove(&subject);
    }

    /// Stores a command that this host has applied to itself alone.
    pub fn record_local(&mut self, now: MonoTime, cluster_override: ClusterOverride) {
        self.shard_mut(&cluster_override.subject()).record_local(now, cluster_override);
    }

    /// Merges an override from a peer. Returns whether the register changed.
    pub fn merge_override(&mut self, now: MonoTime, cluster_override: ClusterOverride) -> bool {
        cluster_override.number <= NUMBER_MAX
            && self.shard_mut(&cluster_override.subject()).merge_override(now, cluster_override)
    }

    /// Merges a peer's shard. Returns whether the register changed. An invalid shard is ignored.
    pub fn merge(&mut self, now: MonoTime, state: ShardState) -> bool {
        let is_valid = |cluster_override: &ClusterOverride| {
            cluster_override.number <= NUMBER_MAX && index_of(&cluster_override.subject()) == state.index
        };
        if state.horizon > NUMBER_MAX || !state.overrides.iter().all(is_valid) {
            return false;
        }
        self.shards.get_mut(state.index).is_some_and(|shard| shard.merge(now, state))
    }

    /// Marks the overrides whose time is over. Returns whether there were any.
    pub fn expire(&mut self, now: MonoTime) -> bool {
        self.shards.iter_mut().filter_map(|shard| shard.expire(now).then_some(())).count() > 0
    }

    /// Corrects estimated ages, given a cluster time that several clocks confirm. Corrected overrides become pending.
    pub fn correct_ages(&mut self, now: MonoTime, cluster_ms: u64) {
        self.shards.iter_mut().for_each(|shard| shard.correct_ages(now, cluster_ms));
    }

    /// The changes that this host has yet to apply. Each is pending until it is passed to [`OverrideRegister::settle`].
    pub fn pending(&self, now: MonoTime) -> Vec<(Subject, Effect)> {
        let effect = |shard: &Shard, subject: &Subject| {
            let entry = shard.entries.get(subject);
            if shard.has_later_local(subject, entry.map(|entry| entry.issued)) {
                return Effect::Keep;
            }
            match entry.map(|entry| entry.override_at(now)) {
                Some(cluster_override)
                    if cluster_override.is_in_force()
                        || !cluster_override.command.is_lasting() && cluster_override.age < RELEASE_FRESH =>
                {
                    Effect::Apply(cluster_override)
                }
                cluster_override => Effect::Lift(cluster_override),
            }
        };
        let pending = self.shards.iter().flat_map(|shard| shard.pending.iter().map(move |subject| (shard, subject)));
        pending.map(|(shard, subject)| (subject.clone(), effect(shard, subject))).collect()
    }

    /// Records that a pending change was carried out.
    pub fn settle(&mut self, subject: &Subject, effect: &Effect) {
        let shard = self.shard_mut(subject);
        shard.is_modified |= shard.pending.remove(subject);
        if *effect != Effect::Keep {
            shard.local.remove(subject);
        }
    }

    /// Whether this host has applied the override, and nothing later. `None` if it has not received it.
    pub fn is_applied(&self, cluster_override: &ClusterOverride) -> Option<bool> {
        let subject = cluster_override.subject();
        let shard = self.shard(&subject);
        let known =
            shard.entries.get(&subject).filter(|known| known.cluster_override.rank() >= cluster_override.rank())?;
        let is_settled = !shard.pending.contains(&subject) && !shard.local.contains_key(&subject);
        Some(known.cluster_override.rank() == cluster_override.rank() && is_settled)
    }

    /// One number that is equal on hosts with equal registers.
    pub fn checksum(&self) -> u64 {
        self.shards.iter().fold(Fnv::NOTHING, |hash, shard| hash.with(&shard.checksum.to_le_bytes())).value()
    }

    pub fn checksums(&self) -> Vec<u64> {
        self.shards.iter().map(|shard| shard.checksum).collect()
    }

    /// The shards whose checksums differ from a peer's, from shard `first` on, as far as they fit in a message.
    pub fn differences(&self, now: MonoTime, checksums: &[u64], first: usize) -> Vec<ShardState> {
        let differs = |index: &usize| checksums.get(*index).is_some_and(|sum| *sum != self.shards[*index].checksum);
        let mut room = SHARD_MAX;
        let fits =
            |index: &usize| room.checked_sub(self.shards[*index].entries.len()).inspect(|left| room = *left).is_some();
        let indices = (0..SHARDS).map(|context| (first % SHARDS + context) % SHARDS).filter(differs).filter(fits);
        indices.map(|index| self.shards[index].state(now, index)).collect()
    }

    /// Returns the shards to save: all of them, or those that changed since the last call.
    pub fn snapshots(&mut self, now: MonoTime, only_modified: bool) -> Vec<ShardSnapshot> {
        let snapshot = |(index, shard): (usize, &mut Shard)| {
            (std::mem::take(&mut shard.is_modified) || !only_modified).then(|| shard.snapshot(now, index))
        };
        self.shards.iter_mut().enumerate().filter_map(snapshot).collect()
    }

    /// Restores a snapshot at startup. Its ages include the downtime.
    pub fn restore(&mut self, ShardSnapshot { state, pending, local }: ShardSnapshot) {
        let now = MonoTime::START;
        if let Some(shard) = self.shards.get_mut(state.index) {
            shard.horizon = shard.horizon.max(state.horizon.min(NUMBER_MAX));
        }
        for cluster_override in
            state.overrides.into_iter().filter(|cluster_override| cluster_override.number <= NUMBER_MAX)
        {
            self.shard_mut(&cluster_override.subject())
                .entries
                .insert(cluster_override.subject(), Entry::new(now, cluster_override));
        }
        pending.into_iter().for_each(|subject| _ = self.shard_mut(&subject).pending.insert(subject));
        local.into_iter().for_each(|cluster_override| self.record_local(now, cluster_override));
        self.shards.iter_mut().for_each(|shard| _ = shard.refresh());
    }

    /// Drops what a host has brought from another cluster, and returns the number of overrides that end. Local commands
    /// are kept.
    pub fn leave_cluster(&mut self, now: MonoTime) -> usize {
        let in_force = self.entries(now).filter(ClusterOverride::is_in_force).count();
        for shard in &mut self.shards {
            shard.pending.extend(std::mem::take(&mut shard.entries).into_keys());
            shard.horizon = 0;
            shard.refresh();
        }
        in_force
    }

    /// The overrides in force that this host does not apply, without deploys.
    pub fn unapplied(&self, now: MonoTime) -> impl Iterator<Item = ClusterOverride> {
        self.states_in_force(now).filter(|entry| self.is_applied(entry) != Some(true))
    }

    /// The overrides in force that another register has replaced, without deploys.
    pub fn replaced_in(&self, now: MonoTime, other: &Self) -> impl Iterator<Item = ClusterOverride> {
        self.states_in_force(now).filter(|entry| {
            let (subject, shard) = (entry.subject(), other.shard(&entry.subject()));
            shard
                .entries
                .get(&subject)
                .map_or(entry.number <= shard.horizon, |known| known.cluster_override.rank() > entry.rank())
        })
    }

    /// The services that have an override on this host.
    pub fn overridden(&self, now: MonoTime) -> impl Iterator<Item = &ServiceName> {
        let followed = self.shards.iter().flat_map(|shard| {
            shard.entries.iter().filter(|(subject, _)| !shard.local.contains_key(subject)).chain(&shard.local)
        });
        followed
            .filter(move |(subject, entry)| !subject.is_deploy && entry.is_in_force(now))
            .map(|(subject, _)| &subject.service)
    }

    fn states_in_force(&self, now: MonoTime) -> impl Iterator<Item = ClusterOverride> {
        let entries = self.shards.iter().flat_map(|shard| &shard.entries);
        entries
            .filter(move |(subject, entry)| !subject.is_deploy && entry.is_in_force(now))
            .map(move |(_, entry)| entry.override_at(now))
    }

    /// The command that this host follows for a subject, and whether it is cluster-wide.
    pub fn followed(&self, now: MonoTime, subject: &Subject) -> Option<(ClusterOverride, bool)> {
        let shard = self.shard(subject);
        let cluster = shard.entries.get(subject).filter(|_| !shard.pending.contains(subject));
        let local = shard.local.get(subject).map(|entry| (entry.override_at(now), false));
        local.or_else(|| cluster.map(|entry| (entry.override_at(now), true)))
    }

    /// Whether a stored command accounts for an override of the subject on this host.
    pub fn explains(&self, subject: &Subject) -> bool {
        let shard = self.shard(subject);
        let is_override = shard.entries.get(subject).is_some_and(|entry| entry.cluster_override.command.is_lasting());
        is_override || shard.pending.contains(subject) || shard.local.contains_key(subject)
    }

    /// All cluster-wide overrides, ended ones included.
    pub fn entries(&self, now: MonoTime) -> impl Iterator<Item = ClusterOverride> {
        self.shards.iter().flat_map(|shard| shard.entries.values()).map(move |entry| entry.override_at(now))
    }

    /// Merges the fleet-wide overrides of another register, and returns those that changed this one.
    pub fn merge_fleet_wide(&mut self, now: MonoTime, other: &Self) -> Vec<ClusterOverride> {
        let fleet_wide = other.entries(now).filter(|entry| entry.fleet_host().is_some());
        fleet_wide.filter(|entry| self.merge_override(now, entry.clone())).collect()
    }

    /// The subjects of all deploys, ended ones included.
    pub fn deploys(&self) -> Vec<Subject> {
        let subjects = self.shards.iter().flat_map(|shard| shard.entries.keys().chain(shard.local.keys()));
        subjects.filter(|subject| subject.is_deploy).cloned().collect()
    }

    fn shard(&self, subject: &Subject) -> &Shard {
        &self.shards[index_of(subject)]
    }

    fn shard_mut(&mut self, subject: &Subject) -> &mut Shard {
        &mut self.shards[index_of(subject)]
    }
}

fn index_of(subject: &Subject) -> usize {
    (Fnv::of(subject.service.for_peers().as_bytes()).mixed() % SHARDS as u64) as usize
}

/// The number of shards. It is part of the gossip protocol and of the state file.
pub const SHARDS: usize = 64;

/// Most cluster-wide overrides and deploys in force. Those that have ended do not count.
pub const OVERRIDES_MAX: usize = 1_024;

/// Most overrides in force in one shard: four times the average at the limit, which leaves room for tombstones.
const SHARD_IN_FORCE_MAX: usize = 64;

/// The highest stamp accepted.
const NUMBER_MAX: u64 = 1 << 48;

/// How long a force-close or reset also closes a breaker that opened by itself.
const RELEASE_FRESH: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests;
