//! The parameters for starting gossip.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};

use crate::clock::Clock;
use crate::counters::Counters;
use crate::mail::{RaisedAlert, ToPeers};
use crate::notices::Notices;
use crate::seal::keyring::Keyring;
use crate::storage::peers::SavedPeers;

/// Gossip's settings and its links to the rest of the agent.
pub struct GossipSetup {
    /// This agent's name, which must be unique in the cluster. Peers know it by its `HostId`.
    pub node: String,
    /// The failure domain it is in.
    pub zone: Option<String>,
    /// The cluster's name. Agents of other clusters are ignored.
    pub cluster: String,
    /// Where peers reach the socket.
    pub advertise: SocketAddr,
    /// Where the first peers are, as host:port.
    pub seeds: Vec<String>,
    /// How often to gossip; up to a tenth is added or taken off, drawn once.
    pub interval: Duration,
    /// The keys. Without them, gossip is limited to loopback.
    pub keyring: Option<Keyring>,
    /// The agent's incarnation, higher than any before.
    pub incarnation: u64,
    /// The random seed. It must differ between restarts and between hosts.
    pub seed: [u8; 32],
    /// Called with each higher incarnation before it is used, so that it can be persisted.
    pub on_incarnation: Box<dyn Fn(u64) + Send + Sync>,
    /// Holds the peers of the previous run, and receives those to save for the next.
    pub saved_peers: watch::Sender<SavedPeers>,
    /// Where everything is counted.
    pub counters: Arc<Counters>,
    /// Receives notices about connectivity problems.
    pub notices: Arc<Notices>,
    /// Alerts to send at once.
    pub alerts: AlertSource,
    /// Messages to send on the query plane.
    pub questions: QuestionSource,
    /// The agent's clock, which also stamps the alerts.
    pub clock: Clock,
    /// How peers become known.
    pub membership: Membership,
}

/// The receiver of alerts. It is shared so that it survives restarts of gossip.
pub type AlertSource = Arc<tokio::sync::Mutex<mpsc::Receiver<RaisedAlert>>>;

/// The receiver of queries, shared for the same reason.
pub type QuestionSource = Arc<tokio::sync::Mutex<mpsc::Receiver<ToPeers>>>;

/// How peers become known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Membership {
    /// By gossip.
    #[default]
    Gossiped,
    /// From a static list. There is no state plane, only alerts. Only the simulator selects this.
    Given(Vec<GivenPeer>),
}

/// A peer that is known from the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenPeer {
    pub node: String,
    /// The failure domain it is in.
    pub zone: Option<String>,
    /// Its gossip address.
    pub address: SocketAddr,
}
