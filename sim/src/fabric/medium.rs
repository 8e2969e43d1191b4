//! The state that all endpoints share: their sockets, the network model and the datagrams in transit.
//!
//! Every endpoint has one socket for gossip and one for calls. A datagram first passes the network model. If it
//! survives, a carrier takes it: either the in-memory queue, ordered by arrival step and then send order, or turmoil.
//! turmoil adds link delays itself, so only a fault's extra delay is spent here. Either way the datagram ends in the
//! receiving socket's bounded queue.
//!
//! One lock guards it all; it is never held across an await, and there is only one thread.
//!
//! **Invariant:** a socket queues datagrams only while it is bound, so a restarted host receives nothing that reached
//! its previous incarnation.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::Notify;

use super::clock::Clock;
use super::network::{Delivery, EndpointId, Network, Plane, Route};
use super::{FabricKind, STEP};

/// Identifies a socket by its endpoint and plane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SocketId {
    pub(super) seat: EndpointId,
    pub(super) plane: Plane,
}

/// The state that all endpoints share.
pub(super) struct Medium {
    kind: FabricKind,
    clock: Clock,
    addresses: BTreeMap<SocketId, SocketAddr>,
    socket_ids: BTreeMap<SocketAddr, SocketId>,
    /// Notified when a datagram arrives at a socket, or a fault affects it.
    arrivals: BTreeMap<SocketId, Notify>,
    /// Notified when a datagram is waiting for turmoil.
    departures: BTreeMap<SocketId, Notify>,
    state: Mutex<MediumState>,
}

struct MediumState {
    network: Network,
    queues: BTreeMap<SocketId, SocketQueue>,
    chances: Vec<StdRng>,
    /// The memory fabric's datagrams on their way, by the step they arrive in, in order of sending.
    flights: BTreeMap<u64, Vec<Flight>>,
    /// Datagrams that turmoil is to take, by the time and in the order of sending.
    held: BTreeMap<(SocketId, Duration, u64), Flight>,
    sent: u64,
}

/// A socket's queue; `None` while the socket is not bound.
#[derive(Default)]
struct SocketQueue {
    waiting: Option<VecDeque<Packet>>,
    overflowed: u64,
}

/// A datagram on its way.
#[derive(Clone, Debug)]
pub(super) struct Flight {
    pub(super) to: SocketAddr,
    pub(super) letter: Packet,
}

/// A datagram and its sender.
#[derive(Clone, Debug)]
pub(super) struct Packet {
    pub(super) from: SocketAddr,
    pub(super) bytes: Arc<[u8]>,
    pub(super) origin: Origin,
}

/// Whether a datagram was sent, or is a recording of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Sender,
    Recording,
}

/// What became of a datagram as it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sent {
    OnItsWay,
    Lost,
}

impl Medium {
    /// Creates sockets at these addresses, with one seed per endpoint.
    pub(super) fn new(
        kind: FabricKind,
        clock: Clock,
        network: Network,
        addresses: BTreeMap<SocketId, SocketAddr>,
        seeds: &[u64],
    ) -> Self {
        let bells = || addresses.keys().map(|socket_id| (*socket_id, Notify::new())).collect();
        let state = MediumState {
            network,
            queues: addresses.keys().map(|socket_id| (*socket_id, SocketQueue::default())).collect(),
            chances: seeds.iter().map(|seed| StdRng::seed_from_u64(*seed)).collect(),
            flights: BTreeMap::new(),
            held: BTreeMap::new(),
            sent: 0,
        };
        Self {
            kind,
            clock,
            arrivals: bells(),
            departures: bells(),
            socket_ids: addresses.iter().map(|(socket_id, address)| (*address, *socket_id)).collect(),
            addresses,
            state: Mutex::new(state),
        }
    }

    pub(super) fn clock(&self) -> &Clock {
        &self.clock
    }

    pub(super) fn address(&self, socket_id: SocketId) -> SocketAddr {
        *self.addresses.get(&socket_id).expect("invariant: sockets are made with the medium")
    }

    pub(super) fn has(&self, socket_id: SocketId) -> bool {
        self.addresses.contains_key(&socket_id)
    }

    /// Runs `ask` on the network model.
    pub(super) fn network<R>(&self, ask: impl FnOnce(&mut Network) -> R) -> R {
        ask(&mut self.lock().network)
    }

    /// Wakes every socket so that it checks for faults again.
    pub(super) fn wake_all(&self) {
        self.arrivals.values().for_each(Notify::notify_one);
    }

