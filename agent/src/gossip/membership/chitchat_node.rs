//! One incarnation of chitchat: starts it, reads and writes its state, and detects its death.
//!
//! These facts about chitchat 0.11.2 shape the file:
//! - Its task panics when the list of incarnations nears a datagram's size, so [`Gate`] bounds the list.
//! - It also panics on malformed state from a key holder. Only the termination watcher reveals that.
//! - It resolves names in an unsupervised task, so it gets only addresses.
//! - It has no leave message, so we use a key.
//! - Its timer catches up on every missed turn. So a long pause restarts it, and a short one briefly mutes its socket.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use chitchat::{ChitchatHandle, ChitchatId, NodeState, spawn_chitchat};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;

use super::seeds::{Seed, Seeds, lookup, resolve};
use crate::core::time::MonoTime;
use crate::counters::Counters;
use crate::gossip::abbreviation::Abbreviator;
use crate::gossip::own_pause::OwnPause;
use crate::gossip::peers::{NodeIdentity, NodeRef, NodeValue, NodeVersions, PeerTable};
use crate::gossip::publisher::Write;
use crate::gossip::roster::gate::{Echo, Gate};
use crate::gossip::socket::{ChitchatTransport, SealedSocket};
use crate::gossip::wire::entry::{
    AGENT, BYE, CLAIMS, DRILL, HOST, KEYS, MARKS, POOL, PROXIES, SETTINGS, SIZE, WAITS, agent_value, checks_key,
    checks_value, claims_value, digest_key, digest_value, drill_value, host_value, keys_value, pings_key, pings_value,
    pool_value, proxies_value, value_bytes, waits_value,
};
use crate::gossip::wire::heartbeat::{HeartbeatPace, HeartbeatSample};
use crate::seal::{Received, SealedTransport};

pub(crate) struct ChitchatSetup {
    pub(crate) me: NodeIdentity,
    pub(crate) cluster: String,
    pub(crate) seeds: Seeds,
    pub(crate) interval: Duration,
    pub(crate) transport: Arc<SealedTransport>,
    pub(crate) inbox: mpsc::Receiver<Received>,
    pub(crate) own_pause: Arc<OwnPause>,
    pub(crate) counters: Arc<Counters>,
}

/// A running chitchat. Dropping it stops it without a goodbye.
pub(crate) struct ChitchatNode {
    handle: ChitchatHandle,
    tasks: JoinSet<()>,
    exchanges: watch::Receiver<u64>,
    gate: Arc<Gate>,
    abbreviating: watch::Sender<BTreeSet<SocketAddr>>,
    live: watch::Sender<BTreeSet<SocketAddr>>,
    resolved: watch::Receiver<Vec<Seed>>,
    counters: Arc<Counters>,
}

impl ChitchatNode {
    /// Starts chitchat, or returns an error message.
    pub(crate) async fn begin(setup: ChitchatSetup) -> Result<Self, String> {
        let ChitchatSetup { me, cluster, seeds, interval, transport, inbox, own_pause, counters } = setup;
        let (exchanges, exchanges_ended) = watch::channel(0);
        let id = ChitchatId::new(me.node.as_str(), me.incarnation, me.address);
        let gate = Arc::new(Gate::new(id, cluster.clone(), interval, Arc::clone(&counters)));
        let abbreviating = watch::Sender::default();
        let socket = SealedSocket {
            cluster,
            transport,
            inbox,
            gate: Arc::clone(&gate),
            unread: None,
            abbreviator: Abbreviator::default(),
            abbreviating: abbreviating.subscribe(),
            echo: Echo::default(),
            question: None,
            exchanges,
            own_pause,
            counters: Arc::clone(&counters),
        };
        let values = vec![(MARKS.to_owned(), "1".to_owned())];
        let handle = spawn_chitchat(gate.config(&seeds.addresses), values, &ChitchatTransport::new(socket))
            .await
            .map_err(|error| error.to_string())?;
        gate.attach(handle.chitchat()).await;
        let mut tasks = JoinSet::new();
        let (resolver, resolved) = watch::channel(Vec::new());
        let live = watch::Sender::default();
        tasks.spawn(resolve(seeds.names, me.address, live.subscribe(), resolver, lookup));
        Ok(Self { handle, tasks, exchanges: exchanges_ended, gate, abbreviating, live, resolved, counters })
    }

