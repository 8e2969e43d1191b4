//! The boot id last seen at each address, and first messages that await a hello.
//!
//! Any entry may be evicted at any time. That costs a round trip but is safe.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use super::Plane;
use super::header::{BootId, Header};
use crate::core::time::MonoTime;

/// The handshake state of all peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Contacts {
    known: BTreeMap<SocketAddr, KnownBoot>,
    unanswered: VecDeque<SentMessage>,
    unanswered_bytes: usize,
    greeted: HelloCount,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct KnownBoot {
    boot: BootId,
    last_contact: MonoTime,
}

/// A recently sent message, identified by the counter of its first datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SentMessage {
    number: u64,
    at: MonoTime,
    contact: Contact,
}

/// A message that got an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Contact {
    /// Where it went.
    pub(super) to: SocketAddr,
    /// The message itself, if the receiver's boot id was unknown when it was sent.
    pub(super) first: Option<(Plane, Vec<u8>)>,
}

/// Hellos sent in the current second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct HelloCount {
    since: MonoTime,
    hellos: u32,
}

impl Contacts {
    /// Returns the boot id last seen at the address.
    pub(super) fn at(&self, address: SocketAddr) -> Option<BootId> {
        self.known.get(&address).map(|known| known.boot)
    }

    /// Whether the address has been heard within [`ABSENT_AFTER`].
    pub(super) fn is_present(&self, address: SocketAddr, now: MonoTime) -> bool {
        self.known.get(&address).is_some_and(|known| now.since(known.last_contact) < ABSENT_AFTER)
    }

    /// Records the sender of a datagram at the address.
    pub(super) fn receive(&mut self, address: SocketAddr, header: Header, now: MonoTime) {
        if self.known.len() >= ADDRESSES_MAX && !self.known.contains_key(&address) {
            let oldest = self.known.iter().min_by_key(|(_, known)| known.last_contact).map(|(address, _)| *address);
            oldest.and_then(|address| self.known.remove(&address));
        }
        self.known.insert(address, KnownBoot { boot: header.sender, last_contact: now });
    }

    /// Records a sent message whose first datagram has the counter `number`.
    pub(super) fn sent(&mut self, to: SocketAddr, number: u64, plane: Plane, message: &[u8], now: MonoTime) {
        let first = self.at(to).is_none().then(|| (plane, message.to_vec()));
        self.await_hello(number, Contact { to, first }, now);
    }

    /// Keeps a contact until a hello answers the datagram with the counter `number`.
    pub(super) fn await_hello(&mut self, number: u64, contact: Contact, now: MonoTime) {
        self.unanswered_bytes += contact.len();
        self.unanswered.push_back(SentMessage { number, at: now, contact });
        while self.has_too_many(now) {
            self.forget_first();
        }
    }

    /// Removes and returns the message whose first datagram has the counter `number`.
    pub(super) fn answered(&mut self, number: u64) -> Option<Contact> {
        let at = self.unanswered.iter().position(|message| message.number == number)?;
        let contact = self.unanswered.remove(at)?.contact;
        self.unanswered_bytes -= contact.len();
        Some(contact)
    }

    /// Counts a hello and returns whether the rate limit allows it.
    pub(super) fn may_greet(&mut self, now: MonoTime) -> bool {
        if now.since(self.greeted.since) >= Duration::from_secs(1) {
            self.greeted = HelloCount { since: now, hellos: 0 };
        }
        self.greeted.hellos += 1;
        self.greeted.hellos <= HELLOS_PER_SECOND_MAX
    }

    fn has_too_many(&self, now: MonoTime) -> bool {
        let is_late = self.unanswered.front().is_some_and(|first| now.since(first.at) >= ANSWER_LIFE);
        is_late || self.unanswered.len() > UNANSWERED_MAX || self.unanswered_bytes > UNANSWERED_BYTES_MAX
    }

    fn forget_first(&mut self) {
        let gone = self.unanswered.pop_front();
        self.unanswered_bytes -= gone.map_or(0, |message| message.contact.len());
    }
}

