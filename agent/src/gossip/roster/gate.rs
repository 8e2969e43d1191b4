//! Applies the [`Roster`] to a running chitchat: filters the lists that it receives, and makes it forget incarnations.
//!
//! The gate runs in chitchat's own task, just before chitchat reads a message, so nothing is added in between.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use chitchat::{Chitchat, ChitchatConfig, ChitchatId, FailureDetectorConfig};
use tokio::sync::{Notify, SetOnce, watch};

use super::listing::Listing;
use super::{Admission, DEAD_LIFE, Listed, Roster};
use crate::core::time::MonoTime;
use crate::counters::Counters;
use crate::gossip::peers::SILENT_AFTER;
use crate::seal::MESSAGE_MAX;

/// Shared by chitchat's socket and its owner.
pub(crate) struct Gate {
    me: ChitchatId,
    cluster: String,
    interval: Duration,
    chitchat: SetOnce<Arc<tokio::sync::Mutex<Chitchat>>>,
    roster: Mutex<Roster>,
    wakes: Arc<Notify>,
    counters: Arc<Counters>,
}

/// The corrections to the answer to a peer's SYN.
///
/// The answer repeats declined entries, so that the peer takes this agent to be up to date. An agent of acdfae3 would
/// otherwise fill its reply with their state, ahead of all updates.
#[derive(Debug, Default)]
pub(crate) struct Echo {
    echoed: Vec<Listed>,
    omitted: Vec<ChitchatId>,
}

impl Gate {
    pub(crate) fn new(me: ChitchatId, cluster: String, interval: Duration, counters: Arc<Counters>) -> Self {
        let roster = Mutex::new(Roster::new(me.clone(), SILENT_AFTER.max(interval * 6)));
        Self { me, cluster, interval, chitchat: SetOnce::new(), roster, wakes: Arc::default(), counters }
    }

    /// Chitchat's configuration.
    pub(crate) fn config(&self, seeds: &[SocketAddr]) -> ChitchatConfig {
        ChitchatConfig {
            listen_addr: self.me.gossip_advertise_addr,
            chitchat_id: self.me.clone(),
            cluster_id: self.cluster.clone(),
            gossip_interval: self.interval,
            seed_nodes: seeds.iter().map(ToString::to_string).collect(),
            failure_detector_config: failure_detector(self.interval),
            marked_for_deletion_grace_period: TOMBSTONE_LIFE,
            catchup_callback: None,
            // Otherwise chitchat copies every node's state on each change, for watchers that we do not use.
            extra_liveness_predicate: Some(Box::new(|_| false)),
        }
    }

    /// Connects the gate to the started chitchat. Messages wait until then.
    pub(crate) async fn attach(&self, chitchat: Arc<tokio::sync::Mutex<Chitchat>>) {
        self.subscribe(&*chitchat.lock().await);
        // Fails only if it is attached already.
        let _ = self.chitchat.set(chitchat);
    }

    /// Notified when a peer's value arrives.
    pub(crate) fn wakes(&self) -> Arc<Notify> {
        Arc::clone(&self.wakes)
    }

    /// See [`Roster::excluded`].
    pub(crate) fn excluded(&self, now: MonoTime) -> usize {
        self.roster().excluded(now)
    }

    /// Returns the message for chitchat to read instead of `message`. It is cancel-safe.
    pub(crate) async fn filter(&self, from: SocketAddr, message: &[u8], now: MonoTime) -> (Vec<u8>, Echo) {
        let Some(mut listing) = Listing::read(message).filter(|listing| !listing.is_foreign(&self.cluster)) else {
            return (message.to_vec(), Echo::default());
        };
        let mut chitchat = self.chitchat.wait().await.lock().await;
        let mut roster = self.roster();
        roster.reconcile(chitchat.node_states());
        let Admission { list, echoed, omitted, evicted } = roster.admit(from, std::mem::take(&mut listing.list), now);
        if !evicted.is_empty() {
            self.counters.gossip_members_evicted.add(evicted.len() as u64);
            self.forget(&mut chitchat, &evicted.into_iter().collect());
        }
        listing.list = list;
        (listing.to_bytes(), if listing.is_syn() { Echo { echoed, omitted } } else { Echo::default() })
    }

    /// Replaces chitchat's state with a copy that lacks `evicted`, because chitchat cannot remove a node. The copy has
    /// no heartbeats of peers; the filtered list restores them.
    fn forget(&self, chitchat: &mut Chitchat, evicted: &BTreeSet<ChitchatId>) {
        let (_, seeds) = watch::channel(chitchat.seed_nodes());
        let mut copy = Chitchat::with_chitchat_id_and_seeds(self.config(&[]), seeds, Vec::new());
        copy.self_node_state().clone_from(chitchat.self_node_state());
        for (id, state) in chitchat.node_states().iter().filter(|(id, _)| **id != self.me && !evicted.contains(id)) {
            let values = state.key_values_including_deleted().map(|(key, value)| (key.to_owned(), value.clone()));
            copy.reset_node_state_if_update(id, values, state.max_version(), state.last_gc_version());
        }
        self.subscribe(&copy);
        *chitchat = copy;
    }

    fn subscribe(&self, chitchat: &Chitchat) {
        let waker = self.wakes();
        chitchat.subscribe_event("", move |_| waker.notify_one()).forever();
    }

    fn roster(&self) -> MutexGuard<'_, Roster> {
        self.roster.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Echo {
    /// Removes the omitted entries from the answer's list, and adds as many echoed ones as the message has room for.
    pub(crate) fn apply_to(self, answer: Vec<u8>) -> Vec<u8> {
        if self.echoed.is_empty() && self.omitted.is_empty() {
            return answer;
        }
        let Some(mut listing) = Listing::read(&answer) else { return answer };
        let mut bytes = answer.len();
        listing.list.retain(|entry| self.omitted.binary_search(&entry.id).is_err());
        listing.list.extend(self.echoed.into_iter().take_while(|entry| {
            bytes += Listed::bytes(&entry.id);
            bytes < MESSAGE_MAX
        }));
        listing.to_bytes()
    }
}

/// Tuned to tolerate pauses, not for speed: it only selects chitchat's partners, and `PeerTable` decides liveness. A
/// peer counts as dead after eight times its usual gap between heartbeats.
fn failure_detector(interval: Duration) -> FailureDetectorConfig {
    FailureDetectorConfig {
        phi_threshold: 8.0,
        // The samples are most of chitchat's memory per peer, and a hundred are enough.
        sampling_window_size: 100,
        max_interval: interval * 10,
        initial_interval: interval,
        dead_node_grace_period: DEAD_LIFE,
    }
}

/// How long a deleted value is remembered, so that peers learn of it one by one. At most 240 at the permitted rate of
/// writes; a peer cut off for longer gets the whole state anew.
const TOMBSTONE_LIFE: Duration = Duration::from_secs(60);
