//! Adaptive detection: learns the baseline failure rate, and trips when calls depart from it.
//!
//! There is a sequential test for each of three hypotheses: clearly more calls fail than usual, half of them fail, or
//! all fail. Each call multiplies the odds by how much likelier its outcome is under that hypothesis than at the
//! baseline; in logarithms it adds to a score, which is never below zero. No test with as few false alarms finds a
//! change sooner (Lorden 1971, Moustakides 1986).
//!
//! A failure adds `ln(t / u)` and a success subtracts `ln((1 - u) / (1 - t))`, where `u` is the baseline and `t` the
//! failure rate of the hypothesis. The baseline comes from the last two hours, and from yesterday at this time and an
//! hour later. So the failures of a nightly job are usual at night, but not by day.
//!
//! **The limit** at which a score trips comes from a budget of one false trip per period: with independent calls a
//! score reaches x about once in e^x calls. Real failures come in bursts, so the limit also exceeds every harmless
//! score of the last day. That includes trips that ended with the first probes. Outside a deploy, two failures never
//! trip.
//!
//! **During a deploy**, tripping on one or two failures matters more than the budget. The limit still exceeds every
//! score of the last day: the ten minutes of a deploy are a hundredth as likely as that day to produce a higher one.

mod hours;

use std::time::Duration;

use crate::calls::spans::Span;
use crate::policy::{Rate, Sensitivity};
use crate::reason::Reason;
use crate::time::MonoTime;
use hours::Hours;

pub use hours::Hour;

/// The baseline failure rate of a service, and the three tests against it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailureBaseline {
    hours: Hours,
    more: SequentialTest,
    half: SequentialTest,
    dead: SequentialTest,
    /// The number of known calls when the tests were tuned, and when that tuning expires.
    set_for: (u64, MonoTime),
    /// The calls since all scores were last zero.
    row: Hour,
    /// The calls that caused the last trip.
    tripped_for: Hour,
}

/// The part that survives a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BaselineSnapshot {
    /// The calls of the last day, hour by hour, the present one first.
    pub hours: Vec<Hour>,
    /// The length of this history.
    pub known_for: Duration,
}

/// One sequential test. Values are in thousandths of a natural logarithm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct SequentialTest {
    score: u32,
    for_failure: u32,
    for_success: u32,
}

impl FailureBaseline {
    pub fn kept(&self, now: MonoTime) -> BaselineSnapshot {
        BaselineSnapshot { hours: self.hours.backwards(), known_for: self.hours.known_for(now) }
    }

    /// Restores the baseline from a snapshot saved `away` ago.
    pub fn restore(&mut self, kept: &BaselineSnapshot, away: Duration) {
        self.hours = Hours::restored(&kept.hours, away, kept.known_for);
        self.set_tests(MonoTime::START);
    }

    /// Records calls that all had the same outcome. Returns a reason to trip if there are too many failures.
    pub fn note(
        &mut self,
        now: MonoTime,
        Span { calls, failed }: Span,
        sensitivity: Sensitivity,
        is_deployed: bool,
    ) -> Option<Reason> {
        if now >= self.set_for.1 {
            self.hours.add(now, Hour::default());
            self.set_tests(now);
        }
        self.row.add(Hour { calls: calls.into(), failures: failed.into(), highest: 0 });
        let tests = [&mut self.more, &mut self.half, &mut self.dead];
        let score = tests.into_iter().map(|test| test.note(calls, failed > 0)).max().unwrap_or_default();
        if score == 0 || !self.is_known() {
            self.learn(now);
            return None;
        }
        self.row.highest = self.row.highest.max(score);
        let least = if is_deployed { sensitivity.deploy_failures.into() } else { LEAST_FAILURES };
        if self.row.failures < least || score < self.limit(now, sensitivity, is_deployed) {
            return None;
        }
        let Hour { calls, failures, .. } = self.row;
        self.tripped_for = self.row;
        self.begin_anew();
        let baseline = self.failing(now)?;
        Some(Reason::Unusual { failures, calls, baseline })
    }

    pub fn is_known(&self) -> bool {
        self.hours.all().calls >= KNOWN
    }

    /// The share of calls that usually fail at this time of the day, if enough is known.
    pub fn failing(&self, now: MonoTime) -> Option<Rate> {
        // A tenth of a percent is precise enough for display.
        let ppm = self.rate(now).ppm().next_multiple_of(1_000);
        self.is_known().then(|| Rate::from_ppm(ppm).unwrap_or(Rate::ALL))
    }

    /// Resets the scores, and drops the calls since they were last zero.
    pub fn begin_anew(&mut self) {
        [&mut self.more, &mut self.half, &mut self.dead].into_iter().for_each(|test| test.score = 0);
        self.row = Hour::default();
    }

