//! The query plane: direct messages that replicate overrides and incidents, and carry the reports of cluster views,
//! evidence on instances, the shares of rate limits, and the urgent news of a fleet.
//!
//! It keeps no state. The driver repeats replication messages that get lost, and views repeat their questions.
//!
//! ```text
//! tag of the cluster, 4 | bincode
//! ```

use std::net::SocketAddr;
use std::sync::Arc;

use breaker_client::wire::{HistoryPage, IncidentsPage};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::QuestionSource;
use super::alerts::ClusterTag;
use super::socket::Inbound;
use super::wire::copies;
use super::wire::digest::{decode, encode};
use super::wire::fleet::{WireOutages, WirePool};
use super::wire::instances::{WireFaults, WireInstances, WireLatestCalls};
use super::wire::overrides::WireReplication;
use super::wire::report_names;
use super::wire::reports::{from_tagged, to_tagged};
use super::wire::shares::WireShares;
use crate::history::host_report::{Cursor, HostHistory, Question, ReportFormat, ReportMessage, ReportPeer, Scope};
use crate::mail::{GossipNews, Mail, ToPeers};
use crate::seal::{Plane, SealedTransport};

/// The task that sends and answers queries.
pub(super) struct QueryTask {
    pub(super) cluster: ClusterTag,
    pub(super) transport: Arc<SealedTransport>,
    pub(super) questions: QuestionSource,
    pub(super) inbox: mpsc::Receiver<Inbound>,
    pub(super) news: mpsc::Sender<Mail>,
}

/// Append-only: variants are encoded by position.
#[derive(Serialize, Deserialize)]
enum QueryMessage {
    History {
        number: u64,
        service: Option<String>,
    },
    HistoryAnswer {
        number: u64,
        page: HistoryPage,
    },
    Incidents {
        number: u64,
        service: Option<String>,
    },
    IncidentsAnswer {
        number: u64,
        page: IncidentsPage,
    },
    Replication(WireReplication),
    Report(Box<ReportMessage>),
    Pool(WirePool),
    Outages(WireOutages),
    TaggedReport(Vec<u8>),
    Copies(Vec<u8>),
    Instances(WireInstances),
    /// Repeats the evidence of a host that sees a queue.
    QueuedInstances(WireInstances),
    Faults(WireFaults),
    LatestCalls(WireLatestCalls),
    Shares(WireShares),
}

impl QueryTask {
    /// Sends and answers queries until its input channels close.
    pub(super) async fn run(mut self) {
        let questions = Arc::clone(&self.questions);
        let mut questions = questions.lock().await;
        loop {
            tokio::select! {
                biased;
                Some(inbound) = self.inbox.recv() => self.receive(&inbound),
                Some(outgoing) = questions.recv() => match outgoing {
                    ToPeers::Replication { to, message } => {
                        self.send(&to, &QueryMessage::Replication(WireReplication::of(*message))).await;
                    }
                    ToPeers::Pool { to, report } => self.send(&to, &QueryMessage::Pool(WirePool::of(&report))).await,
                    ToPeers::Outages { to, outages } => {
                        self.send(&to, &QueryMessage::Outages(WireOutages::of(&outages))).await;
                    }
                    ToPeers::Instances { to, host, service, evidence, faults } => {
                        // The faults go first, so that a peer can describe the weight that the evidence reduces.
                        self.send(&to, &QueryMessage::Faults(WireFaults::of(&host, &service, &faults))).await;
                        let wire = || WireInstances::of(&host, &service, &evidence);
                        self.send(&to, &QueryMessage::Instances(wire())).await;
                        if evidence.has_queue {
                            self.send(&to, &QueryMessage::QueuedInstances(wire())).await;
                        }
                    }
                    ToPeers::LatestCalls { to, host, service, calls } => {
                        self.send(&to, &QueryMessage::LatestCalls(WireLatestCalls::of(&host, &service, calls))).await;
                    }
                    ToPeers::Shares { to, reports } => {
                        for message in WireShares::split(&reports) {
                            self.send(&to, &QueryMessage::Shares(message)).await;
                        }
                    }
                    ToPeers::Copies { to, message } => {
                        self.send(&[to], &QueryMessage::Copies(copies::to_bytes(message))).await;
                    }
                    ToPeers::Report { to, message } => {
                        if let Some(message) = QueryMessage::of_report(to.format, report_names::outgoing(*message)) {
                            self.send(&[to.address], &message).await;
                        }
                    }
                },
                else => return,
            }
        }
    }

