//! The size of a pool, and its source.

use std::sync::Once;

use crate::wire::workers::{SizeSource, WORKERS_MAX};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Size {
    pub(super) workers: u32,
    pub(super) source: SizeSource,
}

impl Size {
    pub(crate) const UNKNOWN: Self = Self { workers: 0, source: SizeSource::Assumed };
    pub(crate) const EVENT_LOOP: Self = Self { workers: 10_000, source: SizeSource::Default };

    pub(crate) fn explicit(workers: u32) -> Self {
        Self { workers: workers.clamp(1, WORKERS_MAX), source: SizeSource::Option }
    }

    /// Reads the value of `BREAKERD_WORKERS`.
    pub(crate) fn of_variable(value: &str) -> Option<Self> {
        static WARNING: Once = Once::new();
        let workers = value.trim().parse().ok().filter(|workers| (1..=WORKERS_MAX).contains(workers));
        if workers.is_none() && !value.trim().is_empty() {
            WARNING.call_once(|| tracing::warn!(value, "BREAKERD_WORKERS is ignored: expected 1 to {WORKERS_MAX}"));
        }
        workers.map(Self::explicit)
    }

    /// Whether the pool could fill between two reads of the striped counters. A single worker has no reserve to lose.
    pub(super) fn is_small(self) -> bool {
        (2..Self::EVENT_LOOP.workers).contains(&self.workers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_is_a_number_in_range() {
        assert_eq!([" 1 ", "1000000"].map(Size::of_variable), [0, u32::MAX].map(|n| Some(Size::explicit(n))));
        assert_eq!(["", "0", "-1", "1000001", "4.5", "many"].map(Size::of_variable), [None; 6]);
    }
}
