//! The rules that are compared: the agent's own breaker, and the published defaults of others.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use breaker_agent::core::breaker::Breaker;
use breaker_agent::core::breaker::state::{Action, StateKind};
use breaker_agent::core::calls::counts::{Classified, Sample};
use breaker_agent::core::outcome::{Call, Outcome};
use breaker_agent::core::policy::{Policy, Sensitivity};
use breaker_agent::core::time::MonoTime;
use rand::rngs::StdRng;

/// A rule for tripping.
#[derive(Clone, Debug)]
pub(super) enum Rule {
    /// The agent's breaker.
    Ours(Box<Breaker>),
    /// A failure rate over a count-based or time-based window.
    Share { window: VecDeque<(MonoTime, bool)>, failed: usize, kept: WindowSize, least: usize, percent: usize },
    /// Consecutive failures.
    Row { failures: u32, most: u32 },
}

#[derive(Clone, Copy, Debug)]
pub(super) enum WindowSize {
    Calls(usize),
    Time(Duration),
}

impl Rule {
    /// All that are compared, with their names. resilience4j: half of the last 100 calls. Polly: a tenth of at least 100 calls in
    /// 30 s. gobreaker: more than 5 in a row. Envoy: 5 errors in a row.
    pub(super) fn all() -> [(&'static str, Self); 6] {
        let ours = |detection| {
            // This compares when failures are detected, and not whether they are then tolerated.
            let policy = Policy { detection, degraded_mode: false, ..Policy::default() };
            Self::Ours(Box::new(Breaker::new(Arc::new(policy), MonoTime::START)))
        };
        let share = |kept, percent| Self::Share { window: VecDeque::new(), failed: 0, kept, least: 100, percent };
        [
            ("adaptive", ours(Some(Sensitivity::default()))),
            ("fixed", ours(None)),
            ("resilience4j", share(WindowSize::Calls(100), 50)),
            ("Polly", share(WindowSize::Time(Duration::from_secs(30)), 10)),
            ("gobreaker", Self::Row { failures: 0, most: 6 }),
            ("Envoy", Self::Row { failures: 0, most: 5 }),
        ]
    }

    /// Whether it trips on this call.
    pub(super) fn trips(&mut self, now: MonoTime, fails: bool, rng: &mut StdRng) -> bool {
        match self {
            Self::Ours(breaker) => {
                let outcome = if fails { Outcome::Failure } else { Outcome::Success };
                let call: Classified = Sample::judge(breaker.policy(), &Call::of(outcome));
                breaker.settle_unasked(now, call, rng);
                breaker.state().kind() == StateKind::Open
            }
            Self::Share { window, failed, kept, least, percent } => {
                window.push_back((now, fails));
                *failed += usize::from(fails);
                while window.front().is_some_and(|(at, _)| match kept {
                    WindowSize::Calls(calls) => window.len() > *calls,
                    WindowSize::Time(span) => now.since(*at) > *span,
                }) {
                    *failed -= usize::from(window.pop_front().is_some_and(|(_, failed)| failed));
                }
                window.len() >= *least && *failed * 100 >= window.len() * *percent
            }
            Self::Row { failures, most } => {
                *failures = if fails { *failures + 1 } else { 0 };
                failures >= most
            }
        }
    }

    /// How many failures in a row trip it, whatever else does.
    pub(super) fn most_in_a_row(&self) -> Option<i32> {
        match self {
            Self::Ours(breaker) if breaker.policy().detection.is_none() => {
                breaker.policy().conditions.failure_threshold.and_then(|most| i32::try_from(most).ok())
            }
            Self::Ours(_) | Self::Share { .. } => None,
            Self::Row { most, .. } => i32::try_from(*most).ok(),
        }
    }

    /// Closes the breaker after a false trip.
    pub(super) fn close(&mut self, now: MonoTime) {
        match self {
            Self::Ours(breaker) => drop(breaker.operate(now, Action::ForceClose(None))),
            Self::Share { window, failed, .. } => {
                window.clear();
                *failed = 0;
            }
            Self::Row { failures, .. } => *failures = 0,
        }
    }
}
