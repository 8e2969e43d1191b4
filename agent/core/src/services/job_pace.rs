//! Delays the calls of jobs where the breaker still allows them. A delay loses no call, so it needs less evidence than
//! a rejection.
//!
//! - After ten failures in a row, jobs send only a trickle until a call is answered.
//! - After a stop of half a second, for any cause, their rate climbs as in a ramp.
//! - When calls are throttled, the host's rate falls below what the service has accepted, and then rises slowly. Other
//!   calls use that rate up, but are never rejected. A [`QuotaTest`] finds out whether the cuts help.
//! - If a quota has [fixed windows](super::renewals), the calls between its renewals give the rate instead.
//!
//! The climb starts at half the usual rate, but at least ten calls a second, and rises by half every 0.3 s. Throttling
//! cuts the rate to 85 % of the accepted calls, and fixed windows set it to 105 % of the quota. If the cuts do not
//! help, jobs return to full speed for two minutes, or until more calls are throttled.
//!
//! While the quota test runs, a job with a few calls a second can slow to half of that or less, even if its 429s do not
//! depend on the rate.

use std::time::Duration;

use super::renewals::{Renewals, WindowRate};
use crate::calls::token_bucket::TokenBucket;
use crate::calls::totals::Totals;
use crate::outcome::{Call, Outcome};
use crate::policy::Rate;
use crate::reason::Reason;
use crate::recovery::quota_test::{CALL, Calls, Finding, QuotaTest};
use crate::recovery::ramp::DWELL;
use crate::time::MonoTime;

