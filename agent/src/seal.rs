//! The sealed transport: encrypts and authenticates messages between agents, and rejects replays even across restarts.
//!
//! Each datagram's sealed header has the sender's boot id (random for each start), a counter, and the receiver's last
//! known boot id. It is accepted only if it names the receiver's *current* boot id and its counter is new for the
//! sender. So a replay fails on the counter or, after the receiver restarts, on the boot id. Counters of a sender's
//! earlier boots are kept, so those cannot be replayed either.
//!
//! First contact: an authentic datagram with a missing or stale receiver boot id is answered with a *hello* instead of
//! being delivered. The hello is no longer than that datagram and names its boot id and counter, so it cannot be a
//! replay itself. The sender learns the boot id and resends its message. Boot ids are cached by address and may be
//! evicted, but senders' counters may not. When their table is full, the transport takes a new boot id, which
//! invalidates all recorded datagrams, and clears the table.
//!
//! Without a key the same framing and the same checks hold, but only between loopback addresses.
//!
//! [`Seal`] is a value: `now` and the generator are arguments, and it does no I/O; [`SealedTransport`] is the thin shell
//! around it.
//!
//! **Invariant:** a datagram that does not open is only counted and its source noted for diagnostics (`refusals`). It
//! is never answered, parsed or stored.

mod contacts;
mod envelope;
mod header;
pub mod keyring;
mod parts;
mod refusals;
mod replay;
mod transport;

pub use parts::MESSAGE_MAX;
pub use refusals::Refusal;
pub use transport::{Received, SealedTransport};

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use rand_core::CryptoRng;

use self::contacts::{Contact, Contacts};
use self::envelope::OpenError;
use self::header::{Body, BodyError, BootId, Header, PartNumber, UnparsedBody};
use self::parts::{Partials, Rejoined};
use self::refusals::Refusals;
use self::replay::ReplayWindow;
use crate::core::time::MonoTime;
use crate::counters::{Count, Counters};
use keyring::Keyring;

/// The channel that a message belongs to, which selects its reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plane {
    /// Chitchat's messages.
    State,
    /// News that cannot wait for chitchat's turn.
    Alert,
    /// Queries to all hosts, and their answers.
    Question,
}

/// The state of the sealed transport.
#[derive(Clone, Debug)]
pub struct Seal {
    keyring: Option<Keyring>,
    boot: BootId,
    /// The number of the last datagram sealed.
    counter: u64,
    /// The number of the last message sealed.
    message: u32,
    /// Replay windows of senders that have named our current boot id.
    senders: BTreeMap<BootId, ReplayWindow>,
    /// Replay windows of senders that have not.
    strangers: BTreeMap<BootId, ReplayWindow>,
    contacts: Contacts,
    partials: Partials,
    refusals: Refusals,
    counters: Arc<Counters>,
}

/// A datagram and where it goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outgoing {
    pub to: SocketAddr,
    pub datagram: Vec<u8>,
}

/// The result of opening a datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Opened {
    /// Nothing: refused and counted, or a part of a message whose rest is missing.
    Nothing,
    /// A whole message.
    Message {
        /// The plane that it belongs to.
        plane: Plane,
        message: Vec<u8>,
    },
    /// Handshake datagrams that the caller must send.
    Send(Vec<Outgoing>),
}

/// Why a message is not sealed. Nothing changed, and it was counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// It is longer than [`MESSAGE_MAX`].
    #[error("message of {bytes} bytes, at most {MESSAGE_MAX} are allowed")]
    Oversized { bytes: usize },
    /// Without a key nothing is sent beyond loopback.
    #[error("{to} is not on loopback, and no key is configured")]
    NonLoopback {
        /// The destination.
        to: SocketAddr,
    },
}

impl Plane {
    fn number(self) -> u8 {
        match self {
            Self::State => 0,
            Self::Alert => 1,
            Self::Question => 2,
        }
    }

