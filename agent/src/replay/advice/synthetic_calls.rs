//! Reconstructs a service's calls from the agent's incidents and drills.
//!
//! Agents keep no individual calls, so these are synthesized with each outage's recorded call rate and failure rate.
//! Rejected calls have no outcome, which leaves both the failure rate and the end of an outage uncertain. So there are
//! several samples, which differ in these and in their random failures.
//!
//! A policy is advised only if it is better in every likely sample, apart from jitter, and not clearly worse in the
//! extreme ones.

use std::ops::Range;
use std::time::Duration;

use breaker_client::views::{HistoryView, IncidentSummary};
use breaker_client::wire::{DrillReport, DrillState, Figures};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::access::ServiceCalls;
use super::evidence::{Evidence, NoAdvice, RecordedCost};
use super::score::ScoredCalls;
use crate::config::Config;
use crate::core::name::ServiceName;

/// The calls that an agent's records describe.
#[derive(Debug)]
pub struct SyntheticCalls {
    /// The incidents and the drills that they cover, and the incidents that they leave out.
    pub incidents: usize,
    pub drills: usize,
    pub left_out: usize,
    /// Whether an outage had too many calls, and was shortened.
    pub is_cut: bool,
    service: ServiceName,
    /// One for each of [`SAMPLES`].
    samples: Vec<Sample>,
    recorded: Option<RecordedCost>,
    is_rate_uncertain: bool,
}

#[derive(Debug)]
struct Sample {
    calls: ServiceCalls,
    /// The indices of each outage's calls.
    outages: Vec<Range<usize>>,
}

/// What is known about an outage on one host.
#[derive(Clone, Debug)]
struct RecordedOutage {
    /// Calls a second.
    rate: f64,
    /// The calls until its last failure, and the rejected ones after that, of which any number may belong to it.
    calls: u64,
    unseen: u64,
    /// The share of its calls that failed, and the number of outcomes on which that rests.
    failing: f64,
    outcomes: f64,
    /// The duration of its failed calls, if they were timed.
    failure_took: Option<Duration>,
    cost: RecordedCost,
    is_shared: bool,
}

/// The calls outside outages.
#[derive(Clone, Copy, Debug)]
struct Usual {
    failing: f64,
    took: Duration,
}

impl SyntheticCalls {
    /// Synthesizes calls from a view of one host, and from the drills that it knows.
    ///
    /// # Errors
    /// [`NoAdvice`] if no outage is known well enough. The reason is that of the incident with the most calls.
    pub fn of(service: &ServiceName, history: &HistoryView, drills: &[DrillReport]) -> Result<Self, NoAdvice> {
        // An instance has a breaker of its own, and an override says nothing about the service.
        let is_own = |summary: &&IncidentSummary| summary.report.incident.service == service.as_str();
        let all: Vec<&IncidentSummary> = history.incidents.iter().filter(is_own).filter(|of| !of.is_override).collect();
        let usual = Usual::of(history, &all);
        let of_incidents = all.iter().filter_map(|summary| RecordedOutage::of_incident(summary).ok());
        let drills = drills.iter().filter(|drill| drill.service == service.as_str() && drill.state == DrillState::Over);
        let of_drills = drills.filter_map(|drill| RecordedOutage::of_drill(drill, usual));
        let (mut outages, mut incidents, mut calls) = (Vec::new(), 0, 0);
        for (outage, is_incident) in of_incidents.map(|of| (of, true)).chain(of_drills.map(|of| (of, false))) {
            if calls < CALLS_MAX {
                calls += BEFORE_CALLS_MAX + outage.calls.min(OUTAGE_CALLS_MAX) + outage.calls_after();
                incidents += usize::from(is_incident);
                outages.push(outage);
            }
        }
        if outages.iter().map(|outage| outage.failing * outage.outcomes).sum::<f64>().round() < FAILURES_MIN {
            let largest = all.iter().max_by_key(|of| of.report.cost.failed + of.report.cost.refused);
            let why =
                largest.map(|summary| RecordedOutage::of_incident(summary).err().unwrap_or(NoAdvice::FewFailures));
            return Err(why.unwrap_or(if outages.is_empty() { NoAdvice::NoIncident } else { NoAdvice::FewFailures }));
        }
        let sum = |count: fn(&RecordedCost) -> u64| outages.iter().map(|outage| count(&outage.cost)).sum();
        let recorded = outages.iter().any(|outage| outage.is_shared).then(|| RecordedCost {
            failed: sum(|cost| cost.failed),
            lost: sum(|cost| *cost.lost.start())..=sum(|cost| *cost.lost.end()),
        });
        Ok(Self {
            incidents,
            drills: outages.len() - incidents,
            left_out: all.len() - incidents,
            is_cut: outages.iter().any(|outage| outage.calls + outage.unseen > OUTAGE_CALLS_MAX),
            service: service.clone(),
            samples: (0..SAMPLES.len()).map(|number| Sample::new(service, &outages, usual, number)).collect(),
            recorded,
            is_rate_uncertain: outages.iter().map(|outage| outage.outcomes).sum::<f64>() < RATE_OUTCOMES_MIN,
        })
    }

