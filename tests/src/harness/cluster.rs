//! Agents that gossip on loopback, and builders for their configurations.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use breaker_client::wire::{Member, Presence};

use super::agent::{Agent, Plan};
use super::binaries;
use super::ctl::{Ended, program};
use super::folder::Folder;
use super::wait::wait_for;

/// Agents that share a keyring; the first is the seed of the others.
#[derive(Debug)]
pub struct Cluster {
    /// The agents, named `a`, `b` and so on.
    pub agents: Vec<Agent>,
    /// The file with their keys.
    pub ring: PathBuf,
    _folder: Folder,
}

impl Cluster {
    /// Starts `size` agents with this policy and waits until they all see each other.
    ///
    /// # Panics
    /// If one does not start, or they do not find each other in time.
    pub fn start(size: u8, policy: &str) -> Self {
        let folder = Folder::new();
        let ring = keyring(&folder, "ring");
        let mut agents: Vec<Agent> = Vec::new();
        for number in 0..size {
            let seeds: Vec<SocketAddr> = agents.first().map(Agent::gossip_address).into_iter().collect();
            let name = char::from(b'a' + number).to_string();
            let mut agent = member(&name, Some(&ring), &seeds, policy).start();
            agent.keep_address();
            agents.push(agent);
        }
        let cluster = Self { agents, ring, _folder: folder };
        wait_for("all agents to see each other", || cluster.is_whole().then_some(()));
        cluster
    }

    /// Whether every agent hears every other one, in its current incarnation.
    pub fn is_whole(&self) -> bool {
        is_whole(&self.agents)
    }
}

/// Whether every one of these agents hears every other one, in its current incarnation, and nobody else.
pub(super) fn is_whole(agents: &[Agent]) -> bool {
    let views: Vec<Vec<Member>> = agents.iter().map(Agent::members).collect();
    let own = |view: &Vec<Member>| {
        let own = view.iter().find(|member| member.presence == Presence::Myself);
        own.map(|own| (own.node.clone(), own.incarnation)).expect("an agent is its own member")
    };
    let lives: BTreeMap<String, u64> = views.iter().map(own).collect();
    views.iter().all(|view| {
        let heard = view.iter().filter(|member| matches!(member.presence, Presence::Myself | Presence::Live));
        heard.map(|member| (member.node.clone(), member.incarnation)).collect::<BTreeMap<_, _>>() == lives
    })
}

/// Writes a new keyring, made by `breakerd keygen`.
///
/// # Panics
/// If there is none.
pub fn keyring(folder: &Folder, name: &str) -> PathBuf {
    let made = Ended::of(program(&binaries().breakerd).arg("keygen")).well();
    folder.write(name, made.out)
}

/// An agent that gossips on loopback with this keyring and this policy, as often as [`INTERVAL`] says.
///
/// # Panics
/// If the keyring's path is no text.
pub fn member(node: &str, keyring: Option<&Path>, seeds: &[SocketAddr], policy: &str) -> Plan {
    let keyring = keyring.map(|path| format!(", keyring: {}", path.to_str().expect("the path is text")));
    let seeds: Vec<String> = seeds.iter().map(|seed| format!("\"{seed}\"")).collect();
    let (keyring, seeds, interval) = (keyring.unwrap_or_default(), seeds.join(", "), INTERVAL.as_millis());
    let gossip = format!("gossip: {{listen: \"127.0.0.1:0\", interval: {interval}ms, seeds: [{seeds}]{keyring}}}");
    Plan::new(node, &format!("{gossip}\n{policy}\n"))
}

/// A policy as the defaults have it, but for these keys, written as YAML in braces; without jitter, so that times are
/// what they are said to be.
pub fn policy(keys: &str) -> String {
    format!("circuit_breaker: {{backoff: {{jitter: none}}, {keys}}}")
}

/// The same with the [`LONG_WINDOW`].
pub fn counting_policy(keys: &str) -> String {
    policy(&format!("{LONG_WINDOW}, {keys}"))
}

/// For tests that count their calls. On a busy machine, the first ones would leave the default window of 10 s.
pub const LONG_WINDOW: &str = "sliding_window: {size: 10m}";

/// An address on loopback where nothing listens, for something that must be told its address before it starts. On
/// 127.0.0.3, where the system gives no ports to others.
///
/// # Panics
/// If there is none.
pub fn free_address() -> SocketAddr {
    let free_for_udp = || UdpSocket::bind((Ipv4Addr::new(127, 0, 0, 3), 0)).and_then(|socket| socket.local_addr()).ok();
    std::iter::from_fn(free_for_udp)
        .find(|address| std::net::TcpListener::bind(address).is_ok())
        .expect("loopback has a free port")
}

/// How often the agents of the tests gossip: often enough for tests that wait for ten intervals, seldom enough for two
/// cores that run several clusters at once.
pub const INTERVAL: Duration = Duration::from_millis(200);
