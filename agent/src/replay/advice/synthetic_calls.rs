//! Reconstructs a service's calls from the agent's history of call rates and incidents.
//!
//! Agents keep no individual calls, so these are synthesized with the recorded call and failure rates. Normal traffic
//! surrounds each incident, which exposes policies that trip falsely.

use std::time::Duration;

use breaker_client::wire::{DrillHost, DrillReport, Figures, HistoryPage, IncidentReport, Stretch};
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
        history: &HistoryPage,
        incidents: &[IncidentReport],
        drills: &[DrillReport],
    ) -> Option<Self> {
        let week = history.stretches.iter().filter(|stretch| stretch.lasting_ms == DAY_MS);
        let days = week.clone().count() as u64;
        let week = week.fold(Figures::default(), |sum, day| sum.and(day.figures));
        let failed: u64 = incidents.iter().map(|report| report.cost.failed).sum();
        let usually = TrafficPeriod {
            lasts_ms: AROUND_MS,
            rate: rate(week.calls, days * DAY_MS).clamp(RATE_MIN, RATE_MAX),
            failing: (week.failed.saturating_sub(failed) * MILLION).checked_div(week.calls).unwrap_or(0),
        };
        let took = Duration::from_micros(week.took_us.checked_div(week.timed).unwrap_or(0));
        let mut calls = SyntheticCalls { made: Vec::new(), now_ms: 0, took, rng: StdRng::seed_from_u64(1) };
        for report in incidents.iter().rev() {
            let outage = TrafficPeriod::of_incident(report, history);
            let around = TrafficPeriod { rate: outage.rate, ..usually };
            [around, outage, around].into_iter().for_each(|stretch| calls.make(stretch));
        }
        for DrillReport { faults, hosts, .. } in drills.iter().rev().filter(|drill| drill.service == service) {
            let wanted = |host: &DrillHost| (host.calls + host.refused, faults.for_ms + host.back_ms.unwrap_or(0));
            for (wanted, ms) in hosts.iter().filter(|host| host.is_drilled).take(DRILL_HOSTS_MAX).map(wanted) {
                let rate = rate(wanted, ms).clamp(usually.rate, RATE_MAX);
                let around = TrafficPeriod { rate, ..usually };
                let failing = faults.fail_ppm.into();
                let drill = TrafficPeriod { lasts_ms: faults.for_ms.min(OUTAGE_MS), rate, failing };
                [around, drill, around].into_iter().for_each(|stretch| calls.make(stretch));
            }
        }
        (!calls.made.is_empty()).then(|| Self::made(service, calls.made.into_iter()))
    }
}

impl TrafficPeriod {
    /// Estimates the outage behind an incident, as a period in which all calls fail, or a part of them if nothing tripped.
    fn of_incident(IncidentReport { incident, cost, .. }: &IncidentReport, history: &HistoryPage) -> Self {
        let incident_ms = incident.lasted_ms.unwrap_or(incident.ago_ms);
        let calls = cost.failed + cost.refused;
        // An incident's successes are not recorded. In shadow mode they can be most of its calls, which the usual rate shows.
        let rate = rate(calls, incident_ms).max(rate_at(history, incident.ago_ms)).max(RATE_MIN);
        let failing = (cost.failed + cost.spared_ppm / MILLION).max(calls * FAILING_MIN / MILLION);
        if incident.noticed_ms.is_none() && cost.refused == 0 {
            let share = (self::rate(cost.failed, incident_ms).saturating_mul(MILLION) / rate).min(MILLION);
            return Self { lasts_ms: incident_ms.min(OUTAGE_MS), rate: rate.min(RATE_MAX), failing: share };
        }
        // Without any failure, as after slow calls in shadow mode, only the incident's length is known.
        let outage_ms = if failing == 0 { incident_ms } else { failing.saturating_mul(MILLION).div_ceil(rate) };
        // A burst of failures is stretched rather than thinned out, so that it still trips a breaker.
        let burst_ms = failing.min(BURST_CALLS) * MILLION / RATE_MAX;
        Self { lasts_ms: outage_ms.clamp(burst_ms, OUTAGE_MS), rate: rate.min(RATE_MAX), failing: MILLION }
    }
}

/// Calls per thousand seconds.
fn rate(calls: u64, ms: u64) -> u64 {
    calls.saturating_mul(MILLION).div_ceil(ms.max(1))
}

/// The call rate `ago_ms` ago. A stretch may have had calls for only a part of its time, so the busiest one counts.
fn rate_at(history: &HistoryPage, ago_ms: u64) -> u64 {
    // Stretches are aligned to the clock, so that time lies in one of two.
    let is_near = |stretch: &&Stretch| {
        stretch.ago.checked_sub(ago_ms / stretch.lasting_ms.max(1)).is_some_and(|later| later <= 1)
    };
    let rate = |stretch: &Stretch| rate(stretch.figures.calls + stretch.figures.refused, stretch.lasting_ms);
    history.stretches.iter().filter(is_near).map(rate).max().unwrap_or(0)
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

/// More failures than any candidate needs to trip.
const BURST_CALLS: u64 = 100;

/// Drilled hosts see much the same, and each one adds ten minutes of calls.
const DRILL_HOSTS_MAX: usize = 3;

#[cfg(test)]
mod tests {
    use breaker_client::wire::{Cost, Incident};

    use super::*;

    /// The calls of a service with ten calls a second, of which 1 % fail, and one incident that lasted a minute.
    fn remembered(cost: Cost) -> Option<ServiceCalls> {
        let figures = Figures { calls: 864_000, failed: 8_740, timed: 10, took_us: 200_000, ..Figures::default() };
        let stretches = vec![Stretch { lasting_ms: DAY_MS, ago: 0, figures }];
        let history = HistoryPage { hosts: 1, answered: 1, stretches, incidents: Vec::new() };
        let incident = Incident {
            service: "pay".to_owned(),
            ago_ms: 3_600_000,
            noticed_by: None,
            noticed_ms: Some(1_000),
            lasted_ms: Some(60_000),
            recovered: true,
            hosts: 1,
        };
        ServiceCalls::remembered("pay", &history, &[IncidentReport { incident, first_cause: None, cost }], &[])
    }

    #[test]
    fn no_incident_gives_no_calls() {
        assert!(ServiceCalls::remembered("pay", &HistoryPage::default(), &[], &[]).is_none());
    }

    #[test]
    fn an_outage_has_the_same_length_whether_calls_were_refused_or_not() {
        let enforced = Cost { failed: 10, refused: 590, spared_ppm: 290 * MILLION };
        let shadow = Cost { failed: 300, refused: 0, spared_ppm: 0 };
        let tenth_enforced = Cost { failed: 271, refused: 59, spared_ppm: 29 * MILLION };
        for cost in [enforced, shadow, tenth_enforced] {
            let calls = remembered(cost).unwrap();
            let outage = calls.calls.split(|call| !call.has_failed()).map(<[_]>::len).max().unwrap();
            assert!((295..=310).contains(&outage), "30 s at ten calls a second, not {outage} calls: {cost:?}");
            assert!((6_295..=6_310).contains(&calls.calls.len()), "{}", calls.calls.len());
            assert!((40..80).contains(&(calls.failed - outage)), "1 % of the others fail: {}", calls.failed);
        }
    }
}
