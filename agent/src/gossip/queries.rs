//! The query plane: direct messages that replicate overrides, query the history of the whole cluster, and carry the
//! reports of cluster views and the urgent news of a fleet.
//!
//! The driver repeats replication messages that get lost, and views repeat their questions. A history query goes to
//! every live peer. Peers that do not answer within [`ANSWERED_WITHIN`] are left out. The answers are only displayed,
//! and only the requester waits for them.
//!
//! ```text
//! tag of the cluster, 4 | bincode
//! ```

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{HistoryPage, IncidentsPage};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};

use super::QuestionSource;
use super::alerts::{ClusterTag, Neighbour};
use super::socket::Inbound;
use super::wire::digest::{decode, encode};
use super::wire::fleet::{WireOutages, WirePool};
use super::wire::overrides::WireReplication;
use crate::core::name::ServiceName;
use crate::history::host_report::ReportMessage;
use crate::mail::{GossipNews, HistoryAnswer, HistoryKind, Mail, PeerQuestion, ToPeers};
use crate::seal::{Plane, SealedTransport};

/// The task that sends and answers queries.
pub(super) struct QueryTask {
    pub(super) cluster: ClusterTag,
    pub(super) transport: Arc<SealedTransport>,
    pub(super) questions: QuestionSource,
    pub(super) inbox: mpsc::Receiver<Inbound>,
    pub(super) live: watch::Receiver<Vec<Neighbour>>,
    pub(super) news: mpsc::Sender<Mail>,
}

/// Append-only: variants are encoded by position.
#[derive(Serialize, Deserialize)]
enum QueryMessage {
    History { number: u64, service: Option<String> },
    HistoryAnswer { number: u64, page: HistoryPage },
    Incidents { number: u64, service: Option<String> },
    IncidentsAnswer { number: u64, page: IncidentsPage },
    Replication(WireReplication),
    Report(Box<ReportMessage>),
    Pool(WirePool),
    Outages(WireOutages),
}

/// A query that awaits answers.
struct PendingQuery {
    what: HistoryKind,
    asked: usize,
    /// One answer per peer.
    answers: BTreeMap<SocketAddr, HistoryAnswer>,
    until: Instant,
}

impl QueryTask {
    /// Sends and answers queries until its input channels close.
    pub(super) async fn run(mut self) {
        let questions = Arc::clone(&self.questions);
        let mut questions = questions.lock().await;
        let mut pending: BTreeMap<u64, PendingQuery> = BTreeMap::new();
        loop {
            let until = pending.values().map(|pending| pending.until).min();
            tokio::select! {
                biased;
                Some(inbound) = self.inbox.recv() => self.receive(&inbound, &mut pending).await,
                () = sleep_until(until.unwrap_or_else(Instant::now)), if until.is_some() => {}
                Some(outgoing) = questions.recv() => match outgoing {
                    ToPeers::Question(question) => {
                        let (number, asked) = self.ask(question).await;
                        pending.insert(number, asked);
                    }
                    ToPeers::Replication { to, message } => {
                        self.send(&to, &QueryMessage::Replication(WireReplication::of(*message))).await;
                    }
                    ToPeers::Pool { to, report } => self.send(&to, &QueryMessage::Pool(WirePool::of(&report))).await,
                    ToPeers::Outages { to, outages } => {
                        self.send(&to, &QueryMessage::Outages(WireOutages::of(&outages))).await;
                    }
                    ToPeers::Report { to, message } => self.send(&[to], &QueryMessage::Report(message)).await,
                },
                else => return,
            }
            let is_over =
                |pending: &PendingQuery| pending.answers.len() >= pending.asked || Instant::now() >= pending.until;
            for (number, PendingQuery { what, asked, answers, .. }) in
                pending.extract_if(.., |_, pending| is_over(pending))
            {
                let missing = HistoryAnswer::nothing(what, asked.saturating_sub(answers.len()) as u64);
                let pages = answers.into_values().chain([missing]).collect();
                // If the mailbox is full, the driver answers on its own shortly afterwards.
                let _ = self.news.try_send(Mail::Gathered { number, pages });
            }
        }
    }