    /// Scores the calls by the service's policy. Failures between outages are the same for every policy, and their
    /// number is arbitrary, so they count as neither good nor bad.
    pub fn evidence(&self, config: &Config, workers: Option<u32>) -> Evidence<'_> {
        let scored = self.samples.iter().map(|Sample { calls, outages }| {
            ScoredCalls::new(&self.service, calls, config, workers).with_bad_calls_only_in(outages)
        });
        let mut likely: Vec<ScoredCalls<'_>> = scored.collect();
        let extreme = likely.split_off(LIKELY_SAMPLES);
        Evidence { likely, extreme, recorded: self.recorded.clone(), is_rate_uncertain: self.is_rate_uncertain }
    }
}

impl Usual {
    /// Takes the figures of the last week, without the failures of the incidents.
    fn of(history: &HistoryView, incidents: &[&IncidentSummary]) -> Self {
        let days = history.stretches.iter().filter(|stretch| stretch.lasting_ms == DAY_MS);
        let mut week = days.fold(Figures::default(), |sum, day| sum.and(day.figures));
        for summary in incidents.iter().filter(|summary| summary.report.incident.ago_ms < 7 * DAY_MS) {
            let failed = summary.report.cost.failed;
            week.failed = week.failed.saturating_sub(failed);
            if let Some(ms) = summary.outage.and_then(|outage| outage.failure_ms) {
                week.timed = week.timed.saturating_sub(failed);
                week.took_us = week.took_us.saturating_sub(failed.saturating_mul(ms).saturating_mul(1_000));
            }
        }
        Self {
            failing: (week.failed as f64 / week.calls.max(1) as f64).min(1.0),
            took: Duration::from_micros(week.took_us.checked_div(week.timed).unwrap_or(0)),
        }
    }
}

impl RecordedOutage {
    fn of_incident(summary: &IncidentSummary) -> Result<Self, NoAdvice> {
        let (incident, cost) = (&summary.report.incident, summary.report.cost);
        let outage = summary.outage.ok_or(NoAdvice::Uncounted)?;
        if summary.is_overload {
            return Err(NoAdvice::Overload);
        }
        // Slow failures end among the answers of later calls, which would distort the failure rate.
        let is_slow = outage.failure_ms.is_some_and(|ms| ms >= SLOW_FAILURE_MS && ms * 10 > outage.lasted_ms);
        if is_slow || outage.failed == 0 && cost.refused + summary.would_reject > 0 {
            return Err(NoAdvice::Hang);
        }
        if outage.failed < 2 {
            return Err(NoAdvice::FewFailures);
        }
        if outage.failed * 3 < cost.failed * 2 {
            return Err(NoAdvice::Uneven);
        }
        let (calls, unseen) = (outage.calls + outage.rejected, cost.refused.saturating_sub(outage.rejected));
        // If the breaker stayed open after a few failures, its rejections show the call rate better.
        let (counted, ms) = if unseen > calls {
            (calls + unseen, incident.lasted_ms.unwrap_or(incident.ago_ms))
        } else {
            (calls.max(2) - 1, outage.lasted_ms)
        };
        // The period ends with a failure by definition, so that one is no evidence.
        let failing = (outage.failed - 1) as f64 / (outage.calls.max(outage.failed) - 1) as f64;
        let would_avoid = summary.shadow.map_or(0, |shadow| shadow.would_avoid);
        let lost = summary.would_reject.saturating_sub(would_avoid) + ((1.0 - failing) * outage.rejected as f64) as u64;
        Ok(Self {
            rate: counted as f64 * 1_000.0 / ms.max(REPORT_DELAY_MS) as f64,
            calls,
            unseen,
            failing,
            outcomes: outage.calls as f64,
            failure_took: outage.failure_ms.map(Duration::from_millis),
            cost: RecordedCost { failed: cost.failed.saturating_sub(would_avoid), lost: lost..=lost + unseen },
            is_shared: outage.is_shared,
        })
    }

