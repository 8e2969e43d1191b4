//! What cluster views ask of the driver.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use breaker_client::wire::Presence;
use tokio::sync::oneshot;

use crate::core::name::{HostId, ServiceName};
use crate::history::host_report::{Question, ReportPage, ServiceReport};

#[derive(Debug)]
pub enum ViewMail {
    Roster {
        answer: oneshot::Sender<Roster>,
    },
    /// Requests a page from a peer, or from this host. A peer's answer may never come.
    Page {
        peer: Option<SocketAddr>,
        question: Question,
        answer: oneshot::Sender<ReportPage>,
    },
    /// Requests what the failure digests of these peers say of one service and its instances, or of all.
    Digests {
        hosts: BTreeSet<HostId>,
        service: Option<ServiceName>,
        answer: oneshot::Sender<Vec<(HostId, ServiceReport)>>,
    },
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
    /// Set for a live peer whose release may answer questions.
    pub address: Option<SocketAddr>,
}