    fn of(number: u8) -> Option<Self> {
        [Self::State, Self::Alert, Self::Question].into_iter().find(|plane| plane.number() == number)
    }
}

impl Seal {
    /// Starts with a fresh boot id. Without a keyring, only loopback addresses are allowed.
    pub fn new(keyring: Option<Keyring>, counters: Arc<Counters>, rng: &mut impl CryptoRng) -> Self {
        Self {
            keyring,
            boot: BootId::draw(rng),
            counter: header::FIRST_COUNTER,
            message: 0,
            senders: BTreeMap::new(),
            strangers: BTreeMap::new(),
            contacts: Contacts::default(),
            partials: Partials::default(),
            refusals: Refusals::default(),
            counters,
        }
    }

    /// Seals and opens with these keys from now on.
    pub fn use_keys(&mut self, keyring: Keyring) {
        self.keyring = Some(keyring);
    }

    /// Whether a boot id is known for the address, so that a message needs no handshake.
    pub fn knows(&self, address: SocketAddr) -> bool {
        self.contacts.at(address).is_some()
    }

    /// Records that a message from this address was unusable.
    pub fn refuse(&mut self, from: SocketAddr, why: Refusal, now: MonoTime) {
        self.refusals.note(from, why, now);
    }

    /// Returns the addresses whose datagrams have been refused for some seconds, with the reasons.
    pub fn refused_lately(&self, now: MonoTime) -> Vec<(SocketAddr, Refusal)> {
        self.refusals.lasting(now)
    }

    /// Seals a message into the datagrams that carry it.
    ///
    /// # Errors
    /// [`SealError`] when it is too long, or without a key goes beyond loopback.
    pub fn seal(
        &mut self,
        plane: Plane,
        to: SocketAddr,
        message: &[u8],
        now: MonoTime,
        rng: &mut impl CryptoRng,
    ) -> Result<Vec<Outgoing>, SealError> {
        self.check(to, message)?;
        let sent = self.seal_parts(plane, to, message, rng);
        self.contacts.sent(to, self.counter - sent.len() as u64 + 1, plane, message, now);
        Ok(sent)
    }

    /// Seals a message for an address that may have no agent. Unless the address was heard recently, only a minimal
    /// datagram is sent, and the message follows the hello. So a departed host costs the same in a cluster of any size.
    ///
    /// # Errors
    /// As [`Seal::seal`].
    pub fn offer(
        &mut self,
        plane: Plane,
        to: SocketAddr,
        message: &[u8],
        now: MonoTime,
        rng: &mut impl CryptoRng,
    ) -> Result<Vec<Outgoing>, SealError> {
        if self.contacts.is_present(to, now) {
            return self.seal(plane, to, message, now, rng);
        }
        self.check(to, message)?;
        // It names no receiver, so it is never delivered. The padding makes it longer than the hello.
        let part_number = PartNumber { message: 0, index: 0, count: 1 };
        let sent = self.close(to, None, Body::Part { plane, part_number, bytes: &[0; 4] }, rng);
        self.contacts.await_hello(self.counter, Contact { to, first: Some((plane, message.to_vec())) }, now);
        Ok(vec![sent])
    }

    fn check(&self, to: SocketAddr, message: &[u8]) -> Result<(), SealError> {
        if message.len() > MESSAGE_MAX {
            self.counters.seal_oversized_messages.one();
            return Err(SealError::Oversized { bytes: message.len() });
        }
        if self.is_beyond(to) {
            self.counters.seal_non_loopback.one();
            return Err(SealError::NonLoopback { to });
        }
        Ok(())
    }

