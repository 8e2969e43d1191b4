//! Keeps copies of recent incidents on other hosts, so that they outlive the host that recorded them.
//!
//! A host's *carriers* are the two hosts that follow it on a hash ring. It offers them each change until they confirm
//! it. Once it has departed, they offer its incidents to whichever hosts become carriers. Copies are not saved, because
//! a restarted carrier receives them again.
//!
//! An incident is lost only if its host and both carriers stop within seconds of each other.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use serde::Serialize;

use super::incidents::{HostIncident, Origin};
use crate::core::fnv::Fnv;
use crate::core::outage::{Relevance, Symptom, by_relevance};
use crate::core::time::MonoTime;

/// An incident as its host last recorded it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct IncidentCopy {
    pub host: String,
    pub incarnation: u64,
    /// The host's uptime when it recorded this.
    pub uptime_ms: u64,
    /// Its start, in milliseconds since 1970. This is only shown.
    pub began_unix_ms: u64,
    /// The time since it was recorded, which the incident's own ages do not include.
    pub age_ms: u64,
    pub incident: HostIncident,
}

/// A message between two hosts. The host that offers a copy chooses its number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyMessage {
    Offer(Vec<(u64, IncidentCopy)>),
    Confirm(Vec<u64>),
}

/// A live agent that can carry copies.
#[derive(Clone, Copy, Debug)]
pub struct Carrier<'a> {
    pub host: &'a str,
    pub incarnation: u64,
    /// `None` for this host.
    pub address: Option<SocketAddr>,
}

/// This host's recent incidents, and those that it carries for others.
#[derive(Debug, Default)]
pub struct Copies {
    entries: Vec<Entry>,
    /// The number of the latest entry.
    numbered: u64,
}

#[derive(Debug)]
struct Entry {
    copy: IncidentCopy,
    stored_at: MonoTime,
    number: u64,
    /// The address and incarnation of each carrier that has confirmed it.
    holders: BTreeSet<(SocketAddr, u64)>,
}

impl IncidentCopy {
    pub fn service(&self) -> &str {
        &self.incident.service
    }

    pub fn is_ongoing(&self) -> bool {
        self.incident.lasted_ms.is_none()
    }

    pub fn began_ago_ms(&self) -> u64 {
        self.incident.began_ago_ms().saturating_add(self.age_ms)
    }

    /// How long ago it ended, or was last known to be in progress.
    pub fn ended_ago_ms(&self) -> u64 {
        self.incident.ended_ago_ms().unwrap_or(0).saturating_add(self.age_ms)
    }

    pub fn aged(&self, by_ms: u64) -> Self {
        Self { age_ms: self.age_ms.saturating_add(by_ms), ..self.clone() }
    }

    /// Whether an incident of the same host is this one. Ages differ by the delay of messages and the drift of clocks.
    pub fn matches(&self, service: &str, began_ago_ms: u64) -> bool {
        self.service() == service && self.began_ago_ms().abs_diff(began_ago_ms) <= 1_000 + began_ago_ms / 10_000
    }
}

impl Copies {
    /// Records an incident of this host. If only its counts have changed, the entry is kept for `refresh_after`.
    pub fn record(&mut self, now: MonoTime, copy: IncidentCopy, refresh_after: Duration) {
        let is_current = |entry: &Entry| {
            let known = &entry.copy;
            let is_final = !copy.is_ongoing() && known.incident.cost == copy.incident.cost;
            let course = |copy: &IncidentCopy| {
                let incident = &copy.incident;
                (copy.incarnation, incident.noticed_ms, incident.lasted_ms, copy.incident.is_retired)
            };
            course(known) == course(&copy) && (is_final || now.since(entry.stored_at) < refresh_after)
        };
        if !self.position(now, &copy).is_some_and(|index| is_current(&self.entries[index])) {
            self.store(now, copy);
        }
    }

    /// Stores a copy, unless it is outdated. At the limit, the least relevant one makes room.
    pub fn store(&mut self, now: MonoTime, copy: IncidentCopy) {
        if let Some(index) = self.position(now, &copy) {
            let known = &self.entries[index].copy;
            if (known.incarnation, known.uptime_ms) >= (copy.incarnation, copy.uptime_ms) {
                return;
            }
            self.entries.remove(index);
        }
        self.numbered += 1;
        self.entries.push(Entry { copy, stored_at: now, number: self.numbered, holders: BTreeSet::new() });
        if self.entries.len() > COPIES_MAX {
            self.entries = by_relevance(std::mem::take(&mut self.entries), |entry| Relevance {
                age: Duration::from_millis(entry.ended_ago_ms(now)),
                ..entry.copy.incident.relevance(0)
            });
            self.entries.pop();
        }
    }

    pub fn confirm(&mut self, address: SocketAddr, incarnation: u64, numbers: &[u64]) {
        for entry in self.entries.iter_mut().filter(|entry| numbers.contains(&entry.number)) {
            entry.holders.insert((address, incarnation));
        }
    }

