//! A whole agent in memory under paused time, so that input that parses also reaches the code that uses it.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use breaker_agent::clock::Clock;
use breaker_agent::config::Config;
use breaker_agent::connection_limits::ConnectionLimits;
use breaker_agent::core::switches::RuleSwitches;
use breaker_agent::daemon::{self, GossipSeam, Persistence, Seams};
use breaker_agent::datagram::Datagrams;
use breaker_agent::driver::Identity;
use breaker_agent::gossip::Membership;
use breaker_agent::seal::{Plane, SealedTransport};
use breaker_agent::socket::listener::Listener;
use breaker_client::wire::VERSIONS;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;

/// The agent's socket, and the transport of its only peer.
pub struct Agent {
    connections: mpsc::UnboundedSender<DuplexStream>,
    peer: SealedTransport,
    heartbeat: u64,
}

/// Runs a future on a new runtime with paused time.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(future)
}

/// Splits an input into pieces at each occurrence of four tildes.
pub fn pieces(mut input: &[u8]) -> Vec<&[u8]> {
    let mut pieces = Vec::new();
    while let Some(end) = input.windows(4).position(|bytes| bytes == b"~~~~") {
        pieces.push(&input[..end]);
        input = &input[end + 4..];
    }
    pieces.push(input);
    pieces
}

impl Agent {
    /// Starts an agent that lives as long as the runtime. libFuzzer reports a panic in any of its tasks.
    pub fn start() -> Self {
        Self::with(None)
    }

    /// Starts an agent from saved state.
    pub fn with(memory: Option<Persistence>) -> Self {
        let (connections, accepted) = mpsc::unbounded_channel();
        let ((to_agent, at_agent), (to_peer, at_peer)) = (mpsc::unbounded_channel(), mpsc::unbounded_channel());
        let gossip = GossipSeam {
            datagrams: Arc::new(Wire { here: AGENT, there: PEER, sent: to_peer, received: Mutex::new(at_agent) }),
            advertise: AGENT,
            keys: None,
            on_incarnation: Arc::new(drop),
            saved_peers: Default::default(),
            membership: Membership::Gossiped,
        };
        let identity = Identity {
            node: "agent".to_owned(),
            zone: None,
            seed: [1; 32],
            incarnation: 1,
            born_ms: NOW_MS,
            gossip_address: Some(AGENT),
            uid: Some(0),
            operators: Default::default(),
        };
        let seams = Seams {
            connection_limits: ConnectionLimits::FULL,
            fleet: None,
            listener: Connections(accepted),
            gossip: Some(gossip),
            identity,
            clock: Clock::start(),
            switches: RuleSwitches::ON,
            observer: None,
            page: None,
            http: Default::default(),
            proxies: Default::default(),
            pinger: None,
            reload: None,
            log: None,
            memory,
            watchdog: None,
            runner: daemon::Runner::Blocking,
        };
        tokio::spawn(async { daemon::run(Arc::clone(&CONFIG), seams, std::future::pending()).await.unwrap() });
        let wire = Wire { here: PEER, there: AGENT, sent: to_agent, received: Mutex::new(at_peer) };
        Self { connections, peer: SealedTransport::new(Arc::new(wire), None, [2; 32], Arc::default()), heartbeat: 0 }
    }

    /// Opens a connection as root.
    pub fn connect(&self) -> DuplexStream {
        let (client, server) = tokio::io::duplex(1 << 20);
        self.connections.send(server).unwrap();
        client
    }

    /// Sends frames on a new connection, and reads the answers for a moment.
    pub async fn request(&self, frames: &[u8]) {
        self.request_after(&[], frames).await;
    }

    /// Like `request`, with bytes before the hello.
    pub async fn request_after(&self, preface: &[u8], frames: &[u8]) {
        let mut client = self.connect();
        client.write_all(&[preface, &VERSIONS.to_hello(), frames].concat()).await.unwrap();
        let _ = timeout(STEP, client.read_to_end(&mut Vec::new())).await;
    }

    /// Sends every request of the protocol's golden file.
    pub async fn request_everything(&self) {
        self.request(&GOLDEN).await;
    }

    /// Sends a message from the peer, and completes the handshake if there is one.
    pub async fn send(&self, plane: Plane, message: &[u8]) {
        let _ = self.peer.send(plane, AGENT, message).await;
        let receive = async {
            loop {
                self.peer.receive().await;
            }
        };
        let _: Result<(), _> = timeout(STEP, receive).await;
    }

    /// Advances the peer's heartbeat and publishes values, in an uncompressed SYN-ACK.
    pub async fn publish(&mut self, values: &[(&str, String)]) {
        self.heartbeat += 1;
        let text = |text: &str| [&(text.len() as u16).to_le_bytes(), text.as_bytes()].concat();
        let id = [&text("peer")[..], &1_u64.to_le_bytes(), &[4, 127, 0, 0, 1], &PEER.port().to_le_bytes()].concat();
        let mut delta = [&[0], &id[..], &[0; 16]].concat();
        for (version, (key, value)) in (self.heartbeat << 16..).zip(values) {
            delta.extend([&[1], &text(key)[..], &text(value), &version.to_le_bytes(), &[0]].concat());
        }
        let list = [&[1, 0], &id[..], &self.heartbeat.to_le_bytes(), &[0; 16]].concat();
        let block = [&[2], &(delta.len() as u16).to_le_bytes()[..], &delta, &[0]].concat();
        self.send(Plane::State, &[&[0, 0x53, 0xB0, 0, 1], &list[..], &block].concat()).await;
    }
}

struct Connections(mpsc::UnboundedReceiver<DuplexStream>);

impl Listener for Connections {
    type Stream = DuplexStream;

    async fn accept(&mut self) -> io::Result<(DuplexStream, Option<u32>)> {
        Ok((self.0.recv().await.ok_or(io::ErrorKind::NotConnected)?, Some(0)))
    }
}

/// One end of a link in memory. Every datagram goes to the other end, whatever its address.
struct Wire {
    here: SocketAddr,
    there: SocketAddr,
    sent: mpsc::UnboundedSender<Vec<u8>>,
    received: Mutex<mpsc::UnboundedReceiver<Vec<u8>>>,
}

#[async_trait]
impl Datagrams for Wire {
    async fn send_to(&self, datagram: &[u8], _to: SocketAddr) -> io::Result<()> {
        self.sent.send(datagram.to_vec()).map_err(io::Error::other)
    }

    async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let datagram = self.received.lock().await.recv().await.ok_or(io::ErrorKind::NotConnected)?;
        buffer[..datagram.len()].copy_from_slice(&datagram);
        Ok((datagram.len(), self.there))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.here)
    }

    fn overflowed(&self) -> u64 {
        0
    }
}

const AGENT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);
pub const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 2);

/// The wall clock: shortly after the files in `tests/data/acdfae3` were saved.
pub const NOW_MS: u64 = 1_798_229_900_000;

/// The virtual time after each input: one turn of gossip.
const STEP: Duration = Duration::from_millis(260);

static CONFIG: LazyLock<Arc<Config>> = LazyLock::new(|| {
    let text = "services: {limited: {circuit_breaker: {rate_limit: {calls: 600, per: 1m}}}}";
    Arc::new(Config::load(text, "fuzz.yaml").unwrap())
});

static GOLDEN: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let frames = include_str!("../../../client/tests/golden/requests.txt").lines();
    let hex: String = frames.filter_map(|line| line.split(' ').nth(1)).collect();
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
});