    /// Gives a socket an empty queue.
    pub(super) fn bind(&self, socket_id: SocketId) -> io::Result<()> {
        let mut state = self.lock();
        let queue = state.queue(socket_id);
        if queue.waiting.is_some() {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        queue.waiting = Some(VecDeque::new());
        Ok(())
    }

    /// Takes a socket's queue away, with what is in it.
    pub(super) fn unbind(&self, socket_id: SocketId) {
        self.lock().queue(socket_id).waiting = None;
    }

    /// Sends a datagram through the network.
    pub(super) fn send(&self, from: SocketId, to: SocketAddr, bytes: &[u8]) -> io::Result<Sent> {
        if bytes.len() > DATAGRAM_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "message too long"));
        }
        let mut state = self.lock();
        if from.plane != Plane::Calls && state.network.refuses_gossip(from.seat) {
            return Err(dead());
        }
        // As in UDP, a datagram to an unknown address is lost silently.
        let Some(socket_id) = self.socket_ids.get(&to).filter(|socket_id| socket_id.plane == from.plane) else {
            return Ok(Sent::Lost);
        };
        let route = Route { plane: from.plane, from: from.seat, to: socket_id.seat };
        let (held, copies) = match state.passage(route) {
            Delivery::Lost => return Ok(Sent::Lost),
            Delivery::Once { held } => (held, 1),
            Delivery::Twice { held } => (held, 2),
        };
        let letter = Packet { from: self.address(from), bytes: bytes.into(), origin: Origin::Sender };
        let flight = Flight { to, letter };
        for _ in 0..copies {
            match self.kind {
                FabricKind::Memory => state.launch(self.clock.now(), from.seat, held, flight.clone()),
                FabricKind::Turmoil => state.hold(from, self.clock.now() + held, flight.clone()),
            }
        }
        if let (FabricKind::Turmoil, Some(bell)) = (self.kind, self.departures.get(&from)) {
            bell.notify_one();
        }
        Ok(Sent::OnItsWay)
    }

    /// Delivers what arrives now, and whatever should have before.
    pub(super) fn deliver(&self) {
        let now = step_of(self.clock.now());
        loop {
            let due = {
                let mut state = self.lock();
                let Some(entry) = state.flights.first_entry().filter(|entry| *entry.key() <= now) else { return };
                entry.remove()
            };
            due.into_iter().for_each(|Flight { to, letter }| self.arrive(to, letter));
        }
    }

    /// Puts a datagram into the queue of the socket it is for.
    pub(super) fn arrive(&self, to: SocketAddr, letter: Packet) {
        let Some(socket_id) = self.socket_ids.get(&to) else { return };
        let mut state = self.lock();
        if socket_id.plane != Plane::Calls && state.network.refuses_gossip(socket_id.seat) {
            return;
        }
        let queue = state.queue(*socket_id);
        let Some(waiting) = &mut queue.waiting else { return };
        if waiting.len() >= socket_id.plane.queue_max() {
            queue.overflowed += 1;
            return;
        }
        waiting.push_back(letter);
        if let Some(bell) = self.arrivals.get(socket_id) {
            bell.notify_one();
        }
    }

    /// Waits for a datagram at a socket. Cancel safe.
    pub(super) async fn receive(&self, at: SocketId) -> io::Result<Packet> {
        let bell = self.arrivals.get(&at).expect("invariant: sockets are made with the medium");
        loop {
            {
                let mut state = self.lock();
                if at.plane != Plane::Calls && state.network.refuses_gossip(at.seat) {
                    state.queue(at).waiting.iter_mut().for_each(VecDeque::clear);
                    return Err(dead());
                }
                let next = state.queue(at).waiting.as_mut().and_then(VecDeque::pop_front);
                if let Some(letter) = next {
                    return Ok(letter);
                }
            }
            bell.notified().await;
        }
    }

    /// Waits for the next datagram that turmoil is to take from a socket. Cancel safe.
    pub(super) async fn departure(&self, from: SocketId) -> Flight {
        let bell = self.departures.get(&from).expect("invariant: sockets are made with the medium");
        loop {
            let now = self.clock.now();
            let next = self.lock().next_held(from);
            match next {
                Some((at, _)) if at <= now => {
                    if let Some(flight) = self.lock().take_held(from) {
                        return flight;
                    }
                }
                Some((at, _)) => {
                    tokio::select! {
                        biased;
                        () = bell.notified() => {}
                        () = tokio::time::sleep(at - now) => {}
                    }
                }
                None => bell.notified().await,
            }
        }
    }

    /// Datagrams that found a full queue.
    pub(super) fn overflowed(&self, at: SocketId) -> u64 {
        self.lock().queue(at).overflowed
    }

    fn lock(&self) -> MutexGuard<'_, MediumState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl MediumState {
    fn queue(&mut self, socket_id: SocketId) -> &mut SocketQueue {
        self.queues.get_mut(&socket_id).expect("invariant: sockets are made with the medium")
    }

    fn passage(&mut self, route: Route) -> Delivery {
        let rng = self.chances.get_mut(route.from.0).expect("invariant: every seat has a generator");
        self.network.passage(route, rng)
    }

    fn launch(&mut self, now: Duration, from: EndpointId, held: Duration, flight: Flight) {
        let rng = self.chances.get_mut(from.0).expect("invariant: every seat has a generator");
        let arrives = step_of(now) + self.network.steps(held, rng);
        self.flights.entry(arrives).or_default().push(flight);
    }

    fn hold(&mut self, from: SocketId, until: Duration, flight: Flight) {
        self.sent += 1;
        self.held.insert((from, until, self.sent), flight);
    }

    fn next_held(&self, from: SocketId) -> Option<(Duration, u64)> {
        let first = self.held.range((from, Duration::ZERO, 0)..=(from, Duration::MAX, u64::MAX)).next();
        first.map(|((_, at, number), _)| (*at, *number))
    }

    fn take_held(&mut self, from: SocketId) -> Option<Flight> {
        let (at, number) = self.next_held(from)?;
        self.held.remove(&(from, at, number))
    }
}

impl Plane {
    /// Returns a socket queue's limit. For gossip it is how many 1,200-byte datagrams fit in Linux's default buffer
    /// (208 KiB), with kernel overhead. Calls model lossless streams, so theirs exceeds a thousand hosts with a
    /// thousand calls in flight each.
    pub(super) const fn queue_max(self) -> usize {
        match self {
            Self::Gossip | Self::Fleet => 90,
            Self::Calls => 1 << 20,
        }
    }
}

fn step_of(time: Duration) -> u64 {
    u64::try_from(time.as_nanos() / STEP.as_nanos()).unwrap_or(u64::MAX)
}

fn dead() -> io::Error {
    io::Error::new(io::ErrorKind::NetworkDown, "gossip is dead on this host")
}

/// Longest datagram: what UDP over IPv4 can carry. turmoil has no limit of its own.
pub const DATAGRAM_MAX: usize = 65_507;
