//! The lookups and tests of a process, which the agent hears of beside the calls.

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::time::Duration;

use foldhash::fast::FixedState;
use tokio::time::Instant;

use super::name::Name;
use crate::wire::instances::{ADDRESSES_PER_LOOKUP, Lookup};
use crate::wire::waiting::WaitMessage;

#[derive(Debug, Default)]
pub(super) struct Notes {
    tested_at: BTreeMap<Name, Instant>,
    unsent_tests: Vec<Name>,
    /// The hash of each host name's latest reported answer, and its time.
    answers: BTreeMap<String, (u64, Instant)>,
    unsent_lookups: Vec<Lookup>,
}

impl Notes {
    /// The agent repeats a request until it hears of the test.
    pub(super) fn may_test(&self, now: Instant, name: &str, is_out: bool) -> bool {
        let interval = if is_out { OUT_TEST_INTERVAL } else { TEST_INTERVAL };
        self.tested_at.get(name).is_none_or(|at| now - *at >= interval)
    }

    pub(super) fn add_test(&mut self, now: Instant, name: Name) {
        self.tested_at.retain(|_, at| now - *at < TEST_INTERVAL);
        self.tested_at.insert(Name::clone(&name), now);
        self.unsent_tests.push(name);
    }

    /// Returns whether the answer is reported. An unchanged one is left out for some seconds, whatever its order.
    #[cfg_attr(
        not(any(feature = "_internal", feature = "balance")),
        expect(dead_code, reason = "only `balance` looks up names")
    )]
    pub(super) fn add_lookup(&mut self, now: Instant, name: &str, addresses: &[String]) -> bool {
        let hash = addresses.iter().map(|address| FixedState::default().hash_one(address)).fold(0, u64::wrapping_add);
        self.answers.retain(|_, (_, at)| now - *at < REPEATED_AFTER);
        if self.answers.get(name).is_some_and(|(known, _)| *known == hash) || self.unsent_lookups.len() >= UNSENT_MAX {
            return false;
        }
        self.answers.insert(name.to_owned(), (hash, now));
        self.unsent_lookups.extend(addresses.chunks(ADDRESSES_PER_LOOKUP).enumerate().map(|(index, part)| Lookup {
            name: name.to_owned(),
            is_continued: index > 0,
            addresses: part.to_vec(),
            ..Lookup::default()
        }));
        true
    }

    pub(super) fn take(&mut self, service: &str) -> impl Iterator<Item = WaitMessage> {
        let test = |name: Name| WaitMessage::Testing { service: service.to_owned(), instance: name.to_string() };
        let lookup = |lookup| WaitMessage::Lookup(Lookup { service: service.to_owned(), ..lookup });
        self.unsent_tests.drain(..).map(test).chain(self.unsent_lookups.drain(..).map(lookup))
    }
}

/// Between the tests of one instance. The agent paces those of an instance that is out.
const TEST_INTERVAL: Duration = Duration::from_secs(60);
const OUT_TEST_INTERVAL: Duration = Duration::from_secs(5);

const REPEATED_AFTER: Duration = Duration::from_secs(5);
const UNSENT_MAX: usize = 256;
