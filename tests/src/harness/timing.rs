//! Upper bounds on real time. They hold only on an idle machine, so only benchmarks assert them.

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
    #[allow(clippy::print_stdout, reason = "a benchmark prints its result")]
    pub fn assert_within_limit(self) {
        let Self { step, took, limit } = self;
        println!("{step}: {took:.1?}, limit {limit:.1?}");
        assert!(took < limit, "{step} took too long");
    }
}

/// Runs each scenario, a function that returns its [`Timing`]s, as two tests. `behaviour` has only the scenario's own
/// assertions. `benchmark` also asserts the timings, and `tests/real-time` runs it alone.
///
/// After `lengthy:`, the first test is `lengthy_behaviour`, which the gate runs outside the first tier.
#[macro_export]
macro_rules! timed {
    ($($scenario:ident),+ $(,)?) => {
        $($crate::timed!(@tests $scenario, behaviour);)+
    };
    (lengthy: $($scenario:ident),+ $(,)?) => {
        $($crate::timed!(@tests $scenario, #[ignore = "needs many seconds"] lengthy_behaviour);)+
    };
    (@tests $scenario:ident, $(#[$attribute:meta])? $behaviour:ident) => {
        mod $scenario {
            #[test]
            $(#[$attribute])?
            fn $behaviour() {
                super::$scenario();
            }

            #[test]
            #[ignore = "needs an idle machine"]
            fn benchmark() {
                super::$scenario().into_iter().for_each($crate::harness::Timing::assert_within_limit);
            }
        }
    };
}
