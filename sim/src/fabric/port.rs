//! A network endpoint and its sockets: one for gossip, one for calls, and a third on a gateway.
//!
//! The port survives agent restarts. It counts gossip datagrams and writes them to the trace. To test replay
//! protection, it records the last datagrams of one incarnation and redelivers them to the next. It also counts the
//! distinct genuine datagrams per incarnation, which is the most that the agent may accept. All sockets implement the
//! agent's [`Datagrams`], and gossip carries the real wire bytes.

use std::collections::{BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use breaker_agent::datagram::Datagrams;

use super::medium::{Medium, Origin, Packet, Sent, SocketId};
use super::network::{EndpointId, Plane};
use crate::trace::{Datagram, Event, Recorder};

/// An endpoint's attachment to the network.
pub struct Port {
    name: String,
    seat: EndpointId,
    medium: Arc<Medium>,
    recorder: Recorder,
    log: Mutex<GossipLog>,
}

/// A port's record of gossip traffic.
#[derive(Default)]
struct GossipLog {
    traffic: Traffic,
    /// The last datagrams that reached this incarnation, oldest first.
    recent: VecDeque<Packet>,
    /// Those of the previous incarnation.
    recorded: VecDeque<Packet>,
    /// Hashes of the datagrams that reached this incarnation, excluding replays.
    distinct: BTreeSet<u64>,
}

/// A port's cumulative gossip counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Datagrams that agents sent, lost ones included.
    pub sent: u64,
    /// Bytes of these.
    pub sent_bytes: u64,
    /// Of the datagrams sent, those the network lost.
    pub lost: u64,
    /// Datagrams that reached agents, recordings included.
    pub received: u64,
    /// Recordings delivered again.
    pub replayed: u64,
    /// Datagrams that found a full queue.
    pub overflowed: u64,
}

/// The socket of an agent's gossip.
pub struct Wire {
    port: Arc<Port>,
}

/// A socket whose traffic is neither counted nor traced: that of calls, or a gateway's.
struct PlainSocket {
    medium: Arc<Medium>,
    socket_id: SocketId,
}

