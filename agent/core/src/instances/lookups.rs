//! Which instances the DNS answers of this host's libraries list.
//!
//! Some load balancers answer with other addresses each time, so an address counts as removed only after it has been
//! missing for a while.
//! One service can have several host names, and an answer says nothing about the addresses of the others.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::fnv::Fnv;
use crate::time::MonoTime;

/// The addresses of one host name, as instances.
#[derive(Clone, Copy, Debug)]
pub struct Answer<'a> {
    pub name: &'a str,
    pub addresses: &'a [String],
    /// Whether it only adds to the preceding answer, which was too long for one message.
    pub is_continued: bool,
}

/// Why an instance cannot be an outlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unlisted {
    Left,
    /// It is the only address of its name. Libraries then report its calls only for the service.
    Alone,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Lookups {
    /// By the hash of the instance.
    listings: BTreeMap<u64, Listing>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Listing {
    /// The hash of the host name.
    name: u64,
    listed_at: MonoTime,
    missing_since: Option<MonoTime>,
    is_alone: bool,
}

impl Answer<'_> {
    /// Whether the answer is complete and omits `instance`. A long answer may be continued, so it proves nothing.
    pub(super) fn lacks(&self, instance: &str) -> bool {
        !self.is_continued && self.addresses.len() < COMPLETE_BELOW && self.addresses.iter().all(|of| of != instance)
    }

    pub(super) fn only_address(&self) -> Option<&str> {
        if let ([only], false) = (self.addresses, self.is_continued) { Some(only) } else { None }
    }
}

impl Lookups {
    /// Whether libraries report their lookups. Libraries that keep connections open do.
    pub(super) fn are_reported(&self) -> bool {
        !self.listings.is_empty()
    }

    /// Records a DNS answer. Only peers have called the `foreign` instances, so those may belong to any host name.
    pub(super) fn record<'f>(&mut self, now: MonoTime, answer: Answer<'_>, foreign: impl Iterator<Item = &'f str>) {
        let is_alone = answer.only_address().is_some();
        let listing = Listing { name: hash(answer.name), listed_at: now, missing_since: None, is_alone };
        if !answer.is_continued {
            for instance in foreign {
                self.listings.entry(hash(instance)).or_insert(listing);
            }
            for of in self.listings.values_mut().filter(|of| of.name == listing.name) {
                (of.missing_since, of.is_alone) = (of.missing_since.or(Some(now)), false);
            }
        }
        for address in answer.addresses.iter().map(|address| hash(address)) {
            if self.listings.len() < LISTINGS_MAX || self.listings.contains_key(&address) {
                self.listings.insert(address, listing);
            }
        }
    }

    pub(super) fn unlisted(&self, now: MonoTime, instance: &str) -> Option<Unlisted> {
        let listing = self.listings.get(&hash(instance))?;
        let has_left = listing.missing_since.is_some_and(|since| now.since(since) >= LEFT_AFTER);
        has_left.then_some(Unlisted::Left).or(listing.is_alone.then_some(Unlisted::Alone))
    }

    pub(super) fn review(&mut self, now: MonoTime) {
        self.listings.retain(|_, of| now.since(of.missing_since.unwrap_or(of.listed_at)) < FORGOTTEN_AFTER);
    }
}

fn hash(text: &str) -> u64 {
    Fnv::of(text.as_bytes()).mixed()
}

/// An answer with fewer addresses is complete. Libraries split longer ones over several messages.
const COMPLETE_BELOW: usize = 64;

const LEFT_AFTER: Duration = Duration::from_secs(20);

/// How long a listing is kept: longer than a working connection to the address and a following run of bad calls can
/// last together.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(300);

/// The most addresses kept for one service.
const LISTINGS_MAX: usize = 2_000;
