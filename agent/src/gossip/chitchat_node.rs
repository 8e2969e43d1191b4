//! One incarnation of chitchat: starts it, reads and writes its state, and detects its death.
//!
//! These facts about chitchat 0.11.2 shape the file:
//! - Its task panics when the list of incarnations nears a datagram's size, or on malformed state from a key holder.
//!   Only the termination watcher reveals that.
//! - It keeps dead incarnations for the grace period, so ours is short.
//! - It resolves names in an unsupervised task, so it gets only addresses.
//! - It has no leave message, so we use a key.
//! - Its timer catches up on every missed turn. So a long pause restarts it, and a short one briefly mutes its socket.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, NodeState, spawn_chitchat};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;

use super::entry::{
    AGENT, BYE, DRILL, HOST, KEYS, PROXIES, SETTINGS, WAITS, agent_value, checks_key, checks_value, digest_key,
    digest_value, drill_value, host_value, keys_value, order_key, order_value, pings_key, pings_value, proxies_value,
    value_bytes, waits_value,
};
use super::heartbeat::{HeartbeatPace, HeartbeatSample};
use super::own_pause::OwnPause;
use super::peers::{NodeIdentity, NodeRef, NodeValue, NodeVersions, PeerTable};
use super::publisher::Write;
use super::seeds::{Seed, Seeds, resolve};
use super::socket::{ChitchatTransport, SealedSocket};
use crate::core::time::MonoTime;
use crate::counters::Counters;
use crate::seal::{Received, SealedTransport};

pub(super) struct ChitchatSetup {
    pub(super) me: NodeIdentity,
    pub(super) cluster: String,
    pub(super) seeds: Seeds,
    pub(super) interval: Duration,
    pub(super) transport: Arc<SealedTransport>,
    pub(super) inbox: mpsc::Receiver<Received>,
    pub(super) own_pause: Arc<OwnPause>,
    pub(super) counters: Arc<Counters>,
}

pub(super) struct ChitchatStats {
    /// The size of chitchat's list of incarnations.
    pub(super) digest_bytes: usize,
    /// Our own heartbeat.
    pub(super) heartbeat: u64,
}

/// A running chitchat. Dropping it stops it without a goodbye.
pub(super) struct ChitchatNode {
    handle: ChitchatHandle,
    tasks: JoinSet<()>,
    exchanges: watch::Receiver<u64>,
    wakes: Arc<Notify>,
    resolved: watch::Receiver<Vec<Seed>>,
    counters: Arc<Counters>,
}

impl ChitchatNode {
    /// Starts chitchat, or returns an error message.
    pub(super) async fn begin(setup: ChitchatSetup) -> Result<Self, String> {
        let ChitchatSetup { me, cluster, seeds, interval, transport, inbox, own_pause, counters } = setup;
        let (exchanges, exchanges_ended) = watch::channel(0);
        let socket = SealedSocket {
            cluster: cluster.clone(),
            transport,
            inbox,
            exchanges,
            own_pause,
            counters: Arc::clone(&counters),
        };
        let config = ChitchatConfig {
            listen_addr: me.address,
            chitchat_id: ChitchatId::new(me.node.as_str(), me.incarnation, me.address),
            cluster_id: cluster,
            gossip_interval: interval,
            seed_nodes: seeds.addresses.iter().map(ToString::to_string).collect(),
            failure_detector_config: failure_detector(interval),
            marked_for_deletion_grace_period: TOMBSTONE_LIFE,
            catchup_callback: None,
            // Otherwise chitchat copies every node's state on each change, for watchers that we do not use.
            extra_liveness_predicate: Some(Box::new(|_| false)),
        };
        let handle = spawn_chitchat(config, Vec::new(), &ChitchatTransport::new(socket))
            .await
            .map_err(|error| error.to_string())?;
        let wakes = Arc::new(Notify::new());
        let waker = Arc::clone(&wakes);
        handle.with_chitchat(|chitchat| wake_on_values(chitchat, &waker)).await;
        let mut tasks = JoinSet::new();
        let (resolver, resolved) = watch::channel(Vec::new());
        tasks.spawn(resolve(seeds.names, me.address, resolver));
        Ok(Self { handle, tasks, exchanges: exchanges_ended, wakes, resolved, counters })
    }

    /// Waits until one of the tasks ends and returns the reason.
    pub(super) async fn death(&mut self) -> String {
        tokio::select! {
            ended = self.handle.termination_watcher() => match ended {
                Ok(()) => "chitchat stopped".to_owned(),
                Err(error) => error.to_string(),
            },
            Some(ended) = self.tasks.join_next() => match ended {
                Ok(()) => "a task of gossip ended".to_owned(),
                Err(error) => error.to_string(),
            },
        }
    }

    /// Notified when a peer's value arrives.
    pub(super) fn wakes(&self) -> Arc<Notify> {
        Arc::clone(&self.wakes)
    }