    /// Drops a message that is malformed, or that finds the mailbox full.
    fn receive(&self, Inbound { received, .. }: &Inbound) {
        let message = received.message.strip_prefix(&self.cluster.bytes()).and_then(|bytes| decode(bytes).ok());
        if let Some(news) = message.and_then(|message: QueryMessage| message.into_news(received.from)) {
            let _ = self.news.try_send(Mail::Gossip(news));
        }
    }

    async fn send(&self, peers: &[SocketAddr], message: &QueryMessage) {
        let bytes = [&self.cluster.bytes()[..], &encode(message)].concat();
        for peer in peers {
            // Fails only if the seal forbids the message, which it counts.
            let _ = self.transport.send(Plane::Question, *peer, &bytes).await;
        }
    }
}

impl QueryMessage {
    /// Returns `None` if the format cannot express the message.
    fn of_report(format: ReportFormat, message: ReportMessage) -> Option<Self> {
        Some(match (format, message) {
            (ReportFormat::Tagged, message) => Self::TaggedReport(to_tagged(message)),
            (_, ReportMessage::Question { .. }) => return None,
            (ReportFormat::Positional, message) => Self::Report(Box::new(message)),
            (ReportFormat::Figures, ReportMessage::Answer { number, page }) => {
                let HostHistory { figures: stretches, incidents, .. } = page.history?;
                let incidents = incidents.into_iter().map(|incident| incident.report().incident).collect();
                Self::HistoryAnswer { number, page: HistoryPage { hosts: 1, answered: 1, stretches, incidents } }
            }
            (ReportFormat::Incidents, ReportMessage::Answer { number, page }) => {
                let incidents = page.history?.incidents.into_iter().map(|incident| incident.report()).collect();
                Self::IncidentsAnswer { number, page: IncidentsPage { hosts: 1, answered: 1, incidents } }
            }
        })
    }

    fn into_news(self, from: SocketAddr) -> Option<GossipNews> {
        let report = |format, message| GossipNews::HostReport {
            from: ReportPeer { address: from, format },
            message: report_names::incoming(message),
        };
        let question = |number, service| {
            let question = Question { scope: Scope::history_of(service), cursor: Cursor::default() };
            Box::new(ReportMessage::Question { number, question })
        };
        Some(match self {
            Self::History { number, service } => report(ReportFormat::Figures, question(number, service)),
            Self::Incidents { number, service } => report(ReportFormat::Incidents, question(number, service)),
            Self::HistoryAnswer { .. } | Self::IncidentsAnswer { .. } => return None,
            Self::Report(message) => report(ReportFormat::Positional, message),
            Self::TaggedReport(bytes) => report(ReportFormat::Tagged, from_tagged(&bytes)?.into()),
            Self::Copies(bytes) => GossipNews::Copies { from, message: copies::from_bytes(&bytes)? },
            Self::Replication(message) => {
                GossipNews::Replication { from, message: message.into_message().ok()?.into() }
            }
            Self::Instances(instances) => instances.into_news(false)?,
            Self::QueuedInstances(instances) => instances.into_news(true)?,
            Self::Faults(faults) => faults.into_news()?,
            Self::LatestCalls(calls) => calls.into_news()?,
            Self::Shares(shares) => GossipNews::Shares(shares.into_reports()?),
            Self::Pool(pool) => GossipNews::Pool(pool.into_report().ok()?.into()),
            Self::Outages(outages) => GossipNews::Outages { from, outages: outages.into_outages().ok()? },
        })
    }
}
