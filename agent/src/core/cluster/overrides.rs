//! Cluster-wide overrides, called orders: one replicated last-writer-wins register for each service.
//!
//! Every host has the whole register. An order's stamp comes from a hybrid logical clock (`clocks`), so the latest
//! command wins even if two were given on both sides of a partition. Merging is commutative and idempotent, and hosts
//! with equal checksums have the same orders (`shard`).
//!
//! An order travels with its age, measured on monotonic clocks, in direct messages only. A timed one therefore ends at
//! the same moment on all hosts, whatever their wall clocks say. A downtime is measured by the wall clock, so an age that
//! includes one is checked against the cluster time.
//!
//! A command for one host takes part in the same ordering: it stands until a later order arrives. A deploy has a
//! register of its own. It changes no state and revokes nothing.

pub mod clocks;
mod order;
mod shard;

use std::collections::BTreeMap;
use std::time::Duration;

use self::order::Entry;
pub use self::order::{Command, Order, Subject};
use self::shard::Shard;
pub use self::shard::{SHARD_MAX, ShardSnapshot, ShardState};
use super::carriers::is_carrier;
use crate::core::fnv::Fnv;
use crate::core::name::HostId;
use crate::core::time::MonoTime;

/// The register, and the commands for this host alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Orders {
    shards: Vec<Shard>,
}

/// The limit of [`ORDERS_MAX`] is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooMany;

/// What a changed register asks of this host's breaker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Apply(Order),
    /// End the override or deploy, if there is one. An old force-close must not close a service that is failing now.
    Lift(Option<Order>),
    /// A later command for this host stands.
    Keep,
}

/// A message between the registers of two hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replication {
    /// A new order, from the host where it was issued. `cluster_ms` is the sender's cluster time.
    Push { order: Order, cluster_ms: u64 },
    /// Answers a push.
    Confirm { host: HostId, subject: Subject, number: u64, is_applied: bool },
    /// Asks for the peer's wall clock, and for the shards whose checksums differ from these.
    Compare { sent: MonoTime, checksums: Vec<u64> },
    /// Answers a comparison with as many shards as fit in a message.
    Differences { host: HostId, sent: MonoTime, clock_ms: u64, shards: Vec<ShardState> },
}

impl Default for Orders {
    fn default() -> Self {
        Self { shards: vec![Shard::default(); SHARDS] }
    }
}

impl Orders {
    /// Stamps an order that is issued on this host. It is not stored until it is passed to [`Orders::record`].
    pub fn stamp(&self, now: MonoTime, cluster_ms: u64, order: Order) -> Result<Order, TooMany> {
        let subject = order.subject();
        let shard = self.shard(&subject);
        let known = shard.entries.get(&subject);
        if order.command.holds() && !known.is_some_and(|known| known.is_in_force(now)) {
            let in_force = |shard: &Shard| shard.entries.values().filter(|entry| entry.is_in_force(now)).count();
            if self.shards.iter().map(in_force).sum::<usize>() >= ORDERS_MAX || in_force(shard) >= SHARD_IN_FORCE_MAX {
                return Err(TooMany);
            }
        }
        let previous = known.map_or(0, |known| known.order.number).max(shard.horizon);
        Ok(Order { number: cluster_ms.max(previous + 1), ..order })
    }

    /// Stores an order that this host has issued and applied.
    pub fn record(&mut self, now: MonoTime, order: Order) {
        let subject = order.subject();
        let shard = self.shard_mut(&subject);
        shard.merge_order(now, order);
        shard.pending.remove(&subject);
        shard.local.remove(&subject);
    }

    /// Stores a command that this host has applied to itself alone.
    pub fn record_local(&mut self, now: MonoTime, order: Order) {
        self.shard_mut(&order.subject()).record_local(now, order);
    }

    /// Merges an order from a peer. Returns whether the register changed.
    pub fn merge_order(&mut self, now: MonoTime, order: Order) -> bool {
        order.number <= NUMBER_MAX && self.shard_mut(&order.subject()).merge_order(now, order)
    }

    /// Merges an order that `relay`, an agent without the register, publishes. Such an agent forgets old orders and then
    /// counts from one again, so a command that was just given there gets a stamp if its number would lose.
    pub fn merge_legacy(&mut self, now: MonoTime, cluster_ms: u64, relay: &HostId, order: Order) -> bool {
        let subject = order.subject();
        let shard = self.shard(&subject);
        let known = shard.entries.get(&subject);
        let previous = known.map_or(shard.horizon, |known| known.order.number);
        let is_later = |known: &Entry| {
            let is_same = (&known.order.host, known.order.command) == (&order.host, order.command);
            known.issued.age(now) > order.age + if is_same { JUST_ISSUED } else { Duration::ZERO }
        };
        let is_new = *relay == order.host && order.age < JUST_ISSUED && known.is_none_or(is_later);
        let number = if is_new && order.number <= previous { cluster_ms.max(previous + 1) } else { order.number };
        self.merge_order(now, Order { number, ..order })
    }

    /// Merges a peer's shard. Returns whether the register changed. An invalid shard is ignored.
    pub fn merge(&mut self, now: MonoTime, state: ShardState) -> bool {
        let is_valid = |order: &Order| order.number <= NUMBER_MAX && index_of(&order.subject()) == state.index;
        if state.horizon > NUMBER_MAX || !state.orders.iter().all(is_valid) {
            return false;
        }
        self.shards.get_mut(state.index).is_some_and(|shard| shard.merge(now, state))
    }