    /// Opens a datagram.
    pub fn open(&mut self, from: SocketAddr, datagram: &[u8], now: MonoTime, rng: &mut impl CryptoRng) -> Opened {
        self.counters.seal_parts_lost.add(self.partials.give_up(now));
        let Some(text) = self.text_of(from, datagram, now) else { return Opened::Nothing };
        let Some((header, unread)) = header::read(&text) else {
            self.refuse(from, Refusal::NotUnderstood, now);
            return self.refused(|c| &c.seal_malformed);
        };
        if header.counter < header::FIRST_COUNTER {
            self.refuse(from, Refusal::TooOld, now);
            return self.refused(|c| &c.seal_malformed);
        }
        if header.sender == self.boot {
            return self.refused(|c| &c.seal_replayed);
        }
        if header.receiver == Some(self.boot) && !self.senders.contains_key(&header.sender) && self.is_full() {
            self.renew(rng);
        }
        let is_meant = header.receiver == Some(self.boot);
        if !self.is_new(header, is_meant) {
            return self.refused(|c| &c.seal_replayed);
        }
        if !is_meant {
            self.counters.seal_stale_boot.one();
            let key = envelope::key_of(datagram)
                .filter(|id| self.keyring.as_ref().is_some_and(|it| it.sealing().id() != *id));
            self.refuse(from, key.map_or(Refusal::Unheard, Refusal::OtherChoice), now);
            return if unread.begins() { self.hello(from, header, now, rng) } else { Opened::Nothing };
        }
        self.refusals.heard_by(from);
        self.contacts.receive(from, header, now);
        self.take(from, header, &unread, now, rng)
    }

    /// Records the counter and returns whether it is new for its sender. Windows of strangers, which have not named our
    /// boot id, may be evicted: their replays cause at most a hello.
    fn is_new(&mut self, header: Header, is_meant: bool) -> bool {
        let sender = header.sender;
        if is_meant && !self.senders.contains_key(&sender) {
            self.senders.insert(sender, self.strangers.remove(&sender).unwrap_or_else(ReplayWindow::new));
        }
        if let Some(window) = self.senders.get_mut(&sender) {
            return window.take(header.counter);
        }
        if self.strangers.len() >= STRANGERS_MAX && !self.strangers.contains_key(&sender) {
            self.strangers.clear();
        }
        self.strangers.entry(sender).or_insert_with(ReplayWindow::new).take(header.counter)
    }

    /// Returns the plaintext, or counts the reason why the datagram does not open.
    fn text_of(&mut self, from: SocketAddr, datagram: &[u8], now: MonoTime) -> Option<Vec<u8>> {
        let counters = &self.counters;
        let (counter, why) = if self.is_beyond(from) {
            (&counters.seal_non_loopback, None)
        } else if datagram.len() > DATAGRAM_MAX {
            (&counters.seal_oversized, None)
        } else {
            match envelope::open(self.keyring.as_ref(), datagram) {
                Ok(text) => return Some(text),
                Err(OpenError::Truncated) => (&counters.seal_truncated, None),
                Err(OpenError::WrongKey(id)) => (&counters.seal_wrong_key, Some(Refusal::UnknownKey(id))),
                Err(OpenError::Forged) => (&counters.seal_forged, Some(Refusal::OtherSecret)),
                Err(OpenError::Sealed) => (&counters.seal_forged, Some(Refusal::Sealed)),
                Err(OpenError::Unsealed) => (&counters.seal_forged, Some(Refusal::Unsealed)),
                Err(OpenError::Foreign) => (&counters.seal_forged, None),
            }
        };
        counter.one();
        if let Some(why) = why {
            self.refuse(from, why, now);
        }
        None
    }

    /// Handles a datagram that is authentic, new and addressed to our boot id.
    fn take(
        &mut self,
        from: SocketAddr,
        header: Header,
        unread: &UnparsedBody<'_>,
        now: MonoTime,
        rng: &mut impl CryptoRng,
    ) -> Opened {
        match unread.read() {
            Err(error) => {
                self.refuse(from, Refusal::NotUnderstood, now);
                match error {
                    BodyError::Malformed => self.refused(|c| &c.seal_malformed),
                    BodyError::UnknownPlane => self.refused(|c| &c.seal_unknown_plane),
                }
            }
            Ok(Body::Hello { answers }) => {
                self.counters.seal_accepted.one();
                self.greeted(header, answers, now, rng)
            }
            Ok(Body::Part { plane, part_number, bytes }) => {
                match self.partials.add(header.sender, part_number, bytes, now) {
                    Rejoined::Malformed => self.refused(|c| &c.seal_malformed),
                    Rejoined::Waiting => self.refused(|c| &c.seal_accepted),
                    Rejoined::Whole(message) => {
                        self.counters.seal_accepted.one();
                        Opened::Message { plane, message }
                    }
                }
            }
        }
    }

