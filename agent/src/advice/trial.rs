//! One policy, played against the calls of a service.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use serde::Serialize;

use super::access::ServiceCalls;
use crate::config::Config;
use crate::core::breaker::state::StateKind;
use crate::core::name::ServiceName;
use crate::core::services::permits::PermitId;
use crate::core::time::MonoTime;
use crate::replay::{Replay, ReplayError};

/// What a policy would have done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Verdict {
    /// Failed calls that would have gone all the same.
    pub failed: u64,
    /// Failed calls that would have been refused instead.
    pub spared: u64,
    /// Calls that would have been refused though they went well.
    pub lost: u64,
    /// How often the breaker would have tripped.
    pub trips: u64,
    /// Trips in which most of the refused calls would have succeeded.
    pub false_trips: u64,
}

/// Refused calls since the breaker was last closed.
#[derive(Clone, Copy, Debug, Default)]
struct RefusedCalls {
    good: u64,
    bad: u64,
}

impl Verdict {
    /// Plays the calls against what the configuration says of their service.
    ///
    /// # Errors
    /// [`ReplayError::Unknown`] if the configuration does not admit it.
    pub fn of(config: &Config, service: &ServiceName, calls: &ServiceCalls) -> Result<Self, ReplayError> {
        let mut breaker = Replay::new(config, service, 0)?;
        let mut verdict = Self::default();
        let mut away: Option<RefusedCalls> = None;
        let mut under_way: BinaryHeap<Reverse<(u64, usize, PermitId)>> = BinaryHeap::new();
        let first = calls.calls.first().map_or(0, |call| call.began_ms);
        let at = |ms: u64| MonoTime::from_millis(ms - first);
        for (place, call) in calls.calls.iter().enumerate() {
            while let Some(Reverse((ends, place, permit))) = under_way.peek().copied()
                && ends <= call.began_ms
            {
                under_way.pop();
                calls.end(&calls.calls[place], &mut breaker, at(ends), permit);
                verdict.look(&mut away, breaker.state());
            }
            let has_failed = call.has_failed();
            match breaker.begin(at(call.began_ms)) {
                Some(permit) => {
                    verdict.failed += u64::from(has_failed);
                    let ends = call.began_ms + u64::from(call.took_ms);
                    under_way.extend(permit.map(|permit| Reverse((ends, place, permit))));
                }
                None => {
                    let refused = away.get_or_insert_default();
                    if has_failed {
                        (refused.bad, verdict.spared) = (refused.bad + 1, verdict.spared + 1);
                    } else {
                        (refused.good, verdict.lost) = (refused.good + 1, verdict.lost + 1);
                    }
                }
            }
        }
        verdict.look(&mut away, StateKind::Closed);
        Ok(verdict)
    }

    /// What it costs: each call that fails its caller.
    pub fn cost(&self) -> u64 {
        self.failed + self.lost
    }

    /// Notes whether the breaker has left Closed, or is back.
    fn look(&mut self, away: &mut Option<RefusedCalls>, state: StateKind) {
        match (&away, state) {
            (None, StateKind::Open) => {
                self.trips += 1;
                *away = Some(RefusedCalls::default());
            }
            (Some(RefusedCalls { good, bad }), StateKind::Closed) => {
                self.false_trips += u64::from(good > bad);
                *away = None;
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advice::{Access, POLICIES};

    /// Ten calls a second for ten minutes, of which those in this span of seconds fail.
    fn log(fail: std::ops::Range<u64>) -> ServiceCalls {
        let line = |call: u64| {
            let status = if fail.contains(&(call / 10)) { 503 } else { 200 };
            let at = 1_776_852_000.0 + call as f64 / 10.0;
            format!("{{\"msec\":{at},\"status\":{status},\"duration\":20}}\n")
        };
        let text: String = (0..6_000).map(line).collect();
        Access::read(text.as_bytes()).unwrap().services.remove(0)
    }

    fn played(policy: &str, calls: &ServiceCalls) -> Verdict {
        let config = Config::load(&format!("circuit_breaker: {policy}"), "test.yaml").unwrap();
        Verdict::of(&config, &ServiceName::parse("pay").unwrap(), calls).unwrap()
    }

    #[test]
    fn every_call_is_in_the_verdict_once() {
        let calls = log(300..400);
        assert_eq!((calls.calls.len(), calls.failed), (6_000, 1_000));
        for policy in POLICIES {
            let Verdict { failed, spared, lost, trips, false_trips } = played(policy, &calls);
            assert_eq!(failed + spared, 1_000, "{policy}");
            assert!(
                trips > 0 && false_trips == 0 && spared > 850 && lost < 1_500,
                "{policy}: {lost} lost, {trips} trips"
            );
        }
        assert!(played("{detection: adaptive}", &calls).failed < played("{}", &calls).failed);
    }

    #[test]
    fn a_policy_that_never_trips_spares_nothing_and_one_that_trips_for_nothing_says_so() {
        let calls = log(300..302);
        let never = played("{failure_threshold: off, failure_criteria: {error_rate: off}}", &calls);
        assert_eq!(never, Verdict { failed: 20, ..Verdict::default() });
        let hasty = played("{failure_threshold: 1, recovery_timeout: 1m}", &calls);
        assert_eq!((hasty.trips, hasty.false_trips), (1, 1));
        assert!(hasty.lost > 200 && hasty.cost() > never.cost());
    }
}
