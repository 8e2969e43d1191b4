//! Adapts the sealed transport to chitchat's socket interface, and encodes and decodes chitchat's messages.
//!
//! Chitchat opens and owns one socket per incarnation, but the sealed transport outlives it. Messages arrive through a
//! bounded inbox that [`Demultiplexer`] fills, because the other planes share the transport.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use chitchat::transport::{Socket, Transport};
use chitchat::{ChitchatMessage, Deserializable, Serializable};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, watch};

use super::abbreviation::{Abbreviator, Expanded, Question};
use super::own_pause::{InputAge, OwnPause};
use super::roster::gate::{Echo, Gate};
use super::wire::compact::EMPTY_ACK;
use crate::core::time::MonoTime;
use crate::counters::Counters;
use crate::seal::{Plane, Received, Refusal, SealedTransport};

/// Hands one socket to chitchat, once.
pub(super) struct ChitchatTransport {
    socket: Mutex<Option<SealedSocket>>,
}

/// The state plane's end of the sealed transport.
pub(super) struct SealedSocket {
    pub(super) cluster: String,
    pub(super) transport: Arc<SealedTransport>,
    pub(super) inbox: mpsc::Receiver<Received>,
    pub(super) gate: Arc<Gate>,
    /// The message at the gate. Chitchat cancels `recv` whenever its timer fires, which must not lose it.
    pub(super) unread: Option<(SocketAddr, Expanded)>,
    pub(super) abbreviator: Abbreviator,
    /// The live peers that read abbreviated messages.
    pub(super) abbreviating: watch::Receiver<BTreeSet<SocketAddr>>,
    /// For the answer to the last message, which is the next one that chitchat sends.
    pub(super) echo: Echo,
    /// The last message, if it was an abbreviated SYN.
    pub(super) question: Option<Question>,
    /// The number of exchanges completed. After each, the peer has our state.
    pub(super) exchanges: watch::Sender<u64>,
    pub(super) own_pause: Arc<OwnPause>,
    pub(super) counters: Arc<Counters>,
}

/// An alert or query message, and when it arrived.
#[derive(Debug)]
pub(super) struct Inbound {
    pub(super) received: Received,
    pub(super) at: MonoTime,
}

/// Reads the transport and routes each message to its plane's inbox.
pub(super) struct Demultiplexer {
    pub(super) transport: Arc<SealedTransport>,
    /// `None` where there is no state plane.
    pub(super) state: Option<mpsc::Sender<Received>>,
    pub(super) alert: mpsc::Sender<Inbound>,
    pub(super) question: mpsc::Sender<Inbound>,
    pub(super) own_pause: Arc<OwnPause>,
    pub(super) counters: Arc<Counters>,
}

impl Demultiplexer {
    /// Runs until an inbox closes.
    pub(super) async fn run(self) {
        loop {
            let received = self.transport.receive().await;
            let now = self.transport.now();
            if self.own_pause.look(now) == InputAge::Stale {
                self.counters.gossip_away_dropped.one();
            } else if self.hand_on(received, now).is_err() {
                return;
            }
        }
    }

    fn hand_on(&self, received: Received, at: MonoTime) -> Result<(), InboxClosed> {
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

    fn handed<T>(&self, result: &Result<(), TrySendError<T>>) -> Result<(), InboxClosed> {
        match result {
            Ok(()) => Ok(()),
            Err(TrySendError::Full(_)) => {
                self.counters.gossip_inbox_full.one();
                Ok(())
            }
            Err(TrySendError::Closed(_)) => Err(InboxClosed),
        }
    }
}

struct InboxClosed;

impl ChitchatTransport {
    pub(super) fn new(socket: SealedSocket) -> Self {
        Self { socket: Mutex::new(Some(socket)) }
    }
}

#[async_trait]
impl Transport for ChitchatTransport {
    /// Ignores the address, because the transport is already bound.
    async fn open(&self, _listen: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let socket = self.socket.lock().unwrap_or_else(PoisonError::into_inner).take();
        socket.map(|socket| Box::new(socket) as Box<dyn Socket>).ok_or_else(|| anyhow::anyhow!("already open"))
    }
}

impl SealedSocket {
    /// Waits for the next message that can be expanded.
    async fn next_expanded(&mut self) -> anyhow::Result<(SocketAddr, Expanded)> {
        loop {
            let received = self.inbox.recv().await.ok_or_else(|| anyhow::anyhow!("the transport is no longer read"))?;
            match self.abbreviator.decode(&received.message) {
                Ok(Some(expanded)) => return Ok((received.from, expanded)),
                Ok(None) => {}
                Err(_) => self.reject(received.from),
            }
        }
    }

