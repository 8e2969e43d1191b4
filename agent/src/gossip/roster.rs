//! Decides which incarnations chitchat may know, so that departed hosts are forgotten and its list fits in a message.
//!
//! Chitchat lists every known incarnation in each exchange, keeps dead ones for minutes, and panics when the list nears
//! 64 KiB. It learns of incarnations only from the lists of its peers, so each of those passes through [`Roster`] first.
//!
//! - An unknown incarnation is *declined*, and its heartbeat is recorded. It is admitted once that advances. So only
//!   agents that saw a host running list it, and they all forget it [`DEAD_LIFE`] after its last heartbeat.
//! - The sender of a list and the successor of an admitted incarnation need not wait, which keeps joins fast.
//! - If a running incarnation does not fit, superseded and silent ones are evicted and count as declined.
//!
//! This module does no I/O: `now` is an argument.
//!
//! **Invariant:** the admitted incarnations never exceed [`LIMIT`], whatever peers send.

pub(super) mod gate;
pub(super) mod listing;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Bound;
use std::time::Duration;

use chitchat::{ChitchatId, Serializable};

use super::wire::digest::is_valid_name;
use crate::core::time::MonoTime;

/// The incarnations that chitchat knows, and those that were kept from it.
#[derive(Debug)]
pub(super) struct Roster {
    me: ChitchatId,
    /// The time without a new heartbeat after which an incarnation may be evicted.
    silent_after: Duration,
    /// Excludes `me`.
    admitted: BTreeMap<ChitchatId, Pulse>,
    /// The size of `admitted` and `me`.
    size: Size,
    declined: BTreeMap<ChitchatId, Declined>,
    evicted_at: Option<MonoTime>,
}

/// One entry of a list: an incarnation, and how much of its state the sender has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Listed {
    pub(super) id: ChitchatId,
    pub(super) heartbeat: u64,
    pub(super) forgotten: u64,
    pub(super) newest: u64,
}

/// What to do with a peer's list.
#[derive(Debug)]
pub(super) struct Admission {
    /// The list to give to chitchat instead. It names every admitted incarnation, with its highest heartbeat.
    pub(super) list: Vec<Listed>,
    /// The entries to add to the answer: those that were declined, and silent successors of the peer's entries.
    pub(super) echoed: Vec<Listed>,
    /// The silent incarnations that the peer does not list, in order. It would decline them in every answer.
    pub(super) omitted: Vec<ChitchatId>,
    /// The incarnations that chitchat must forget before it reads the list.
    pub(super) evicted: Vec<ChitchatId>,
}

/// An incarnation's highest heartbeat, and when it was first seen.
#[derive(Clone, Copy, Debug)]
struct Pulse {
    heartbeat: u64,
    at: MonoTime,
}

#[derive(Clone, Copy, Debug)]
struct Declined {
    pulse: Pulse,
    /// Since when it has been running without finding room.
    waiting_since: Option<MonoTime>,
}

/// The size of a list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Size {
    entries: usize,
    bytes: usize,
}

impl Roster {
    pub(super) fn new(me: ChitchatId, silent_after: Duration) -> Self {
        let size = Size::default().with(&me);
        Self { me, silent_after, admitted: BTreeMap::new(), size, declined: BTreeMap::new(), evicted_at: None }
    }

    /// Releases the incarnations that chitchat has forgotten by itself. `known` includes this agent.
    pub(super) fn reconcile<T>(&mut self, known: &BTreeMap<ChitchatId, T>) {
        if known.len() != self.size.entries {
            let gone: Vec<_> = self.admitted.keys().filter(|id| !known.contains_key(id)).cloned().collect();
            gone.iter().for_each(|id| self.release(id));
        }
    }