impl Port {
    pub(super) fn new(name: &str, seat: EndpointId, medium: Arc<Medium>, recorder: Recorder) -> Self {
        Self { name: name.to_owned(), seat, medium, recorder, log: Mutex::new(GossipLog::default()) }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Where gossip reaches it.
    pub fn gossip_address(&self) -> SocketAddr {
        self.medium.address(self.socket_id(Plane::Gossip))
    }

    /// Where calls, and answers to calls, reach it.
    pub fn calls_address(&self) -> SocketAddr {
        self.medium.address(self.socket_id(Plane::Calls))
    }

    /// Binds the gossip socket for a new incarnation, and keeps the previous one's datagrams for replay.
    ///
    /// # Errors
    /// If it is bound already.
    pub fn bind_gossip(self: &Arc<Self>) -> io::Result<Wire> {
        self.medium.bind(self.socket_id(Plane::Gossip))?;
        let mut log = self.lock();
        log.recorded = std::mem::take(&mut log.recent);
        log.distinct.clear();
        Ok(Wire { port: Arc::clone(self) })
    }

    /// Binds the socket of calls.
    ///
    /// # Errors
    /// If it is bound already.
    pub fn bind_calls(&self) -> io::Result<Arc<dyn Datagrams>> {
        self.bind_plain(Plane::Calls)
    }

    /// Where other gateways reach it, if it is one.
    pub fn fleet_address(&self) -> SocketAddr {
        self.medium.address(self.socket_id(Plane::Fleet))
    }

    /// Binds a gateway's socket.
    ///
    /// # Errors
    /// If it is bound already.
    pub fn bind_fleet(&self) -> io::Result<Arc<dyn Datagrams>> {
        self.bind_plain(Plane::Fleet)
    }

    fn bind_plain(&self, plane: Plane) -> io::Result<Arc<dyn Datagrams>> {
        let socket_id = self.socket_id(plane);
        self.medium.bind(socket_id)?;
        Ok(Arc::new(PlainSocket { medium: Arc::clone(&self.medium), socket_id }))
    }

    /// Redelivers the previous incarnation's datagrams.
    pub fn replay(&self) {
        let recordings = std::mem::take(&mut self.lock().recorded);
        self.lock().traffic.replayed += recordings.len() as u64;
        for recording in recordings {
            self.medium.arrive(self.gossip_address(), Packet { origin: Origin::Recording, ..recording });
        }
    }

    /// Returns the traffic so far.
    pub fn traffic(&self) -> Traffic {
        let overflowed = self.medium.overflowed(self.socket_id(Plane::Gossip));
        Traffic { overflowed, ..self.lock().traffic }
    }

    /// Returns how many distinct datagrams reached this incarnation, excluding replays: the most it may accept.
    pub fn delivered_distinct(&self) -> u64 {
        self.lock().distinct.len() as u64
    }

    pub(super) fn socket_id(&self, plane: Plane) -> SocketId {
        SocketId { seat: self.seat, plane }
    }

    fn send(&self, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        let sent = self.medium.send(self.socket_id(Plane::Gossip), to, bytes)?;
        {
            let traffic = &mut self.lock().traffic;
            traffic.sent += 1;
            traffic.sent_bytes += bytes.len() as u64;
            traffic.lost += u64::from(sent == Sent::Lost);
        }
        let datagram = Datagram { peer: to, bytes };
        self.record(match sent {
            Sent::OnItsWay => Event::Sent(datagram),
            Sent::Lost => Event::Lost(datagram),
        });
        Ok(())
    }

    fn take_in(&self, letter: &Packet) {
        self.record(Event::Received(Datagram { peer: letter.from, bytes: &letter.bytes }));
        let mut log = self.lock();
        log.traffic.received += 1;
        if letter.origin == Origin::Recording {
            return;
        }
        log.distinct.insert(hash(&letter.bytes));
        if log.recent.len() == RECORDINGS_MAX {
            log.recent.pop_front();
        }
        log.recent.push_back(letter.clone());
    }

    fn record(&self, event: Event<'_>) {
        self.recorder.record(self.medium.clock().now(), &self.name, event);
    }

    fn lock(&self) -> MutexGuard<'_, GossipLog> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl Datagrams for Wire {
    async fn send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<()> {
        self.port.send(to, datagram)
    }

    async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let letter = self.port.medium.receive(self.port.socket_id(Plane::Gossip)).await?;
        self.port.take_in(&letter);
        Ok((fill(buffer, &letter.bytes), letter.from))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.port.gossip_address())
    }

    fn overflowed(&self) -> u64 {
        self.port.medium.overflowed(self.port.socket_id(Plane::Gossip))
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.port.medium.unbind(self.port.socket_id(Plane::Gossip));
    }
}

#[async_trait]
impl Datagrams for PlainSocket {
    async fn send_to(&self, datagram: &[u8], to: SocketAddr) -> io::Result<()> {
        self.medium.send(self.socket_id, to, datagram).map(drop)
    }

    async fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let letter = self.medium.receive(self.socket_id).await?;
        Ok((fill(buffer, &letter.bytes), letter.from))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.medium.address(self.socket_id))
    }

    fn overflowed(&self) -> u64 {
        self.medium.overflowed(self.socket_id)
    }
}

impl Drop for PlainSocket {
    fn drop(&mut self) {
        self.medium.unbind(self.socket_id);
    }
}

impl Traffic {
    /// Returns the traffic since an earlier snapshot.
    pub fn since(self, earlier: Self) -> Self {
        self.each(earlier, u64::saturating_sub)
    }

    /// Adds two ports' traffic.
    pub fn plus(self, other: Self) -> Self {
        self.each(other, u64::saturating_add)
    }

    fn each(self, other: Self, with: fn(u64, u64) -> u64) -> Self {
        Self {
            sent: with(self.sent, other.sent),
            sent_bytes: with(self.sent_bytes, other.sent_bytes),
            lost: with(self.lost, other.lost),
            received: with(self.received, other.received),
            replayed: with(self.replayed, other.replayed),
            overflowed: with(self.overflowed, other.overflowed),
        }
    }
}

/// Copies as much of a datagram as fits, and returns the length.
fn fill(buffer: &mut [u8], bytes: &[u8]) -> usize {
    let len = bytes.len().min(buffer.len());
    buffer[..len].copy_from_slice(&bytes[..len]);
    len
}

/// Identifies a datagram within an incarnation; nonces make them all different.
fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

/// Datagrams recorded per incarnation: a few seconds of gossip, and fewer than a socket's queue holds.
pub const RECORDINGS_MAX: usize = 64;

#[cfg(test)]
mod tests;
