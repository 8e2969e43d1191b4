//! What gossip needs to know from whoever starts it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::notices::Notices;
use crate::clock::Clock;
use crate::counters::Counters;
use crate::mail::{PeerQuestion, RaisedAlert};
use crate::seal::keyring::Keyring;

/// What gossip needs to know.
pub struct GossipSetup {
    /// This agent's id: its own in the cluster, and short, because every exchange names everybody.
    pub node: String,
    /// The failure domain it is in.
    pub zone: Option<String>,
    /// The cluster; agents of another one are not spoken with.
    pub cluster: String,
    /// Where peers reach the socket.
    pub advertise: SocketAddr,
    /// Where the first peers are, as host:port.
    pub seeds: Vec<String>,
    /// How often to gossip; up to a tenth is added or taken off, drawn once.
    pub interval: Duration,
    /// The keys; without any, only loopback addresses are spoken with.
    pub keyring: Option<Keyring>,
    /// The number of this life of the agent, higher than any before.
    pub incarnation: u64,
    /// What all chance comes from. Must differ from life to life and from host to host.
    pub seed: [u8; 32],
    /// Told when gossip had to take a higher incarnation, before it is used; it is to outlive the agent.
    pub on_incarnation: Box<dyn Fn(u64) + Send + Sync>,
    /// Where everything is counted.
    pub counters: Arc<Counters>,
    /// Where it says what is amiss.
    pub notices: Arc<Notices>,
    /// News that goes out at once.
    pub alerts: AlertSource,
    /// What it is to ask all peers.
    pub questions: QuestionSource,
    /// The agent's clock, by which they are stamped.
    pub clock: Clock,
    /// How peers become known.
    pub membership: Membership,
}

/// News that goes out at once; it outlives the lives of gossip.
pub type AlertSource = Arc<tokio::sync::Mutex<mpsc::Receiver<RaisedAlert>>>;

/// Questions to all peers; as long-lived.
pub type QuestionSource = Arc<tokio::sync::Mutex<mpsc::Receiver<PeerQuestion>>>;

/// How peers become known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Membership {
    /// By gossip.
    #[default]
    Gossiped,
    /// They are these, always; there is no state plane, only alerts.
    Given(Vec<GivenPeer>),
}

/// A peer that is known from the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenPeer {
    pub node: String,
    /// The failure domain it is in.
    pub zone: Option<String>,
    /// Where it hears gossip.
    pub address: SocketAddr,
}