    /// Confirms the last trip, so that its failures are not learned as usual.
    pub fn confirm_trip(&mut self) {
        self.tripped_for = Hour::default();
    }

    /// Learns the failures of an unconfirmed trip as usual, so that the next trip takes more. The score that they would
    /// have reached without the trip is unknown; 1.5 times the observed one is a guess.
    pub fn learn_false_trip(&mut self, now: MonoTime) {
        let row = std::mem::take(&mut self.tripped_for);
        self.hours.add(now, Hour { highest: row.highest.saturating_add(row.highest / 2), ..row });
        self.set_tests(now);
    }

    /// Adds the pending calls to the baseline.
    fn learn(&mut self, now: MonoTime) {
        self.hours.add(now, std::mem::take(&mut self.row));
        let known = self.set_for.0;
        if self.hours.all().calls > known + known / 16 {
            self.set_tests(now);
        }
    }

    fn set_tests(&mut self, now: MonoTime) {
        self.set_for = (self.hours.all().calls, Hours::turns_at(now));
        let baseline = f64::from(self.rate(now).ppm()) / 1e6;
        self.more.set(baseline, (baseline * 2.0).max(baseline + MORE).min(DEAD));
        self.half.set(baseline, (baseline * 1.5).max(0.5));
        self.dead.set(baseline, DEAD);
    }

    fn limit(&self, now: MonoTime, sensitivity: Sensitivity, is_deployed: bool) -> u32 {
        let Hour { calls, highest, .. } = self.hours.all();
        let every = sensitivity.false_trip_every.as_secs_f64();
        let known_for = self.hours.known_for(now).as_secs_f64().max(1.0);
        let budget = milli((calls as f64 * every / known_for).max(1.0).ln()).max(LOWEST);
        // Extrapolate the day's highest score to the whole period: over thirty days, it is higher by the logarithm of
        // thirty. Add the score of one failure, because a record can be exceeded by one failure by chance.
        let above = milli((every / DAY.as_secs_f64()).max(1.0).ln()) + self.dead.for_failure;
        let most = self.dead.for_failure.saturating_mul(MOST_FAILURES);
        let limit = highest.saturating_add(above).min(most).max(budget);
        if !is_deployed {
            return limit;
        }
        limit.min((IN_DEPLOY * sensitivity.deploy_failures).max(highest + 1))
    }

    /// Returns the baseline failure rate for this time of day: an upper confidence bound, and at least the lower bound
    /// of each nearby hour.
    fn rate(&self, now: MonoTime) -> Rate {
        let ppm = |failures: u64, calls: u64| failures.saturating_mul(1_000_000) / calls.max(1);
        let doubt = |failures: u64| 2 * (failures + 1).isqrt();
        let around = self.hours.around(now);
        let sum = Hour::sum(around);
        let Hour { calls, failures, .. } = if sum.calls >= KNOWN { sum } else { self.hours.all() };
        let surely = around.map(|hour| ppm(hour.failures.saturating_sub(doubt(hour.failures)), hour.calls));
        let ppm = surely.into_iter().fold(ppm(failures + doubt(failures), calls), u64::max);
        let ppm = u32::try_from(ppm).unwrap_or(u32::MAX).clamp(RARE_PPM, OFTEN_PPM);
        Rate::from_ppm(ppm).unwrap_or(Rate::ALL)
    }
}

impl SequentialTest {
    fn set(&mut self, baseline: f64, then: f64) {
        self.for_failure = milli((then / baseline).ln());
        self.for_success = milli(((1.0 - baseline) / (1.0 - then)).ln());
    }

    fn note(&mut self, calls: u32, failed: bool) -> u32 {
        self.score = if failed {
            self.score.saturating_add(self.for_failure.saturating_mul(calls))
        } else {
            self.score.saturating_sub(self.for_success.saturating_mul(calls))
        };
        self.score
    }
}

fn milli(nats: f64) -> u32 {
    (nats * 1_000.0) as u32
}

/// Calls needed for a baseline. Until then the fixed conditions apply.
const KNOWN: u64 = 200;

const LEAST_FAILURES: u64 = 3;

/// This many consecutive failures always trip. Otherwise hourly outages would be learned as usual.
const MOST_FAILURES: u32 = 50;

/// "Clearly more" is the baseline plus this rate, and at least twice the baseline.
const MORE: f64 = 0.1;

/// The assumed failure rate of a dead service.
const DEAD: f64 = 0.999;

/// The lowest baseline that can be learned.
const RARE_PPM: u32 = 1_000;

/// The score required per failure during a deploy: what one failure adds at a baseline of one in 400.
const IN_DEPLOY: u32 = 6_000;

/// The highest baseline: a higher failure rate is never usual.
const OFTEN_PPM: u32 = 500_000;

/// The lowest limit, however few calls there are: odds of 3,000 to 1.
const LOWEST: u32 = 8_000;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

#[cfg(test)]
mod tests;
