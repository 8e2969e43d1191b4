//! Reconstructs a service's calls from the agent's history of call rates and incidents.
//!
//! Agents keep no individual calls, so these are synthesized with the recorded call and failure rates. Normal traffic
//! surrounds each incident, which exposes policies that trip falsely.

use std::time::Duration;

use breaker_client::wire::{DrillHost, DrillReport, Figures, IncidentReport, PastPage};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::access::ServiceCalls;

/// How a service was called in a stretch of time.
#[derive(Clone, Copy, Debug)]
struct TrafficPeriod {
    lasts_ms: u64,
    /// Calls in a thousand seconds.
    rate: u64,
    /// Failures per million calls.
    failing: u64,
}

impl ServiceCalls {
    /// Synthesizes calls around the recorded incidents and drills. Returns `None` if there were none.
    pub fn remembered(
        service: &str,
        past: &PastPage,
        incidents: &[IncidentReport],
        drills: &[DrillReport],
    ) -> Option<Self> {
        let week = past.stretches.iter().filter(|stretch| stretch.lasting_ms == DAY_MS);
        let days = week.clone().count().max(1) as u64;
        let week = week.fold(Figures::default(), |sum, day| sum.and(day.figures));
        let failed: u64 = incidents.iter().map(|report| report.cost.failed).sum();
        let usually = TrafficPeriod {
            lasts_ms: AROUND_MS,
            rate: (week.calls * 1_000_000 / (days * DAY_MS)).clamp(RATE_MIN, RATE_MAX),
            failing: (week.failed.saturating_sub(failed) * MILLION).checked_div(week.calls).unwrap_or(0),
        };
        let took = Duration::from_micros(week.took_us.checked_div(week.timed).unwrap_or(0));
        let mut calls = SyntheticCalls { made: Vec::new(), now_ms: 0, took, rng: StdRng::seed_from_u64(1) };
        for IncidentReport { incident, cost, .. } in incidents.iter().rev() {
            // At first calls failed, perhaps many in a moment, and then they were refused.
            let noticed = TrafficPeriod::of(incident.noticed_ms.unwrap_or(0), cost.failed, usually.rate);
            let refused = TrafficPeriod::of(incident.lasted_ms.unwrap_or(incident.ago_ms), cost.refused, usually.rate);
            // The outage was shorter than the opening, by the share of refused calls that would have succeeded.
            let failing = cost.spared_ppm.checked_div(cost.refused).unwrap_or(MILLION).clamp(FAILING_MIN, MILLION);
            let refused = TrafficPeriod { lasts_ms: (refused.lasts_ms * failing / MILLION).max(1), ..refused };
            let around = TrafficPeriod { rate: refused.rate, ..usually };
            [around, noticed, refused, around].into_iter().for_each(|stretch| calls.make(stretch));
        }
        for DrillReport { faults, hosts, .. } in drills.iter().rev().filter(|drill| drill.service == service) {
            let wanted = |host: &DrillHost| (host.calls + host.refused, faults.for_ms + host.back_ms.unwrap_or(0));
            for (wanted, ms) in hosts.iter().filter(|host| host.is_drilled).map(wanted) {
                let rate = TrafficPeriod::of(ms, wanted, usually.rate).rate;
                let around = TrafficPeriod { rate, ..usually };
                let failing = faults.fail_ppm.into();
                let drill = TrafficPeriod { lasts_ms: faults.for_ms, rate, failing };
                [around, drill, around].into_iter().for_each(|stretch| calls.make(stretch));
            }
        }
        (!calls.made.is_empty()).then(|| Self::made(service, calls.made.into_iter()))
    }
}

impl TrafficPeriod {
    /// A period in which all calls fail, at no less than the usual rate.
    fn of(lasts_ms: u64, calls: u64, usual_rate: u64) -> Self {
        let lasts_ms = lasts_ms.clamp(1, OUTAGE_MS);
        let rate = (calls * 1_000_000).div_ceil(lasts_ms).clamp(usual_rate, RATE_MAX.max(usual_rate));
        Self { lasts_ms, rate, failing: MILLION }
    }
}

struct SyntheticCalls {
    made: Vec<(u64, Duration, bool)>,
    now_ms: u64,
    took: Duration,
    rng: StdRng,
}

impl SyntheticCalls {
    fn make(&mut self, TrafficPeriod { lasts_ms, rate, failing }: TrafficPeriod) {
        let calls = lasts_ms * rate / 1_000_000;
        for call in 0..calls {
            let fails = self.rng.random_range(0..MILLION) < failing;
            let began_ms = self.now_ms + call * lasts_ms / calls;
            self.made.push((began_ms, self.took, fails));
        }
        self.now_ms += lasts_ms;
    }
}

const MILLION: u64 = 1_000_000;

const DAY_MS: u64 = 86_400_000;

/// Normal traffic before and after each incident.
const AROUND_MS: u64 = 5 * 60_000;

/// Outages are cut to this length, which is enough to show a policy's behaviour.
const OUTAGE_MS: u64 = 10 * 60_000;

/// Calls per thousand seconds. Fewer trip nothing, and more than 200 a second only slow the replay down.
const RATE_MIN: u64 = 200;
const RATE_MAX: u64 = 200_000;

/// It was opened, so it failed for a part of the time.
const FAILING_MIN: u64 = 200_000;

#[cfg(test)]
mod tests {
    use breaker_client::wire::{Cost, Incident, Stretch as Told};

    use super::*;
    use crate::advice::Verdict;
    use crate::config::Config;
    use crate::core::name::ServiceName;

    #[test]
    fn policies_do_to_remembered_calls_what_they_would_have_done() {
        let figures = Figures { calls: 864_000, failed: 8_740, timed: 10, took_us: 200_000, ..Figures::default() };
        let stretches = vec![Told { lasting_ms: DAY_MS, ago: 0, figures }];
        let past = PastPage { hosts: 1, answered: 1, stretches, incidents: Vec::new() };
        let incident = Incident {
            service: "pay".to_owned(),
            ago_ms: 3_600_000,
            noticed_by: None,
            noticed_ms: Some(1_000),
            lasted_ms: Some(59_000),
            recovered: true,
            hosts: 1,
        };
        let cost = Cost { failed: 100, refused: 500, spared_ppm: 500 * MILLION };
        let reports = vec![IncidentReport { incident, first_cause: None, cost }; 2];
        assert!(ServiceCalls::remembered("pay", &past, &[], &[]).is_none());
        let calls = ServiceCalls::remembered("pay", &past, &reports, &[]).unwrap();
        assert_eq!(calls.calls.len(), 2 * (10 * 600 + 100 + 590), "ten a second, and a hundred at first");
        assert!(
            (1_450..1_550).contains(&calls.failed),
            "the first hundred, a minute, and 1 % of the others: {}",
            calls.failed
        );
        let played = |policy: &str| {
            let config = Config::load(&format!("circuit_breaker: {policy}"), "test.yaml").unwrap();
            Verdict::of(&config, &ServiceName::parse("pay").unwrap(), &calls).unwrap()
        };
        let (usual, adaptive) =
            (played("{recovery_mode: fixed}"), played("{detection: adaptive, recovery_timeout: 5s}"));
        assert_eq!((usual.trips, adaptive.false_trips), (2, 0));
        assert!(adaptive.cost() < usual.cost(), "{adaptive:?} {usual:?}");
    }
}