    /// Marks the orders whose time is over. Returns whether there were any.
    pub fn expire(&mut self, now: MonoTime) -> bool {
        self.shards.iter_mut().filter_map(|shard| shard.expire(now).then_some(())).count() > 0
    }

    /// Corrects estimated ages, given a cluster time that several clocks confirm. Corrected orders become pending.
    pub fn correct_ages(&mut self, now: MonoTime, cluster_ms: u64) {
        self.shards.iter_mut().for_each(|shard| shard.correct_ages(now, cluster_ms));
    }

    /// The changes that this host has yet to apply. Each stays until it is passed to [`Orders::settle`].
    pub fn pending(&self, now: MonoTime) -> Vec<(Subject, Effect)> {
        let effect = |shard: &Shard, subject: &Subject| {
            let entry = shard.entries.get(subject);
            if shard.has_later_local(subject, entry.map(|entry| entry.issued)) {
                return Effect::Keep;
            }
            match entry.map(|entry| entry.order_at(now)) {
                Some(order) if order.is_in_force() || !order.command.holds() && order.age < RELEASE_FRESH => {
                    Effect::Apply(order)
                }
                order => Effect::Lift(order),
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

    /// Whether this host has applied the order, and nothing later. `None` if it has not received it.
    pub fn is_applied(&self, order: &Order) -> Option<bool> {
        let subject = order.subject();
        let shard = self.shard(&subject);
        let known = shard.entries.get(&subject).filter(|known| known.order.rank() >= order.rank())?;
        let is_settled = !shard.pending.contains(&subject) && !shard.local.contains_key(&subject);
        Some(known.order.rank() == order.rank() && is_settled)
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
        let indices = (0..SHARDS).map(|turn| (first % SHARDS + turn) % SHARDS).filter(differs).filter(fits);
        indices.map(|index| self.shards[index].state(now, index)).collect()
    }

    /// The orders that this host publishes for agents without the register: the latest of those that it issued or is a
    /// carrier of. Timed orders that have ended are left out, because such an agent can misjudge their age.
    pub fn for_legacy_peers(&self, now: MonoTime, me: &HostId, others: &[HostId]) -> BTreeMap<Subject, Order> {
        let matters = |entry: &&Entry| {
            entry.is_in_force(now) || !entry.order.command.holds() && entry.issued.age(now) < LEGACY_RELEASE_LIFE
        };
        let mut entries: Vec<&Entry> =
            self.shards.iter().flat_map(|shard| shard.entries.values()).filter(matters).collect();
        entries.sort_by_key(|entry| std::cmp::Reverse((entry.order.command.holds(), entry.issued)));
        let is_ours =
            |entry: &&Entry| entry.order.host == *me || is_carrier(CARRIERS, entry.order.service.as_str(), me, others);
        let ours = entries.into_iter().take(LEGACY_ORDERS_MAX).filter(is_ours);
        ours.map(|entry| (entry.order.subject(), entry.order_at(now))).collect()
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
        for order in state.orders.into_iter().filter(|order| order.number <= NUMBER_MAX) {
            self.shard_mut(&order.subject()).entries.insert(order.subject(), Entry::new(now, order));
        }
        pending.into_iter().for_each(|subject| _ = self.shard_mut(&subject).pending.insert(subject));
        local.into_iter().for_each(|order| self.record_local(now, order));
        self.shards.iter_mut().for_each(|shard| _ = shard.refresh());
    }

    /// The command that this host follows for a subject, and whether it is cluster-wide.
    pub fn followed(&self, now: MonoTime, subject: &Subject) -> Option<(Order, bool)> {
        let shard = self.shard(subject);
        let cluster = shard.entries.get(subject).filter(|_| !shard.pending.contains(subject));
        let local = shard.local.get(subject).map(|entry| (entry.order_at(now), false));
        local.or_else(|| cluster.map(|entry| (entry.order_at(now), true)))
    }

    /// Whether a stored command accounts for an override of the subject on this host.
    pub fn explains(&self, subject: &Subject) -> bool {
        let shard = self.shard(subject);
        let is_override = shard.entries.get(subject).is_some_and(|entry| entry.order.command.holds());
        is_override || shard.pending.contains(subject) || shard.local.contains_key(subject)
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
    (Fnv::of(subject.service.as_str().as_bytes()).mixed() % SHARDS as u64) as usize
}

/// The number of shards. It is part of the gossip protocol and of the state file.
pub const SHARDS: usize = 64;

/// Most cluster-wide overrides and deploys in force. Those that have ended do not count.
pub const ORDERS_MAX: usize = 1_024;

/// Most orders in force in one shard: four times the average at the limit, which leaves room for tombstones.
const SHARD_IN_FORCE_MAX: usize = 64;

/// The highest stamp accepted. Agents without the register have the same limit.
const NUMBER_MAX: u64 = 1 << 48;

/// How long a force-close or reset also closes a breaker that opened by itself.
const RELEASE_FRESH: Duration = Duration::from_secs(10);

/// The age up to which the estimate from heartbeats is good enough to place a command in time.
const JUST_ISSUED: Duration = Duration::from_secs(5);

/// Hosts that publish an order for agents without the register, besides the one that issued it.
const CARRIERS: usize = 3;

/// Most orders that an agent without the register stores.
pub const LEGACY_ORDERS_MAX: usize = 256;

/// How long an agent without the register remembers a force-close or reset.
const LEGACY_RELEASE_LIFE: Duration = Duration::from_secs(7 * 24 * 3_600);

#[cfg(test)]
mod tests;