    /// Waits until one of the tasks ends and returns the reason.
    pub(crate) async fn death(&mut self) -> String {
        tokio::select! {
            ended = self.handle.termination_watcher() => match ended {
                Ok(()) => "chitchat stopped".to_owned(),
                Err(error) => error.to_string(),
            },
            Some(ended) = self.tasks.join_next() => match ended {
                Ok(()) => "a gossip task exited".to_owned(),
                Err(error) => error.to_string(),
            },
        }
    }

    /// Notified when a peer's value arrives.
    pub(crate) fn wakes(&self) -> Arc<Notify> {
        self.gate.wakes()
    }

    /// The number of running hosts that do not fit in the member list.
    pub(crate) fn excluded(&self, now: MonoTime) -> usize {
        self.gate.excluded(now)
    }

    /// The number of this agent's exchanges that a peer has answered.
    pub(crate) fn exchanges(&self) -> u64 {
        *self.exchanges.borrow()
    }

    /// Sets the peers that get abbreviated messages.
    pub(crate) fn abbreviate_for(&self, peers: BTreeSet<SocketAddr>) {
        self.abbreviating.send_replace(peers);
    }

    /// Tells the resolver of the seeds' names which peers are live.
    pub(crate) fn update_live_peers(&self, peers: BTreeSet<SocketAddr>) {
        self.live.send_replace(peers);
    }

    /// Writes values for peers to read.
    pub(crate) async fn write(&self, writes: &[Write], pace: &HeartbeatPace, now: MonoTime) {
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
                        Write::Host(status) => state.set(HOST, host_value(status)),
                        Write::Delete(service) => state.delete(&digest_key(service)),
                        Write::Agent(info) => {
                            state.set(AGENT, agent_value(info));
                            if let Some(size) = info.cluster_size {
                                state.set(SIZE, size);
                            }
                        }
                        Write::Keys(status) => state.set(KEYS, keys_value(status)),
                        Write::Settings(statuses) => state.set(SETTINGS, statuses),
                        Write::Pings(service, Some(pings)) => state.set(pings_key(service), pings_value(*pings)),
                        Write::Pings(service, None) => state.delete(&pings_key(service)),
                        Write::Proxies(proxies) => state.set(PROXIES, proxies_value(proxies)),
                        Write::Waits(waits) => state.set(WAITS, waits_value(waits)),
                        Write::Claims(claims) => state.set(CLAIMS, claims_value(claims)),
                        Write::Pool(report) => state.set(POOL, pool_value(report)),
                        Write::Drill(status) => state.set(DRILL, drill_value(status.as_ref())),
                        Write::Checks(list, marks) => state.set(checks_key(*list), checks_value(marks)),
                    }
                }
            })
            .await;
    }

    /// Passes the state of every known node to `peers`, and returns our own heartbeat.
    pub(crate) async fn observe(&self, peers: &mut PeerTable, now: MonoTime) -> u64 {
        self.handle
            .with_chitchat(|chitchat| {
                for (id, state) in chitchat.node_states() {
                    let (incarnation, address) = (id.generation_id, id.gossip_advertise_addr);
                    let who = NodeRef { node: &id.node_id, incarnation, address };
                    peers.observe(who, progress(state), values(state), now);
                }
                peers.settle(now);
                chitchat.self_node_state().heartbeat().into()
            })
            .await
    }

    /// Returns the seeds given as names, with their current addresses.
    pub(crate) fn named_seeds(&self) -> Vec<Seed> {
        self.resolved.borrow().clone()
    }

    /// Begins an exchange at once.
    pub(crate) fn gossip_with(&self, address: SocketAddr) {
        // Fails only when chitchat ended, which is noticed elsewhere.
        let _ = self.handle.gossip(address);
    }

    /// Says goodbye to some peers and ends. Takes [`LEAVE_MAX`] at most.
    pub(crate) async fn leave(mut self, peers: Vec<SocketAddr>) {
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

/// How long a goodbye may take: a peer that does not answer by then is not waited for.
pub(crate) const LEAVE_MAX: Duration = Duration::from_millis(500);