    /// Filters a peer's list.
    pub(super) fn admit(&mut self, from: SocketAddr, mut list: Vec<Listed>, now: MonoTime) -> Admission {
        // Chitchat sends its lists in this order, without duplicates.
        list.sort_by(|a, b| a.id.cmp(&b.id));
        list.dedup_by(|a, b| a.id == b.id);
        let (mut running, mut unproven) = (Vec::new(), Vec::new());
        // In reverse, so that the newest incarnation of a name comes first.
        for entry in list.iter().rev() {
            if let Some(pulse) = self.admitted.get_mut(&entry.id) {
                pulse.advance(entry.heartbeat, now);
            } else if entry.id != self.me && is_valid_name(&entry.id.node_id) {
                let advanced = self.declined.get_mut(&entry.id).map(|known| known.pulse.advance(entry.heartbeat, now));
                // A higher incarnation of our own name hides this agent from its peers, even if it is dead.
                let hides_me = entry.id.node_id == self.me.node_id && entry.id > self.me;
                if advanced == Some(true) || hides_me {
                    running.push(entry);
                } else if advanced.is_none() {
                    unproven.push(entry);
                }
            }
        }
        let mut evicted = Vec::new();
        let mut may_evict = self.evicted_at.is_none_or(|at| now.since(at) >= EVICTION_INTERVAL);
        for entry in running {
            if self.is_superseded(&entry.id) {
                self.decline(entry, now);
                continue;
            }
            // This may repeat, because each admitted successor frees the room of its predecessor.
            if may_evict && !self.size.with(&entry.id).is_within(LIMIT) {
                let more = self.evict(now);
                (may_evict, self.evicted_at) = (!more.is_empty(), Some(now));
                evicted.extend(more);
            }
            if !self.try_insert(entry, now) {
                self.decline(entry, now).waiting_since.get_or_insert(now);
            }
        }
        // A departed host may have had the sender's address.
        let is_unambiguous = list.iter().filter(|entry| entry.id.gossip_advertise_addr == from).count() == 1;
        for entry in unproven {
            let is_sender = is_unambiguous && entry.id.gossip_advertise_addr == from;
            let is_expected = (is_sender || self.is_successor(&entry.id)) && !self.is_superseded(&entry.id);
            if !is_expected || !self.try_insert(entry, now) {
                self.decline(entry, now);
            }
        }
        self.trim_declined();
        let (omitted, successors) = self.unlisted_silent(&list, now);
        let (list, declined) = self.rewrite(list, now);
        Admission { list, echoed: [successors, declined].concat(), omitted, evicted }
    }

    /// Returns the silent incarnations that a sorted list lacks, and entries for those that supersede one of its own. A
    /// host that restarted with a lower incarnation learns from these that it must raise it.
    fn unlisted_silent(&self, theirs: &[Listed], now: MonoTime) -> (Vec<ChitchatId>, Vec<Listed>) {
        let (mut unlisted, mut successors) = (Vec::new(), Vec::new());
        for (id, pulse) in self.admitted.iter().filter(|(_, pulse)| now.since(pulse.at) >= self.silent_after) {
            let Err(position) = theirs.binary_search_by(|entry| entry.id.cmp(id)) else { continue };
            unlisted.push(id.clone());
            if theirs[..position].last().is_some_and(|entry| entry.id.node_id == id.node_id) {
                successors.push(Listed { id: id.clone(), heartbeat: pulse.heartbeat, forgotten: 0, newest: 0 });
            }
        }
        (unlisted, successors)
    }

    /// The number of running hosts that have found no room for longer than evictions take.
    pub(super) fn excluded(&self, now: MonoTime) -> usize {
        let is_excluded = |declined: &&Declined| {
            let has_waited = declined.waiting_since.is_some_and(|since| now.since(since) >= self.silent_after * 2);
            has_waited && now.since(declined.pulse.at) < self.silent_after
        };
        self.declined.values().filter(is_excluded).count()
    }

    /// Splits a sorted list into the list for chitchat and the declined entries.
    ///
    /// Chitchat sends the whole state of each incarnation that a peer does not list, ahead of all updates. If the peer
    /// may have declined it, that would repeat in every exchange. So the list claims that the peer is up to date. A
    /// peer that admits the incarnation lists it in the next exchange, and gets its state then.
    fn rewrite(&self, theirs: Vec<Listed>, now: MonoTime) -> (Vec<Listed>, Vec<Listed>) {
        let is_crowded = !self.size.is_within(CROWDED);
        let (mut list, mut others) = (Vec::with_capacity(self.size.entries), Vec::new());
        let mut theirs = theirs.into_iter().peekable();
        for (id, &Pulse { heartbeat, at }) in &self.admitted {
            others.extend(std::iter::from_fn(|| theirs.next_if(|entry| entry.id < *id)));
            list.push(match theirs.next_if(|entry| entry.id == *id) {
                Some(entry) => Listed { heartbeat, ..entry },
                None => {
                    let is_withheld = is_crowded || now.since(at) >= self.silent_after || self.is_superseded(id);
                    Listed { id: id.clone(), heartbeat, forgotten: 0, newest: if is_withheld { u64::MAX } else { 0 } }
                }
            });
        }
        let (mine, declined): (Vec<_>, _) = others.into_iter().chain(theirs).partition(|entry| entry.id == self.me);
        list.extend(mine);
        (list, declined)
    }