    fn reject(&self, from: SocketAddr) {
        self.counters.gossip_unreadable.one();
        self.transport.refuse(from, Refusal::NotUnderstood);
    }

    /// Passes a message through the gate and parses it. Trailing bytes are rejected.
    async fn read(&self, from: SocketAddr, message: &[u8]) -> Option<(ChitchatMessage, Echo)> {
        let (message, echo) = self.gate.filter(from, message, self.transport.now()).await;
        let mut bytes = message.as_slice();
        let message = ChitchatMessage::deserialize(&mut bytes).ok()?;
        bytes.is_empty().then_some((message, echo))
    }
}

#[async_trait]
impl Socket for SealedSocket {
    /// Never fails: an unsent message counts as lost, and gossip retries anyway.
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        let (echo, question, now) = (std::mem::take(&mut self.echo), self.question.take(), self.transport.now());
        // After a pause chitchat makes up for the turns it missed, all in a moment.
        if self.own_pause.look(now) == InputAge::Stale {
            self.counters.gossip_away_unsent.one();
            return Ok(());
        }
        let ends_exchange = matches!(message, ChitchatMessage::Ack { .. });
        let reads_marks = self.abbreviating.borrow().contains(&to);
        let may_be_absent = !reads_marks && matches!(message, ChitchatMessage::Syn { .. });
        let message = echo.apply_to(message.serialize_to_vec());
        let encoded = match question {
            Some(question) => question.answer(&message),
            None => self.abbreviator.encode(&message, reads_marks, now),
        };
        if may_be_absent {
            let _ = self.transport.offer(Plane::State, to, &encoded).await;
            return Ok(());
        }
        // No peer waits for an ACK, so an empty one is not sent.
        let refused = message != EMPTY_ACK && self.transport.send(Plane::State, to, &encoded).await.is_err();
        if ends_exchange && !refused {
            self.exchanges.send_modify(|ended| *ended += 1);
        }
        Ok(())
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            let Some((from, expanded)) = &self.unread else {
                self.unread = Some(self.next_expanded().await?);
                continue;
            };
            let (from, read) = (*from, self.read(*from, &expanded.message).await);
            let question = self.unread.take().and_then(|(_, expanded)| expanded.question);
            let Some((message, echo)) = read else {
                self.reject(from);
                continue;
            };
            if let Some(theirs) = other_cluster(&message, &self.cluster) {
                self.transport.refuse(from, Refusal::OtherCluster(theirs));
            }
            (self.echo, self.question) = (echo, question);
            return Ok((from, message));
        }
    }
}

/// Returns `Some` if the message is from another cluster, with that cluster's name if the message has it.
fn other_cluster(message: &ChitchatMessage, ours: &str) -> Option<Option<String>> {
    match message {
        ChitchatMessage::Syn { cluster_id, .. } if cluster_id != ours => {
            Some(Some(cluster_id.chars().take(CLUSTER_SHOWN).flat_map(char::escape_debug).collect()))
        }
        ChitchatMessage::BadCluster => Some(None),
        _ => None,
    }
}

/// Letters shown of another cluster's name.
const CLUSTER_SHOWN: usize = 64;

/// Most messages waiting for chitchat: two intervals' worth in a pool of 500 hosts, 4 MB if all are of the largest size.
pub(super) const INBOX_MAX: usize = 64;

/// Most alert messages waiting: what 500 hosts push in the first few milliseconds of an outage; 1.2 MB.
pub(super) const ALERT_INBOX_MAX: usize = 1_024;

/// Most questions and answers waiting to be read: those of a pool of 500 hosts; 2 MB.
pub(super) const QUESTION_INBOX_MAX: usize = 512;