/// All rates are in calls per 1,000 s.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobPace {
    has_jobs_until: MonoTime,
    /// The consecutive failures, and the time of the first.
    failures: u32,
    failing_since: MonoTime,
    last_sent: MonoTime,
    /// The start of the current sample, and the service's totals then.
    sample_began: MonoTime,
    before_sample: Sample,
    renewals: Renewals,
    /// The rate of the previous sample, without its throttled calls.
    accepted: u32,
    /// The share that is throttled at any rate, and until when that applies.
    tolerated: (Rate, MonoTime),
    limit: Option<PaceLimit>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sample {
    sent: u64,
    /// The calls that have ended, apart from the throttled ones.
    answered: u64,
    throttled: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PaceLimit {
    rate: u32,
    bucket: TokenBucket,
    /// When the limit last refused a job's call.
    needed_at: MonoTime,
    /// `None` while the rate climbs.
    quota: Option<Quota>,
    /// The rate at which a quota test found that cuts do not help. Other hosts may have absorbed its cuts, which the
    /// climb then shows.
    tested_at: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Quota {
    /// The consecutive samples without a cut.
    calm_samples: u32,
    test: Option<QuotaTest>,
    windows: WindowRate,
}

impl JobPace {
    /// Records that a client makes calls for a job.
    pub fn note_job(&mut self, now: MonoTime, totals: &Totals) {
        if now >= self.has_jobs_until {
            *self = Self { sample_began: now, before_sample: Sample::of(totals), ..Self::default() };
        }
        self.has_jobs_until = now + JOBS_FOR;
    }

    /// Whether the agent must see each call.
    pub fn is_active(&self) -> bool {
        self.limit.is_some() || self.failures >= FAILURES
    }

    /// Why jobs are paced, even if the next call is due.
    pub fn cause(mut self, now: MonoTime, totals: &Totals) -> Option<Reason> {
        self.review(now, totals);
        if self.failures >= FAILURES { Some(KEEPS_FAILING) } else { self.limit.as_ref().map(PaceLimit::cause) }
    }

    /// Why the next call of a job is not due yet.
    pub fn delay(&self, now: MonoTime) -> Option<Reason> {
        let pause = (now.since(self.failing_since) / 4).clamp(PAUSE_MIN, STOP);
        if self.failures >= FAILURES && now < self.last_sent + pause {
            return Some(KEEPS_FAILING);
        }
        self.limit.as_ref().filter(|limit| !limit.bucket.allows(false)).map(PaceLimit::cause)
    }

    /// Records that a job's attempt was refused. `stopped_since` is set unless the cause is a lack of capacity.
    pub fn refused(&mut self, now: MonoTime, stopped_since: Option<MonoTime>, usual_rate: impl FnOnce() -> u32) {
        let stopped_since = stopped_since.or((self.failures >= FAILURES).then_some(self.failing_since));
        let is_stopped = stopped_since.is_some_and(|since| now.since(since) >= STOP);
        if is_stopped && self.limit.is_none_or(|limit| limit.quota.is_none()) {
            self.limit.get_or_insert_default().rate = (usual_rate() / 2).max(FIRST_RATE_MIN);
        }
        if let Some(limit) = self.limit.as_mut().filter(|limit| is_stopped || !limit.bucket.allows(false)) {
            limit.needed_at = now;
        }
    }

    pub fn granted(&mut self, now: MonoTime, is_job: bool) {
        if is_job {
            self.last_sent = now;
        }
        if let Some(limit) = self.limit.as_mut().filter(|limit| is_job || limit.quota.is_some()) {
            limit.bucket.take();
        }
    }

    pub fn ended(&mut self, now: MonoTime, outcome: Outcome, call: &Call, calls: u32) {
        self.renewals.record(now, outcome, call, calls);
        match outcome {
            Outcome::Success | Outcome::Ignored => self.failures = 0,
            Outcome::Failure | Outcome::Timeout | Outcome::Throttled => {
                self.failing_since = if self.failures == 0 { now } else { self.failing_since };
                self.failures = self.failures.saturating_add(calls);
            }
            Outcome::Cancelled | Outcome::Abandoned => {}
        }
    }

    /// Brings the rate and its tokens up to date.
    pub fn review(&mut self, now: MonoTime, totals: &Totals) {
        if now >= self.has_jobs_until {
            (self.limit, self.failures) = (None, 0);
            return;
        }
        // A sample includes the wait for a renewal.
        if self.renewals.is_exhausted(now) {
            self.limit.iter_mut().filter(|limit| limit.quota.is_some()).for_each(|limit| limit.needed_at = now);
        } else {
            self.end_sample_if_due(now, Sample::of(totals));
            let kept_for = |limit: &PaceLimit| if limit.quota.is_some() { QUOTA_FOR } else { SAMPLE };
            self.limit.take_if(|limit| now.since(limit.needed_at) > kept_for(limit));
        }
        if let Some(limit) = &mut self.limit {
            let slack = |quota: &Quota| quota.windows.slack(self.renewals.is_exhausted(now));
            limit.bucket.saves_for = limit.quota.as_ref().map_or(Duration::ZERO, slack);
            limit.bucket.fill(now, limit.rate);
        }
    }

    fn end_sample_if_due(&mut self, now: MonoTime, totals: Sample) {
        let (sent, elapsed) = (totals.sent.saturating_sub(self.before_sample.sent), now.since(self.sample_began));
        let calls = Sample {
            sent,
            answered: totals.answered.saturating_sub(self.before_sample.answered),
            throttled: totals.throttled.saturating_sub(self.before_sample.throttled),
        };
        let tolerated = if now < self.tolerated.1 { self.tolerated.0 } else { Rate::default() };
        let excess = calls.beyond(tolerated);
        let length = if self.limit.is_some_and(|limit| limit.quota.is_none()) { DWELL } else { SAMPLE };
        let is_due = match excess {
            0 => elapsed >= length,
            _ if self.limit.is_none() && excess >= SAMPLE_CALLS => true,
            _ => elapsed >= length && sent >= SAMPLE_CALLS && sent > calls.throttled,
        };
        if !is_due {
            return;
        }
        // Other hosts may have absorbed the cuts of a test. A share that rises with the load refutes its finding.
        if excess > 0 {
            self.tolerated = Default::default();
        }
        let is_renewed = self.renewals.is_renewed_since(self.sample_began) && excess > 0;
        // The first throttled call may be chance.
        let accepted = sent.saturating_sub(calls.throttled.saturating_sub(1)).max(calls.answered).min(sent);
        let accepted = rate_of(accepted, if is_renewed { length } else { elapsed.max(length) });
        if let Some(limit) = self.limit.as_mut().filter(|limit| limit.quota.is_some() || excess == 0) {
            if let Some(share) = limit.record(now, calls, elapsed, excess > 0) {
                // The share is an estimate from few calls.
                let error = share.times(share.rest()).ppm() / 2;
                self.tolerated = (Rate::from_ppm(share.ppm() + error).unwrap_or(Rate::ALL), now + TOLERATED_FOR);
            } else if excess > 0 {
                limit.cut(accepted, is_renewed);
            } else if sent > 0 && limit.needed_at >= self.sample_began {
                limit.raise();
            }
        } else if excess > 0 {
            let most = self.limit.and_then(|limit| limit.tested_at).map_or(u32::MAX, |rate| rate.saturating_mul(2));
            let rate = percent_of(accepted.max(self.accepted).min(most), CUT_TO).max(FIRST_QUOTA_MIN);
            self.limit =
                Some(PaceLimit { rate, needed_at: now, quota: Some(Quota::default()), ..PaceLimit::default() });
        }
        (self.sample_began, self.before_sample, self.accepted) = (now, totals, accepted);
    }
}

impl PaceLimit {
    fn cause(&self) -> Reason {
        Reason::Paced(if self.quota.is_some() { "calls were throttled" } else { "they are resuming" })
    }

    /// Adds a sample to the quota. If throttling proves not to depend on load, drops the quota and returns the
    /// throttled share.
    fn record(&mut self, now: MonoTime, sample: Sample, elapsed: Duration, is_cut: bool) -> Option<Rate> {
        let (quota, load) = (self.quota.as_mut()?, u64::from(self.rate));
        quota.windows.record(sample.answered, elapsed);
        let calls = Calls { all: (sample.answered + sample.throttled) * CALL, throttled: sample.throttled * CALL };
        quota.test.take_if(|test| load >= test.first_load || test.is_outdated_by(calls));
        let Some(mut test) = quota.test.take() else {
            // After a calm sample, the accepted calls may include a burst that the quota had saved.
            quota.test = (is_cut && quota.calm_samples == 0)
                .then(|| QuotaTest::from_load(now, rate_of(sample.sent, elapsed).into(), calls).paced());
            return None;
        };
        match test.check(now, load, calls) {
            Some(Finding::Unrelated(share)) => {
                (self.tested_at, self.rate, self.quota) = (Some(self.rate), clamped(test.first_load), None);
                return Some(share);
            }
            Some(Finding::DependsOnLoad) => {}
            None => quota.test = Some(test),
        }
        None
    }

    fn cut(&mut self, accepted: u32, is_renewed: bool) {
        let Some(quota) = &mut self.quota else { return };
        let rate = match is_renewed {
            true => percent_of(clamped(quota.windows.renew()), ABOVE_QUOTA),
            false => percent_of(accepted.min(self.rate), CUT_TO).max(self.rate / 4),
        };
        quota.calm_samples = 0;
        if !quota.test.is_some_and(|test| test.is_low(self.rate.into())) {
            self.rate = rate.max(RISE_MIN);
        }
    }

    fn raise(&mut self) {
        let mut percent = CLIMB_TO;
        if let Some(quota) = &mut self.quota {
            if quota.windows.is_untried() {
                return;
            }
            quota.calm_samples = quota.calm_samples.saturating_add(1);
            percent = percent.min(100 + (RISE << quota.calm_samples.saturating_sub(CALM_SAMPLES).min(5)));
        }
        self.rate = percent_of(self.rate, percent).saturating_add(RISE_MIN);
    }
}

impl Sample {
    fn of(totals: &Totals) -> Self {
        Self {
            sent: totals.granted,
            answered: totals.ended.all() - totals.ended.throttled,
            throttled: totals.ended.throttled,
        }
    }

    /// The throttled calls beyond this share and two standard deviations.
    fn beyond(self, share: Rate) -> u64 {
        let expected = self.sent.saturating_mul(share.ppm().into());
        self.throttled.saturating_sub((expected / 1_000 + 2 * expected.isqrt()).div_ceil(1_000))
    }
}

fn rate_of(calls: u64, time: Duration) -> u32 {
    clamped(calls * 1_000_000 / (time.as_millis() as u64).max(1))
}

fn percent_of(rate: u32, percent: u64) -> u32 {
    clamped(u64::from(rate) * percent / 100)
}

fn clamped(rate: u64) -> u32 {
    rate.try_into().unwrap_or(u32::MAX)
}

/// Clients report their jobs every second, but only when they make calls.
const JOBS_FOR: Duration = Duration::from_secs(60);

const FAILURES: u32 = 10;
const KEEPS_FAILING: Reason = Reason::Paced("calls keep failing");
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The shortest stop, and the longest pause of the trickle.
const STOP: Duration = Duration::from_millis(500);

const FIRST_RATE_MIN: u32 = 10_000;
const FIRST_QUOTA_MIN: u32 = 1_000;

/// Many quotas are renewed every second.
const SAMPLE: Duration = Duration::from_secs(1);
const SAMPLE_CALLS: u64 = 5;

/// The changes of the rate, in percent. Below a quota the rise is small, until `CALM_SAMPLES` samples without a cut
/// suggest that the quota has grown.
const CUT_TO: u64 = 85;
const CLIMB_TO: u64 = 150;
const RISE: u64 = 3;
const CALM_SAMPLES: u32 = 10;

/// A fixed part of each rise evens out the hosts that share a quota.
const RISE_MIN: u32 = 50;

/// What is left of a quota at its renewal is lost, so the rate is a little higher.
const ABOVE_QUOTA: u64 = 105;

const TOLERATED_FOR: Duration = Duration::from_secs(120);

/// How long a quota is kept while it delays no job.
const QUOTA_FOR: Duration = Duration::from_secs(10);
