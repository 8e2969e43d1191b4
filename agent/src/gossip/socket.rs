//! The sealed transport as chitchat sees it, and chitchat's messages as bytes.
//!
//! Chitchat opens its transport once per life and owns what it gets; the sealed transport outlives it. Messages come
//! through a bounded inbox filled by [`Pump`], because the transport is read for the alert plane, too.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use chitchat::transport::{Socket, Transport};
use chitchat::{ChitchatMessage, Deserializable, Serializable};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, watch};

use super::compact::{grow, shrink};
use super::own_pause::{Belief, OwnPause};
use crate::core::time::MonoTime;
use crate::counters::Counters;
use crate::seal::{Plane, Received, Refusal, SealedTransport};

/// Hands one socket to chitchat, once.
pub(super) struct Doorway {
    socket: Mutex<Option<SealedSocket>>,
}

/// The state plane's end of the sealed transport.
pub(super) struct SealedSocket {
    pub(super) cluster: String,
    pub(super) transport: Arc<SealedTransport>,
    pub(super) inbox: mpsc::Receiver<Received>,
    /// How many exchanges we ended: the peer then has what we have.
    pub(super) exchanges: watch::Sender<u64>,
    pub(super) own_pause: Arc<OwnPause>,
    pub(super) counters: Arc<Counters>,
}

/// A message of the alert plane, and when it came.
#[derive(Debug)]
pub(super) struct Inbound {
    pub(super) received: Received,
    pub(super) at: MonoTime,
}

/// Reads the transport, for both planes.
pub(super) struct Pump {
    pub(super) transport: Arc<SealedTransport>,
    /// `None` where there is no state plane.
    pub(super) state: Option<mpsc::Sender<Received>>,
    pub(super) alert: mpsc::Sender<Inbound>,
    pub(super) question: mpsc::Sender<Inbound>,
    pub(super) own_pause: Arc<OwnPause>,
    pub(super) counters: Arc<Counters>,
}

impl Pump {
    /// Reads for as long as somebody takes the messages.
    pub(super) async fn run(self) {
        loop {
            let received = self.transport.receive().await;
            let now = self.transport.now();
            if self.own_pause.look(now) == Belief::Stale {
                self.counters.gossip_away_dropped.one();
            } else if self.hand_on(received, now).is_err() {
                return;
            }
        }
    }

    fn hand_on(&self, received: Received, at: MonoTime) -> Result<(), Unread> {
        match (received.plane, &self.state) {
            (Plane::Alert, _) => self.handed(&self.alert.try_send(Inbound { received, at })),
            (Plane::Question, _) => self.handed(&self.question.try_send(Inbound { received, at })),
            (Plane::State, Some(state)) => self.handed(&state.try_send(received)),
            (Plane::State, None) => {
                self.counters.gossip_unreadable.one();
                Ok(())
            }
        }
    }

    fn handed<T>(&self, result: &Result<(), TrySendError<T>>) -> Result<(), Unread> {
        match result {
            Ok(()) => Ok(()),
            Err(TrySendError::Full(_)) => {
                self.counters.gossip_inbox_full.one();
                Ok(())
            }
            Err(TrySendError::Closed(_)) => Err(Unread),
        }
    }
}

/// Nobody takes the messages any more.
struct Unread;

impl Doorway {
    pub(super) fn new(socket: SealedSocket) -> Self {
        Self { socket: Mutex::new(Some(socket)) }
    }
}

#[async_trait]
impl Transport for Doorway {
    /// The address is the transport's own business: it is bound already.
    async fn open(&self, _listen: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let socket = self.socket.lock().unwrap_or_else(PoisonError::into_inner).take();
        socket.map(|socket| Box::new(socket) as Box<dyn Socket>).ok_or_else(|| anyhow::anyhow!("already open"))
    }
}

#[async_trait]
impl Socket for SealedSocket {
    /// Never an error: a message not sent is a message lost, and gossip repeats itself.
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        // After a pause chitchat makes up for the turns it missed, all in a moment.
        if self.own_pause.look(self.transport.now()) == Belief::Stale {
            self.counters.gossip_away_unsent.one();
            return Ok(());
        }
        let ends_exchange = matches!(message, ChitchatMessage::Ack { .. });
        let refused = self.transport.send(Plane::State, to, &shrink(&message.serialize_to_vec())).await.is_err();
        if ends_exchange && !refused {
            self.exchanges.send_modify(|ended| *ended += 1);
        }
        Ok(())
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            let received = self.inbox.recv().await.ok_or_else(|| anyhow::anyhow!("the transport is no longer read"))?;
            let Some(message) = read(&received.message) else {
                self.counters.gossip_unreadable.one();
                self.transport.refuse(received.from, Refusal::NotUnderstood);
                continue;
            };
            if let Some(theirs) = other_cluster(&message, &self.cluster) {
                self.transport.refuse(received.from, Refusal::OtherCluster(theirs));
            }
            return Ok((received.from, message));
        }
    }
}

/// The cluster a message is of, if it is not ours; `None` within if it does not say.
fn other_cluster(message: &ChitchatMessage, ours: &str) -> Option<Option<String>> {
    match message {
        ChitchatMessage::Syn { cluster_id, .. } if cluster_id != ours => {
            Some(Some(cluster_id.chars().take(CLUSTER_SHOWN).flat_map(char::escape_debug).collect()))
        }
        ChitchatMessage::BadCluster => Some(None),
        _ => None,
    }
}

/// A message that fills its bytes.
fn read(small: &[u8]) -> Option<ChitchatMessage> {
    let message = grow(small).ok()?;
    let mut bytes = message.as_slice();
    ChitchatMessage::deserialize(&mut bytes).ok().filter(|_| bytes.is_empty())
}

/// Letters shown of another cluster's name.
const CLUSTER_SHOWN: usize = 64;

/// Most messages waiting for chitchat: two intervals' worth in a pool of 500 hosts, 4 MB if all are of the largest size.
pub(super) const INBOX_MAX: usize = 64;

/// Most messages of alerts waiting to be read: what all others push in the few milliseconds in which an outage is told,
/// in a pool of 500 hosts; 1.2 MB.
pub(super) const ALERT_INBOX_MAX: usize = 1_024;

/// Most questions and answers waiting to be read: those of a pool of 500 hosts; 2 MB.
pub(super) const QUESTION_INBOX_MAX: usize = 512;