    /// Writes values for peers to read.
    pub(super) async fn write(&self, writes: &[Write], pace: &HeartbeatPace, now: MonoTime) {
        self.handle
            .with_chitchat(|chitchat| {
                let state = chitchat.self_node_state();
                let sample = HeartbeatSample { at: now, heartbeat: state.heartbeat().into() };
                for write in writes {
                    match write {
                        Write::Digest { digest, held } => {
                            let value = digest_value(digest, pace.stamp(sample, *held));
                            self.counters
                                .gossip_digest_bytes_max
                                .raise_to(digest.service.as_str().len() + value_bytes(&value));
                            state.set(digest_key(&digest.service), value);
                        }
                        Write::Host(word) => state.set(HOST, host_value(word)),
                        Write::Delete(service) => state.delete(&digest_key(service)),
                        Write::Order { order, held } => {
                            state.set(order_key(&order.subject()), order_value(order, pace.stamp(sample, *held)));
                        }
                        Write::Agent(info) => state.set(AGENT, agent_value(info)),
                        Write::Keys(word) => state.set(KEYS, keys_value(word)),
                        Write::Settings(words) => state.set(SETTINGS, words),
                        Write::Pings(service, Some(pings)) => state.set(pings_key(service), pings_value(*pings)),
                        Write::Pings(service, None) => state.delete(&pings_key(service)),
                        Write::Proxies(proxies) => state.set(PROXIES, proxies_value(proxies)),
                        Write::Waits(waits) => state.set(WAITS, waits_value(waits)),
                        Write::Drill(word) => state.set(DRILL, drill_value(word.as_ref())),
                        Write::Checks(list, marks) => state.set(checks_key(*list), checks_value(marks)),
                        Write::DropOrder(subject) => state.delete(&order_key(subject)),
                    }
                }
            })
            .await;
    }

    /// Passes the state of every known node to `peers`.
    pub(super) async fn observe(&self, peers: &mut PeerTable, now: MonoTime) -> ChitchatStats {
        self.handle
            .with_chitchat(|chitchat| {
                let mut digest_bytes = 0;
                for (id, state) in chitchat.node_states() {
                    digest_bytes += digest_len(id);
                    let (incarnation, address) = (id.generation_id, id.gossip_advertise_addr);
                    let who = NodeRef { node: &id.node_id, incarnation, address };
                    peers.observe(who, progress(state), values(state), now);
                }
                peers.settle(now);
                ChitchatStats { digest_bytes, heartbeat: chitchat.self_node_state().heartbeat().into() }
            })
            .await
    }

    /// Returns the seeds given as names, with their current addresses.
    pub(super) fn named_seeds(&self) -> Vec<Seed> {
        self.resolved.borrow().clone()
    }

    /// Begins an exchange at once.
    pub(super) fn gossip_with(&self, address: SocketAddr) {
        // Fails only when chitchat ended, which is noticed elsewhere.
        let _ = self.handle.gossip(address);
    }

    /// Says goodbye to some peers and ends. Takes [`LEAVE_MAX`] at most.
    pub(super) async fn leave(mut self, peers: Vec<SocketAddr>) {
        let goodbye = async {
            self.handle.with_chitchat(|chitchat| chitchat.self_node_state().set(BYE, "1")).await;
            let ended = *self.exchanges.borrow_and_update();
            let awaited = ended + peers.len() as u64;
            peers.iter().for_each(|peer| self.gossip_with(*peer));
            let _ = self.exchanges.wait_for(|ended| *ended >= awaited).await;
        };
        let _ = tokio::time::timeout(LEAVE_MAX, goodbye).await;
    }
}

impl Drop for ChitchatNode {
    /// Chitchat would stop on its next turn, but an ended incarnation must not send again.
    fn drop(&mut self) {
        self.handle.abort();
    }
}

fn wake_on_values(chitchat: &chitchat::Chitchat, waker: &Arc<Notify>) {
    let waker = Arc::clone(waker);
    chitchat.subscribe_event("", move |_| waker.notify_one()).forever();
}

fn progress(state: &NodeState) -> NodeVersions {
    NodeVersions {
        heartbeat: state.heartbeat().into(),
        newest: state.max_version(),
        forgotten: state.last_gc_version(),
    }
}

fn values(state: &NodeState) -> impl Iterator<Item = NodeValue<'_>> {
    let visible = state.key_values_including_deleted().filter(|(_, value)| !value.is_deleted());
    visible.map(|(key, versioned)| NodeValue { key, value: &versioned.value, version: versioned.version })
}

/// Bytes chitchat needs for one incarnation in every exchange: two for the id's length, the id, generation, address,
/// heartbeat and two versions.
fn digest_len(id: &ChitchatId) -> usize {
    let address = if id.gossip_advertise_addr.is_ipv4() { 5 + 2 } else { 17 + 2 };
    2 + id.node_id.len() + 8 + address + 3 * 8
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

/// Bytes at which chitchat's list of known incarnations kills its task.
pub(super) const DIGEST_BYTES_MAX: usize = 65_507;

/// How long a goodbye may take: a peer that does not answer by then is not waited for.
pub(super) const LEAVE_MAX: Duration = Duration::from_millis(500);

/// How long dead incarnations are known (half of it in exchanges): a day of restarts, chitchat's default, would fill
/// its datagram.
const DEAD_LIFE: Duration = Duration::from_secs(600);

/// How long a deleted value is remembered, so that peers learn of it one by one. At most 240 at the permitted rate of
/// writes; a peer cut off for longer gets the whole state anew.
const TOMBSTONE_LIFE: Duration = Duration::from_secs(60);