impl Contact {
    fn len(&self) -> usize {
        self.first.as_ref().map_or(0, |(_, message)| message.len())
    }
}

/// The silence after which an address may have no agent. It is longer than a refusal is remembered, so that occasional
/// handshakes do not look like lost answers. An exchange with such an address begins with an 80-byte datagram, so
/// departed hosts and dead seeds cost little.
pub(super) const ABSENT_AFTER: Duration = Duration::from_secs(40);

/// Most addresses with a known boot id: as many as senders.
pub(super) const ADDRESSES_MAX: usize = super::SENDERS_MAX;

/// Most messages that can still be answered by a hello: what an agent sends within [`ANSWER_LIFE`] when its alerts are
/// at their limit, and a busy state plane beside them.
pub(super) const UNANSWERED_MAX: usize = 1_024;

/// Most bytes of first messages kept to be sent again. First messages are small unless the cluster is large.
pub(super) const UNANSWERED_BYTES_MAX: usize = 512 * 1024;

/// How long a message can still be answered: the slowest round trip worth waiting for.
const ANSWER_LIFE: Duration = Duration::from_secs(2);

/// Most hellos a second: 500 hosts find a restarted one within two seconds, and a flood of replays draws at most 25 KB
/// a second.
pub(super) const HELLOS_PER_SECOND_MAX: u32 = 256;

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;

    fn boot() -> BootId {
        BootId::draw(&mut StdRng::seed_from_u64(1))
    }

    fn header() -> Header {
        Header { sender: boot(), counter: 1, receiver: None }
    }

    fn address(number: usize) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], u16::try_from(number).unwrap()))
    }

    #[test]
    fn as_many_addresses_are_known_as_allowed_and_the_longest_unheard_makes_room() {
        let mut contacts = Contacts::default();
        for number in 0..=ADDRESSES_MAX {
            contacts.receive(address(number), header(), MonoTime::from_millis(number as u64));
            assert_eq!(contacts.at(address(0)).is_some(), number < ADDRESSES_MAX);
        }
        assert_eq!(contacts.known.len(), ADDRESSES_MAX);
        assert_eq!(contacts.at(address(ADDRESSES_MAX)), Some(boot()));
    }

    #[test]
    fn as_many_messages_wait_for_an_answer_as_allowed_in_number_bytes_and_time() {
        let send = |contacts: &mut Contacts, number: u64, len: usize, now| {
            contacts.sent(address(1), number, Plane::State, &vec![0; len], now);
        };
        let mut many = Contacts::default();
        (0..=UNANSWERED_MAX as u64).for_each(|number| send(&mut many, number, 1, MonoTime::START));
        assert_eq!((many.answered(0), many.answered(1).is_some()), (None, true));
        assert_eq!(many.answered(1), None, "each is answered once");

        let mut large = Contacts::default();
        let half = UNANSWERED_BYTES_MAX / 2;
        (0..2).for_each(|number| send(&mut large, number, half, MonoTime::START));
        assert_eq!(large.unanswered.len(), 2);
        send(&mut large, 2, 1, MonoTime::START);
        assert_eq!((large.unanswered.len(), large.unanswered_bytes), (2, half + 1));

        let mut late = Contacts::default();
        send(&mut late, 0, 1, MonoTime::START);
        send(&mut late, 1, 1, MonoTime::START + ANSWER_LIFE);
        assert_eq!((late.answered(0), late.answered(1).is_some()), (None, true));
        assert_eq!(late.unanswered_bytes, 0);
    }

    #[test]
    fn only_a_first_message_is_kept_to_be_sent_again() {
        let mut contacts = Contacts::default();
        contacts.sent(address(1), 1, Plane::State, b"first", MonoTime::START);
        contacts.receive(address(1), header(), MonoTime::START);
        contacts.sent(address(1), 2, Plane::State, b"later", MonoTime::START);
        assert_eq!(contacts.answered(1).unwrap().first, Some((Plane::State, b"first".to_vec())));
        assert_eq!(contacts.answered(2).unwrap().first, None);
    }
}
