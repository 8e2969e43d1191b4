//! Runs a [`Seal`] over a socket, and adds the lock and the clock that it needs.
//!
//! The lock is never held across an await, and the generator sits under it beside the seal, so that nonces are drawn
//! in the order in which datagrams are sealed.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::keyring::Keyring;
use super::{DATAGRAM_MAX, Opened, Outgoing, Plane, Refusal, Seal, SealError};
use crate::clock::Clock;
use crate::core::time::MonoTime;
use crate::counters::Counters;
use crate::datagram::Datagrams;

/// A sealed transport on a bound socket.
pub struct SealedTransport {
    datagrams: Arc<dyn Datagrams>,
    clock: Clock,
    inner: Mutex<Inner>,
    counters: Arc<Counters>,
}

struct Inner {
    seal: Seal,
    rng: StdRng,
}

/// A received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    pub from: SocketAddr,
    /// The plane that it belongs to.
    pub plane: Plane,
    pub message: Vec<u8>,
}

impl SealedTransport {
    /// Starts a transport on a bound socket.
    ///
    /// The seed must differ between restarts and between hosts. Nonces and the boot id come from it, and two datagrams
    /// with the same key and nonce reveal their contents.
    pub fn new(
        datagrams: Arc<dyn Datagrams>,
        keyring: Option<Keyring>,
        seed: [u8; 32],
        counters: Arc<Counters>,
    ) -> Self {
        let mut rng = StdRng::from_seed(seed);
        let seal = Seal::new(keyring, Arc::clone(&counters), &mut rng);
        Self { datagrams, clock: Clock::start(), inner: Mutex::new(Inner { seal, rng }), counters }
    }

    /// Uses the agent's clock instead of its own.
    pub fn with_clock(self, clock: Clock) -> Self {
        Self { clock, ..self }
    }

    /// Seals and opens with these keys from now on.
    pub fn use_keys(&self, keyring: Keyring) {
        self.lock().seal.use_keys(keyring);
    }

    /// Whether a boot id is known for the address, so that a message needs no handshake.
    pub fn knows(&self, address: SocketAddr) -> bool {
        self.lock().seal.knows(address)
    }

    /// Records that a message from this address was unusable.
    pub fn refuse(&self, from: SocketAddr, why: Refusal) {
        let now = self.now();
        self.lock().seal.refuse(from, why, now);
    }

    /// Returns the addresses whose datagrams have been refused for some seconds, with the reasons.
    pub fn refused_lately(&self) -> Vec<(SocketAddr, Refusal)> {
        let now = self.now();
        self.lock().seal.refused_lately(now)
    }

    /// Sends a message. It may be lost without an error.
    ///
    /// # Errors
    /// [`SealError`] when it may not be sent. What the socket says is only counted: gossip repeats itself.
    pub async fn send(&self, plane: Plane, to: SocketAddr, message: &[u8]) -> Result<(), SealError> {
        let now = self.now();
        let outgoing = {
            let mut inner = self.lock();
            let Inner { seal, rng } = &mut *inner;
            seal.seal(plane, to, message, now, rng)?
        };
        self.transmit(&outgoing).await;
        Ok(())
    }

    /// Sends a message to an address that may have no agent; see [`Seal::offer`].
    ///
    /// # Errors
    /// As [`SealedTransport::send`].
    pub async fn offer(&self, plane: Plane, to: SocketAddr, message: &[u8]) -> Result<(), SealError> {
        let outgoing = {
            let Inner { seal, rng } = &mut *self.lock();
            seal.offer(plane, to, message, self.now(), rng)?
        };
        self.transmit(&outgoing).await;
        Ok(())
    }

    /// Waits for a message and handles handshakes meanwhile. Cancelling it may lose a reply, but never a message.
    pub async fn receive(&self) -> Received {
        // One byte more than any datagram of ours, so that a longer one is seen to be longer.
        let mut buffer = [0; DATAGRAM_MAX + 1];
        let mut errors_in_a_row = 0;
        loop {
            let (len, from) = match self.datagrams.recv_from(&mut buffer).await {
                Ok(received) => received,
                Err(_) => {
                    self.counters.seal_receive_errors.one();
                    errors_in_a_row += 1;
                    tokio::time::sleep(pause_after(errors_in_a_row)).await;
                    continue;
                }
            };
            errors_in_a_row = 0;
            self.counters.seal_received.one();
            self.counters.seal_received_bytes.add(len as u64);
            match self.open(from, buffer.get(..len).unwrap_or(&buffer)) {
                Opened::Nothing => {}
                Opened::Message { plane, message } => return Received { from, plane, message },
                Opened::Send(outgoing) => self.transmit(&outgoing).await,
            }
        }
    }

    /// The time on its clock.
    pub fn now(&self) -> MonoTime {
        self.clock.now()
    }

    fn open(&self, from: SocketAddr, datagram: &[u8]) -> Opened {
        let now = self.now();
        let mut inner = self.lock();
        let Inner { seal, rng } = &mut *inner;
        seal.open(from, datagram, now, rng)
    }

    async fn transmit(&self, outgoing: &[Outgoing]) {
        for (position, Outgoing { to, datagram }) in (1..).zip(outgoing) {
            match self.datagrams.send_to(datagram, *to).await {
                Ok(()) => {
                    self.counters.seal_sent.one();
                    self.counters.seal_sent_bytes.add(datagram.len() as u64);
                }
                Err(_) => self.counters.seal_send_errors.one(),
            }
            if position % BURST == 0 {
                tokio::task::yield_now().await;
            }
        }
    }

    /// A panic elsewhere cannot leave the seal half changed in a way that matters: counters only go up.
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Exponential backoff: a broken socket must not keep a core busy, and a single error must not stall receiving.
fn pause_after(errors_in_a_row: u32) -> Duration {
    Duration::from_millis(1 << errors_in_a_row.min(10))
}

/// Datagrams sent before others get their turn: the parts of a large message must not outrun a receiver that shares
/// the thread, nor its socket's buffer.
const BURST: usize = 16;
