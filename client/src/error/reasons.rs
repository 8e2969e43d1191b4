//! Caches the agent's reasons for rejecting a service's calls.
//!
//! The page has one decision word per service and no room for reasons, and a rejection built from it takes a few
//! nanoseconds. So the background task requests the reason once each time that a service enters a state, and stores it
//! here for printing rejections.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use crate::wire::{Rejection, Word};

/// The reasons, by service and generation of its state ([`Word::stay`]). The cache is global because a rejection does
/// not know its client. The keys of two agents collide with a chance of one in millions.
static KNOWN: Mutex<VecDeque<(u64, Arc<Rejection>)>> = Mutex::new(VecDeque::new());

/// Stores the reason for a decision.
pub(crate) fn learn(word: Word, rejection: &Rejection) {
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    known.retain(|(key, _)| *key != word.stay());
    if known.len() >= KNOWN_MAX {
        known.pop_front();
    }
    known.push_back((word.stay(), Arc::new(rejection.clone())));
}

/// Returns the reason for a decision, if it has arrived.
pub(crate) fn of(word: Word) -> Option<Arc<Rejection>> {
    let known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    known.iter().rev().find(|(key, _)| *key == word.stay()).map(|(_, rejection)| Arc::clone(rejection))
}

/// The cache's limit: more services than ever reject calls at once, and a few hundred kilobytes.
const KNOWN_MAX: usize = 1_024;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{AskError, Rejected};
    use crate::wire::{Decision, Evidence, Permits, Reason, Retry, State};

    #[test]
    fn a_reason_is_known_until_too_many_others_are() {
        let word = |key: u64| Word(key << 27 | 5);
        let why = |text: &str| Rejection {
            service: "payments".into(),
            state: State::Open,
            reason: Reason { code: "failure_rate".into(), text: text.into() },
            evidence: Evidence::Own,
            retry_after_ms: None,
            number: None,
            judged: None,
        };
        assert_eq!(of(word(1)), None);
        learn(word(1), &why("first"));
        learn(word(1), &why("10 failures in a row"));
        assert_eq!(of(Word(1 << 27)).as_deref(), Some(&why("10 failures in a row")));
        (2..KNOWN_MAX as u64 + 1).for_each(|key| learn(word(key), &why("another")));
        assert!(of(word(1)).is_some());
        learn(word(KNOWN_MAX as u64 + 1), &why("one more"));
        assert_eq!(of(word(1)), None);

        learn(rejecting(1, State::Open), &why("the cause"));
        assert_eq!(Rejected::by_page(rejecting(1, State::Open), 0).code(), "failure_rate");
    }

    #[test]
    fn a_rejection_has_a_code_without_a_reason_from_the_agent() {
        for (state, code) in [
            (State::Open, "breaker_open"),
            (State::ForcedOpen, "operator"),
            (State::HalfOpen, "not_our_probe"),
            (State::Ramping, "ramping"),
        ] {
            let rejected = Rejected::by_page(rejecting(2, state), 0);
            assert_eq!(rejected.code(), code);
            assert_eq!(rejected.unconfirmed().code(), "unconfirmed");
        }
        assert_eq!(Rejected::saturated(1).code(), "max_concurrent");
        assert_eq!(Rejected::without_agent(AskError::QueueFull).code(), "no_agent");
    }

    fn rejecting(tenant: u32, state: State) -> Word {
        let (permits, retry, evidence) = (Permits::Needless, Retry::No, Evidence::Own);
        Word::new(&Decision { share_ppm: 0, permits, retry, state, evidence, generation: 0, tenant })
    }
}