    /// Evicts all superseded and long-dead incarnations, and then the longest silent ones while the list is crowded.
    fn evict(&mut self, now: MonoTime) -> Vec<ChitchatId> {
        let (mut evicted, mut silent) = (Vec::new(), Vec::new());
        for (id, pulse) in &self.admitted {
            if self.is_superseded(id) || now.since(pulse.at) >= (DEAD_LIFE / 2).max(self.silent_after) {
                evicted.push(id.clone());
            } else if now.since(pulse.at) >= self.silent_after {
                silent.push((pulse.at, id.clone()));
            }
        }
        evicted.iter().for_each(|id| self.release(id));
        silent.sort();
        for (_, id) in silent {
            if self.size.is_within(CROWDED) {
                break;
            }
            self.release(&id);
            evicted.push(id);
        }
        evicted
    }

    /// Whether a newer incarnation of the same name is admitted. Ids are ordered by name, incarnation and address.
    fn is_superseded(&self, id: &ChitchatId) -> bool {
        let next = self.admitted.range((Bound::Excluded(id), Bound::Unbounded)).next().map(|(next, _)| next);
        next.into_iter().chain([&self.me]).any(|other| other.node_id == id.node_id && other > id)
    }

    /// Whether an older incarnation of the same name is admitted.
    fn is_successor(&self, id: &ChitchatId) -> bool {
        self.admitted.range(..id).next_back().is_some_and(|(previous, _)| previous.node_id == id.node_id)
    }

    fn try_insert(&mut self, entry: &Listed, now: MonoTime) -> bool {
        let size = self.size.with(&entry.id);
        if size.is_within(LIMIT) {
            self.size = size;
            self.declined.remove(&entry.id);
            self.admitted.insert(entry.id.clone(), Pulse { heartbeat: entry.heartbeat, at: now });
        }
        size.is_within(LIMIT)
    }

    fn decline(&mut self, entry: &Listed, now: MonoTime) -> &mut Declined {
        let pulse = Pulse { heartbeat: entry.heartbeat, at: now };
        self.declined.entry(entry.id.clone()).or_insert(Declined { pulse, waiting_since: None })
    }

    fn release(&mut self, id: &ChitchatId) {
        if let Some((id, pulse)) = self.admitted.remove_entry(id) {
            self.size = self.size.without(&id);
            self.declined.insert(id, Declined { pulse, waiting_since: None });
        }
    }

    /// Beyond [`DECLINED_MAX`], forgets the longest silent quarter.
    fn trim_declined(&mut self) {
        if self.declined.len() > DECLINED_MAX {
            let mut all: Vec<_> = std::mem::take(&mut self.declined).into_iter().collect();
            all.sort_by_key(|(_, declined)| std::cmp::Reverse(declined.pulse.at));
            self.declined = all.into_iter().take(DECLINED_MAX / 4 * 3).collect();
        }
    }
}

impl Listed {
    /// The bytes that an entry for this incarnation takes in chitchat's format.
    pub(super) fn bytes(id: &ChitchatId) -> usize {
        id.serialized_len() + 3 * size_of::<u64>()
    }
}

impl Pulse {
    /// Records a heartbeat, and returns whether it is a new one.
    fn advance(&mut self, heartbeat: u64, now: MonoTime) -> bool {
        let is_new = heartbeat > self.heartbeat;
        if is_new {
            *self = Self { heartbeat, at: now };
        }
        is_new
    }
}

impl Size {
    fn with(self, id: &ChitchatId) -> Self {
        Self { entries: self.entries + 1, bytes: self.bytes + Listed::bytes(id) }
    }

    fn without(self, id: &ChitchatId) -> Self {
        Self { entries: self.entries - 1, bytes: self.bytes - Listed::bytes(id) }
    }

    fn is_within(self, limit: Self) -> bool {
        self.entries <= limit.entries && self.bytes <= limit.bytes
    }
}

/// The largest list. Chitchat panics at 65,407 bytes; the rest of a message is for values. An entry takes at most 117
/// bytes (a 64-byte id and an IPv6 address), so 529 hosts always fit. Besides its id, an entry takes 41 bytes with IPv4
/// and 53 with IPv6.
const LIMIT: Size = Size { entries: 1_024, bytes: 62_000 };

/// Evictions aim at this size, so that one makes room for dozens of restarts.
const CROWDED: Size = Size { entries: LIMIT.entries / 8 * 7, bytes: LIMIT.bytes / 8 * 7 };

/// The shortest time between lists that cause evictions, because each copies chitchat's state.
const EVICTION_INTERVAL: Duration = Duration::from_secs(1);

/// Most declined incarnations remembered: several times what one list can hold.
const DECLINED_MAX: usize = 4_096;

/// How long chitchat keeps a dead incarnation while there is room. It lists it for the first half of that time.
pub(super) const DEAD_LIFE: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests;
