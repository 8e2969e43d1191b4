//! Upper bounds on real time. They hold only on an idle machine, so only measurements assert them.

use std::time::Duration;

/// How long a step of a scenario took, and how long it may take on an idle machine.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// What was measured.
    pub step: &'static str,
    /// The measured time.
    pub took: Duration,
    /// The upper bound.
    pub limit: Duration,
}

impl Timing {
    /// Prints the measurement, and asserts its bound.
    ///
    /// # Panics
    /// If the step took too long.
    #[allow(clippy::print_stdout, reason = "a measurement prints its result")]
    pub fn assert_within_limit(self) {
        let Self { step, took, limit } = self;
        println!("{step}: {took:.1?}, limit {limit:.1?}");
        assert!(took < limit, "{step} took too long");
    }

    /// Asserts the bounds of all steps of a scenario.
    ///
    /// # Panics
    /// If one took too long.
    pub fn assert_all(timings: impl IntoIterator<Item = Self>) {
        timings.into_iter().for_each(Self::assert_within_limit);
    }
}
