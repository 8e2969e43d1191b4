//! What cluster views ask of the driver.

use std::collections::BTreeSet;

use breaker_client::views::LastContact;
use breaker_client::wire::{HistoryPage, IncidentsPage, Presence, Response, ResponseFrame, Stretch};
use tokio::sync::oneshot;

use super::ConnectionId;
use crate::core::name::{HostId, ServiceName};
use crate::history::host_report::{Question, ReportPage, ReportPeer, ServiceReport};

#[derive(Debug)]
pub enum ViewMail {
    Roster {
        answer: oneshot::Sender<Roster>,
    },
    /// Requests a page from a peer, or from this host. A peer's answer may never come.
    Page {
        peer: Option<ReportPeer>,
        question: Question,
        answer: oneshot::Sender<ReportPage>,
    },
    /// Requests what the failure digests of these peers say of one service and its instances, or of all.
    Digests {
        hosts: BTreeSet<HostId>,
        service: Option<ServiceName>,
        answer: oneshot::Sender<Vec<(HostId, ServiceReport)>>,
    },
    /// Sends this host's incidents to their carriers before it stops. The answer says that they have all of them.
    HandOver {
        answer: oneshot::Sender<()>,
    },
    /// Sends the answer to a [`HistoryRequest`] to its client.
    Reply {
        connection: ConnectionId,
        frame: Box<ResponseFrame>,
    },
}

/// A request of the binary protocol for the cluster's history, which the driver passes on to the views.
#[derive(Debug)]
pub struct HistoryRequest {
    pub kind: HistoryKind,
    pub service: Option<ServiceName>,
    pub connection: ConnectionId,
    pub id: u32,
}

/// The binary protocol's two forms of a history.
#[derive(Clone, Copy, Debug)]
pub enum HistoryKind {
    Past,
    Incidents,
}

impl HistoryKind {
    pub fn response(self, page: IncidentsPage, stretches: Vec<Stretch>) -> Response {
        match self {
            Self::Incidents => Response::Incidents(page),
            Self::Past => {
                let incidents = page.incidents.into_iter().map(|report| report.incident).collect();
                Response::Past(HistoryPage { hosts: page.hosts, answered: page.answered, stretches, incidents })
            }
        }
    }
}

/// The hosts that a view should cover.
#[derive(Clone, Debug)]
pub struct Roster {
    /// This host first, then the peers that have not left.
    pub hosts: Vec<RosterHost>,
    /// The wall-clock time, in milliseconds since 1970.
    pub unix_ms: u64,
}

#[derive(Clone, Debug)]
pub struct RosterHost {
    pub id: HostId,
    /// Its full node id.
    pub node: String,
    pub zone: Option<String>,
    pub presence: Presence,
    /// Set for a silent peer.
    pub last_contact: Option<LastContact>,
    /// Set for a live peer.
    pub address: Option<ReportPeer>,
}