    /// Sends our boot id to a sender that does not know it.
    fn hello(&mut self, to: SocketAddr, header: Header, now: MonoTime, rng: &mut impl CryptoRng) -> Opened {
        if !self.contacts.may_greet(now) {
            return self.refused(|c| &c.seal_hellos_withheld);
        }
        self.counters.seal_hellos_sent.one();
        let body = Body::Hello { answers: header.counter };
        Opened::Send(vec![self.close(to, Some(header.sender), body, rng)])
    }

    /// Handles a hello: records the peer's boot id, and resends the message if it was the first to that address.
    fn greeted(&mut self, header: Header, answers: u64, now: MonoTime, rng: &mut impl CryptoRng) -> Opened {
        let Some(contact) = self.contacts.answered(answers) else { return Opened::Nothing };
        // An agent may answer from another address than the one it is reached at; both lead to it.
        self.contacts.receive(contact.to, header, now);
        let again = contact.first.map(|(plane, message)| self.seal_parts(plane, contact.to, &message, rng));
        again.map_or(Opened::Nothing, Opened::Send)
    }

    fn seal_parts(&mut self, plane: Plane, to: SocketAddr, message: &[u8], rng: &mut impl CryptoRng) -> Vec<Outgoing> {
        let receiver = self.contacts.at(to);
        let parts = parts::split(message);
        let number = self.message.wrapping_add(1);
        self.message = number;
        let count = u8::try_from(parts.len()).expect("invariant: MESSAGE_MAX is at most 64 parts");
        let part_numbers = (0..count).map(|index| PartNumber { message: number, index, count });
        part_numbers
            .zip(parts)
            .map(|(part_number, bytes)| self.close(to, receiver, Body::Part { plane, part_number, bytes }, rng))
            .collect()
    }

    fn close(
        &mut self,
        to: SocketAddr,
        receiver: Option<BootId>,
        body: Body<'_>,
        rng: &mut impl CryptoRng,
    ) -> Outgoing {
        self.counter += 1;
        let header = Header { sender: self.boot, counter: self.counter, receiver };
        let datagram = envelope::close(self.keyring.as_ref(), &header::write(header, body), rng);
        Outgoing { to, datagram }
    }

    /// Takes a new boot id. Datagrams that name the old one become stale, so the replay windows can be dropped.
    fn renew(&mut self, rng: &mut impl CryptoRng) {
        self.counters.seal_renewals.one();
        self.boot = BootId::draw(rng);
        self.senders.clear();
        self.partials = Partials::default();
    }

    fn is_full(&self) -> bool {
        self.senders.len() >= SENDERS_MAX
    }

    fn is_beyond(&self, address: SocketAddr) -> bool {
        self.keyring.is_none() && !address.ip().to_canonical().is_loopback()
    }

    fn refused(&self, counter: impl Fn(&Counters) -> &Count) -> Opened {
        counter(&self.counters).one();
        Opened::Nothing
    }
}

/// Bytes added to a message that fits in one datagram.
pub const OVERHEAD: usize = envelope::OVERHEAD + header::PART_HEADER_LEN;

/// Longest datagram in bytes.
pub const DATAGRAM_MAX: usize = OVERHEAD + header::PART_MAX;

/// Most replay windows: four boots for each of 500 hosts, 330 KB. An overflow costs each peer one extra round trip.
pub const SENDERS_MAX: usize = 2_048;

/// Most replay windows of strangers: half a pool making first contact at once.
const STRANGERS_MAX: usize = 256;

#[cfg(test)]
mod tests;
