//! Recent senders of unusable datagrams, with the reasons, to diagnose agents that cannot communicate.
//!
//! No decision depends on this. Anyone can send such datagrams from a spoofed address, so the table is small, a single
//! datagram is not reported, and callers must check that an address is relevant before showing it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::keyring::KeyId;
use crate::core::time::MonoTime;

/// Why a sender's datagrams are refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// They name a key that is not in the keyring.
    UnknownKey(KeyId),
    /// They name a key of the keyring, and are not sealed with it.
    OtherSecret,
    /// They are sealed, and there is no keyring here.
    Sealed,
    /// They are not sealed, and there is a keyring here.
    Unsealed,
    /// They are genuine, and do not hold what this version expects.
    NotUnderstood,
    /// They are genuine, and come from a release whose messages this one would misread.
    TooOld,
    /// They are authentic, but the sender does not receive our answers.
    Unheard,
    /// Like `Unheard`, and the sender seals with a different key than this agent.
    OtherChoice(KeyId),
    /// They come from another cluster, named here if known.
    OtherCluster(Option<String>),
}

/// Addresses whose datagrams are refused.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Refusals {
    by: BTreeMap<SocketAddr, RefusedSender>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct RefusedSender {
    why: Refusal,
    first: MonoTime,
    last: MonoTime,
}

impl Refusals {
    /// Records a refused datagram.
    pub(super) fn note(&mut self, from: SocketAddr, why: Refusal, now: MonoTime) {
        if let Some(refused) = self.by.get_mut(&from).filter(|refused| refused.is_recent(now)) {
            (refused.why, refused.last) = (why, now);
            return;
        }
        if self.by.len() >= REFUSED_MAX {
            self.by.retain(|_, refused| refused.is_recent(now));
        }
        if self.by.len() < REFUSED_MAX {
            self.by.insert(from, RefusedSender { why, first: now, last: now });
        }
    }

    /// Records that a sender has received our answers. Otherwise two restarts would look like one lasting loss.
    pub(super) fn heard_by(&mut self, from: SocketAddr) {
        if self.by.get(&from).is_some_and(|refused| refused.why == Refusal::Unheard) {
            self.by.remove(&from);
        }
    }

    /// Those that have been refused for a while and still are.
    pub(super) fn lasting(&self, now: MonoTime) -> Vec<(SocketAddr, Refusal)> {
        let lasts = |refused: &RefusedSender| refused.is_recent(now) && refused.last.since(refused.first) >= LASTS;
        self.by
            .iter()
            .filter(|(_, refused)| lasts(refused))
            .map(|(from, refused)| (*from, refused.why.clone()))
            .collect()
    }
}

impl RefusedSender {
    fn is_recent(&self, now: MonoTime) -> bool {
        now.since(self.last) < RECENT
    }
}

/// Most addresses kept: those of a few misled agents, not those of a flood.
const REFUSED_MAX: usize = 32;

/// How long refusals must last to be reported. A restart or a key rotation causes them briefly.
const LASTS: Duration = Duration::from_secs(5);

/// How long an entry outlives its last datagram. An isolated agent tries each seed every few seconds.
const RECENT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    fn address(host: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, host], 7_373))
    }

    fn at(seconds: u64) -> MonoTime {
        MonoTime::from_millis(seconds * 1_000)
    }

    #[test]
    fn lasting_refusals_are_reported_with_their_latest_reason() {
        let mut refusals = Refusals::default();
        refusals.note(address(1), Refusal::Unheard, at(0));
        refusals.note(address(2), Refusal::Unheard, at(0));
        assert_eq!(refusals.lasting(at(4)), [], "one datagram is nothing");
        refusals.note(address(1), Refusal::UnknownKey(KeyId(1)), at(5));
        assert_eq!(refusals.lasting(at(34)), [(address(1), Refusal::UnknownKey(KeyId(1)))]);
        assert_eq!(refusals.lasting(at(35)), []);
        refusals.note(address(1), Refusal::UnknownKey(KeyId(1)), at(35));
        assert_eq!(refusals.lasting(at(35)), [], "it begins anew");
    }

    #[test]
    fn a_sender_that_hears_us_between_two_restarts_is_not_reported() {
        let mut refusals = Refusals::default();
        for second in [0, 10] {
            for (host, why) in [(1, Refusal::Unheard), (2, Refusal::OtherSecret)] {
                refusals.heard_by(address(host));
                refusals.note(address(host), why, at(second));
            }
        }
        assert_eq!(refusals.lasting(at(10)), [(address(2), Refusal::OtherSecret)]);
    }

    #[test]
    fn a_flood_fills_the_table_until_its_entries_expire() {
        let mut refusals = Refusals::default();
        for host in 0..=u8::MAX {
            refusals.note(address(host), Refusal::OtherSecret, at(0));
        }
        assert_eq!(refusals.by.len(), REFUSED_MAX);
        refusals.note(address(255), Refusal::OtherSecret, at(30));
        assert_eq!(refusals.by.len(), 1);
    }
}