    /// Takes the drilled host with the most calls. A drill that only delays calls has no outage.
    fn of_drill(DrillReport { faults, hosts, .. }: &DrillReport, usual: Usual) -> Option<Self> {
        let drilled = hosts.iter().filter(|host| host.is_drilled && host.failed > 0 && faults.fail_ppm > 0);
        let host = drilled.max_by_key(|host| host.calls + host.refused)?;
        let lasted_ms = (faults.for_ms + host.back_ms.unwrap_or(0)).max(1);
        let rate = (host.calls + host.refused) as f64 * 1_000.0 / lasted_ms as f64;
        let calls = (rate * faults.for_ms as f64 / 1_000.0).round() as u64;
        Some(Self {
            rate,
            calls,
            unseen: 0,
            failing: (f64::from(faults.fail_ppm) / 1e6).min(1.0),
            outcomes: calls.max(1) as f64,
            failure_took: Some(usual.took + Duration::from_millis(faults.delay_ms)),
            cost: RecordedCost { failed: host.failed, lost: 0..=host.refused },
            is_shared: hosts.len() > 1,
        })
    }

    /// The failure rate that lies `errors` standard errors from the recorded one, by Wilson's score interval.
    fn failing_at(&self, errors: f64) -> f64 {
        let (share, weight) = (self.failing, errors.powi(2) / self.outcomes);
        let spread = errors * ((share * (1.0 - share) + weight / 4.0) / self.outcomes).sqrt();
        ((share + weight / 2.0 + spread) / (1.0 + weight)).clamp(0.0, 1.0)
    }

    /// Enough calls for the recovery: a backoff grows to about the outage's length.
    fn calls_after(&self) -> u64 {
        ((self.rate * AFTER_SECONDS) as u64 + self.calls + 2 * self.unseen).clamp(AFTER_CALLS.start, AFTER_CALLS.end)
    }
}

impl Sample {
    /// `outages` has the newest first.
    fn new(service: &ServiceName, outages: &[RecordedOutage], usual: Usual, number: usize) -> Self {
        let ((errors, unseen_share), mut rng) = (SAMPLES[number], StdRng::seed_from_u64(number as u64));
        let (mut made, mut ranges, mut now_ms) = (Vec::new(), Vec::new(), 0.0_f64);
        for outage in outages.iter().rev() {
            let mut add = |calls: u64, failing: f64, failure_took: Duration| {
                let start = made.len();
                for _ in 0..calls {
                    let fails = rng.random_bool(failing);
                    made.push((now_ms as u64, if fails { failure_took } else { usual.took }, fails));
                    now_ms += 1_000.0 / outage.rate;
                }
                start..made.len()
            };
            let calls = outage.calls + (outage.unseen as f64 * unseen_share).round() as u64;
            add(((outage.rate * BEFORE_SECONDS) as u64).clamp(1, BEFORE_CALLS_MAX), usual.failing, usual.took);
            let took = outage.failure_took.unwrap_or(usual.took);
            ranges.push(add(calls.min(OUTAGE_CALLS_MAX), outage.failing_at(errors), took));
            add(outage.calls_after(), usual.failing, usual.took);
        }
        let mut calls = ServiceCalls::made(service.as_str(), made.into_iter());
        calls.is_timed = outages.iter().all(|outage| outage.failure_took.is_some());
        Self { calls, outages: ranges }
    }
}

/// For each sample, how many standard errors its failure rate lies from the recorded one, and which share of the unseen
/// calls belongs to the outage.
const SAMPLES: [(f64, f64); 6] = [(0.0, 0.0), (0.0, 0.25), (0.0, 0.5), (0.0, 0.75), (-1.5, 0.5), (1.5, 1.0)];
const LIKELY_SAMPLES: usize = 4;

/// The failures that must have been seen: as many as trip the default policy.
const FAILURES_MIN: f64 = 10.0;

/// With this many outcomes, the standard error of a failure rate is at most five points.
const RATE_OUTCOMES_MIN: f64 = 100.0;

/// Clients report in batches, so shorter periods cannot be measured.
const REPORT_DELAY_MS: u64 = 100;

/// Faster failures hold no workers to speak of.
const SLOW_FAILURE_MS: u64 = 250;

/// Normal traffic before an outage, from which policies learn, and after it.
const BEFORE_SECONDS: f64 = 300.0;
const BEFORE_CALLS_MAX: u64 = 2_000;
const AFTER_SECONDS: f64 = 90.0;
const AFTER_CALLS: Range<u64> = 50..60_000;

/// The most calls of one outage, and the calls of a sample beyond which it takes no older outage. They bound the work.
const OUTAGE_CALLS_MAX: u64 = 120_000;
const CALLS_MAX: u64 = 300_000;

const DAY_MS: u64 = 86_400_000;