    /// Returns what each carrier has yet to confirm, and drops what this host need not keep. `live` includes this host.
    pub fn offers<'a>(
        &mut self,
        now: MonoTime,
        live: impl Iterator<Item = Carrier<'a>>,
    ) -> BTreeMap<SocketAddr, Vec<(u64, IncidentCopy)>> {
        let mut offers: BTreeMap<_, Vec<_>> = BTreeMap::new();
        self.entries.retain(|entry| entry.ended_ago_ms(now) < KEPT_MS);
        if self.entries.is_empty() {
            return offers;
        }
        let ring: BTreeMap<u64, Carrier<'_>> = live.map(|carrier| (ring_position(carrier.host), carrier)).collect();
        self.entries.retain_mut(|entry| {
            let from = ring_position(&entry.copy.host);
            let origin = ring.get(&from).filter(|host| host.incarnation == entry.copy.incarnation);
            let carriers = ring.range(from..).chain(ring.range(..from)).skip(origin.iter().len()).take(CARRIERS);
            let is_carrier = carriers.clone().any(|(_, carrier)| carrier.address.is_none());
            if is_carrier && origin.is_some() {
                return true;
            }
            let wanted: BTreeSet<_> =
                carriers.filter_map(|(_, host)| Some((host.address?, host.incarnation))).collect();
            entry.holders.retain(|holder| wanted.contains(holder));
            for (address, _) in wanted.difference(&entry.holders) {
                offers.entry(*address).or_default().push((entry.number, entry.copy_at(now)));
            }
            let is_own = origin.is_some_and(|host| host.address.is_none());
            is_own || is_carrier || wanted != entry.holders || now.since(entry.stored_at) < SETTLING
        });
        offers
    }

    /// The selected copies, the newest first.
    pub fn newest(&self, now: MonoTime, is_selected: impl Fn(&IncidentCopy) -> bool) -> Vec<IncidentCopy> {
        let selected = self.entries.iter().filter(|entry| is_selected(&entry.copy));
        let mut copies: Vec<_> = selected.map(|entry| entry.copy_at(now)).collect();
        copies.sort_by_key(IncidentCopy::began_ago_ms);
        copies
    }

    /// The services that another host has just recorded as partly failing.
    pub fn failing_elsewhere(&self, now: MonoTime, own_host: &str) -> BTreeSet<&str> {
        let current =
            self.entries.iter().filter(|entry| entry.copy.is_ongoing() && entry.ended_ago_ms(now) < CURRENT_MS);
        let is_failing =
            |copy: &&IncidentCopy| copy.incident.origin.as_ref().and_then(Origin::symptom) == Some(Symptom::Failing);
        current
            .map(|entry| &entry.copy)
            .filter(|copy| copy.host != own_host)
            .filter(is_failing)
            .map(IncidentCopy::service)
            .collect()
    }

    fn position(&self, now: MonoTime, copy: &IncidentCopy) -> Option<usize> {
        let is_alike = |known: &IncidentCopy| known.host == copy.host && known.service() == copy.service();
        self.entries.iter().position(|entry| is_alike(&entry.copy) && is_same(&entry.copy_at(now), copy))
    }
}

impl Entry {
    fn stored_ms(&self, now: MonoTime) -> u64 {
        u64::try_from(now.since(self.stored_at).as_millis()).unwrap_or(u64::MAX)
    }

    fn copy_at(&self, now: MonoTime) -> IncidentCopy {
        self.copy.aged(self.stored_ms(now))
    }

    fn ended_ago_ms(&self, now: MonoTime) -> u64 {
        self.copy.ended_ago_ms().saturating_add(self.stored_ms(now))
    }
}

/// The latest copy of each incident, by host.
pub fn distinct(mut copies: Vec<IncidentCopy>) -> BTreeMap<String, Vec<IncidentCopy>> {
    copies.sort_by_key(|copy| Reverse((copy.incarnation, copy.uptime_ms)));
    let mut hosts: BTreeMap<String, Vec<IncidentCopy>> = BTreeMap::new();
    for copy in copies {
        let kept = hosts.entry(copy.host.clone()).or_default();
        if !kept.iter().any(|known| is_same(known, &copy)) {
            kept.push(copy);
        }
    }
    hosts
}

/// Whether two copies from one host are of one incident. Within an incarnation, the host's own clock tells exactly.
fn is_same(one: &IncidentCopy, other: &IncidentCopy) -> bool {
    if one.incarnation != other.incarnation {
        return one.matches(other.service(), other.began_ago_ms());
    }
    let began = |copy: &IncidentCopy| i128::from(copy.uptime_ms) - i128::from(copy.incident.began_ago_ms());
    one.service() == other.service() && began(one) == began(other)
}

fn ring_position(host: &str) -> u64 {
    Fnv::of(host.as_bytes()).mixed()
}

const CARRIERS: usize = 2;

/// Most copies on a host, and in a message.
pub const COPIES_MAX: usize = 512;

/// The copy of an ongoing incident is refreshed within this time.
const CURRENT_MS: u64 = 7_000;

/// An incident outlives its host by up to a week.
const KEPT_MS: u64 = 7 * 24 * 3_600_000;

/// Hosts whose member lists still differ must not drop a copy in favour of each other.
const SETTLING: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests;