    async fn ask(&self, question: PeerQuestion) -> (u64, PendingQuery) {
        let PeerQuestion { number, what, service } = question;
        let peers: Vec<_> = self.live.borrow().iter().map(|peer| peer.address).collect();
        let service = service.map(|service| service.to_string());
        let message = match what {
            HistoryKind::Figures => QueryMessage::History { number, service },
            HistoryKind::Incidents => QueryMessage::Incidents { number, service },
        };
        self.send(&peers, &message).await;
        (
            number,
            PendingQuery {
                what,
                asked: peers.len(),
                answers: BTreeMap::new(),
                until: Instant::now() + ANSWERED_WITHIN,
            },
        )
    }

    /// Answers a query or records an answer. Anything else is ignored.
    async fn receive(&self, inbound: &Inbound, pending: &mut BTreeMap<u64, PendingQuery>) {
        let received = &inbound.received;
        let Some(message) = received.message.strip_prefix(&self.cluster.bytes()) else { return };
        match decode(message) {
            Ok(QueryMessage::History { number, service }) => {
                self.answer(received.from, number, HistoryKind::Figures, service).await;
            }
            Ok(QueryMessage::Incidents { number, service }) => {
                self.answer(received.from, number, HistoryKind::Incidents, service).await;
            }
            Ok(QueryMessage::HistoryAnswer { number, page }) => {
                let page = HistoryPage { hosts: 1, answered: 1, ..page };
                take(pending, number, received.from, HistoryAnswer::Figures(page));
            }
            Ok(QueryMessage::IncidentsAnswer { number, page }) => {
                let page = IncidentsPage { hosts: 1, answered: 1, ..page };
                take(pending, number, received.from, HistoryAnswer::Incidents(page));
            }
            Ok(QueryMessage::Replication(message)) => {
                if let Ok(message) = message.into_message() {
                    let news = GossipNews::Replication { from: received.from, message: Box::new(message) };
                    let _ = self.news.try_send(Mail::Gossip(news));
                }
            }
            Ok(QueryMessage::Report(message)) => {
                let _ = self.news.try_send(Mail::Gossip(GossipNews::HostReport { from: received.from, message }));
            }
            Ok(QueryMessage::Pool(report)) => {
                if let Ok(report) = report.into_report() {
                    let _ = self.news.try_send(Mail::Gossip(GossipNews::Pool(Box::new(report))));
                }
            }
            Ok(QueryMessage::Outages(outages)) => {
                if let Ok(outages) = outages.into_outages() {
                    let _ = self.news.try_send(Mail::Gossip(GossipNews::Outages { from: received.from, outages }));
                }
            }
            Err(_malformed) => {}
        }
    }

    /// Answers a question.
    async fn answer(&self, to: SocketAddr, number: u64, what: HistoryKind, service: Option<String>) {
        let Ok(service) = service.as_deref().map(ServiceName::from_peer).transpose() else { return };
        let (answer, answered) = oneshot::channel();
        if self.news.try_send(Mail::HistoryWanted { what, service, answer }).is_err() {
            return;
        }
        let message = match answered.await {
            Ok(HistoryAnswer::Figures(page)) => QueryMessage::HistoryAnswer { number, page },
            Ok(HistoryAnswer::Incidents(page)) => QueryMessage::IncidentsAnswer { number, page },
            Err(_gone) => return,
        };
        self.send(&[to], &message).await;
    }

    async fn send(&self, peers: &[SocketAddr], message: &QueryMessage) {
        let bytes = [&self.cluster.bytes()[..], &encode(message)].concat();
        for peer in peers {
            // Fails only if the seal forbids the message, which it counts.
            let _ = self.transport.send(Plane::Question, *peer, &bytes).await;
        }
    }
}

/// Records an answer if it matches a pending query.
fn take(pending: &mut BTreeMap<u64, PendingQuery>, number: u64, from: SocketAddr, reported: HistoryAnswer) {
    let pending = pending
        .get_mut(&number)
        .filter(|pending| pending.what == reported.what() && pending.answers.len() < pending.asked);
    if let Some(pending) = pending {
        pending.answers.insert(from, reported);
    }
}

/// How long to wait for answers: a first message takes three trips, and a busy host needs a moment more.
const ANSWERED_WITHIN: Duration = Duration::from_millis(500);
