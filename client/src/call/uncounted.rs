//! Marks a failure that says nothing about the service.
//!
//! It passes through the enclosing guards as a failure, so that they count nothing in its place. It becomes a
//! cancellation only where it would be counted. The mark is a kind, because a report has no private field.

use crate::wire::{CallReport, Outcome};

impl CallReport {
    #[cfg(feature = "reqwest")]
    pub(crate) fn uncounted() -> Self {
        Self::failure(UNCOUNTED)
    }

    #[inline]
    pub(crate) fn is_uncounted(&self) -> bool {
        self.outcome == Outcome::Failure && self.kind.as_deref() == Some(UNCOUNTED)
    }

    /// Returns the report as a breaker, a pool or an instance counts it.
    #[inline]
    pub(crate) fn counted(self) -> Self {
        if self.is_uncounted() { Self::of(Outcome::Cancelled) } else { self }
    }
}

/// No valid kind has a control character.
const UNCOUNTED: &str = "\0uncounted";
