//! What a page-admitted call needs for its report: the decision and the start time.

use std::time::Duration;

use super::ticks;
use crate::wire::{Retry, State, Word, page_nanos};

/// The decision that admitted a call, and when the call began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pass {
    pub(crate) word: Word,
    pub(crate) began: Began,
}

/// When a call began, by one of two clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Began(u64);

impl Pass {
    /// How long the call has taken; `None` if it is not timed.
    pub(crate) fn took(self) -> Option<Duration> {
        self.began.is_known().then(|| Duration::from_nanos(self.began.nanos()))
    }

    /// Whether the call goes only because the policy is not enforced.
    pub(crate) fn would_be_rejected(self) -> bool {
        let state = self.word.decision().map(|decision| decision.state);
        matches!(state, Some(State::Open | State::ForcedOpen))
    }

    pub(crate) fn may_retry(self) -> bool {
        self.word.decision().is_none_or(|decision| decision.retry == Retry::Yes)
    }
}

impl Began {
    /// The call is not timed.
    pub(crate) const UNKNOWN: Self = Self(0);

    /// The call is over.
    pub(crate) const OVER: Self = Self(u64::MAX);

    /// Now, by the processor's counter, which has to be calibrated.
    #[inline(always)]
    pub(crate) fn by_counter() -> Self {
        Self(ticks::now())
    }

    /// Now, by the system's clock.
    pub(crate) fn by_system() -> Self {
        Self(page_nanos() | BY_SYSTEM)
    }

    #[inline(always)]
    pub(crate) fn is_known(self) -> bool {
        self != Self::UNKNOWN
    }

    /// Nanoseconds since then.
    #[inline]
    pub(crate) fn nanos(self) -> u64 {
        if self.0 & BY_SYSTEM == 0 {
            ticks::nanos_since(self.0)
        } else {
            page_nanos().saturating_sub(self.0 & !BY_SYSTEM)
        }
    }
}

/// Marks a reading of the system clock. Neither clock reaches this bit within a century.
const BY_SYSTEM: u64 = 1 << 63;
