//! Delays the calls of jobs where the breaker still allows them. A delay loses no call, so it needs less evidence than a
//! rejection.
//!
//! - After ten failures in a row, jobs send only a trickle until a call is answered.
//! - After a stop of half a second, for any cause, their rate climbs as in a ramp.
//! - When calls are throttled, the host's rate falls below what the service has accepted, and then rises slowly. Other
//!   calls use that rate up, but are never refused. If the cuts do not help, that share of throttling is tolerated.

use std::time::Duration;

use crate::calls::token_bucket::TokenBucket;
use crate::calls::totals::Totals;
use crate::outcome::Outcome;
use crate::policy::Rate;
use crate::reason::Reason;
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
    before_sample: Calls,
    /// The rate of the previous sample, without its throttled calls.
    accepted: u32,
    /// The share that is throttled at any rate, and until when that applies.
    tolerated: (Rate, MonoTime),
    limit: Option<RateLimit>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Calls {
    sent: u64,
    throttled: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct RateLimit {
    rate: u32,
    bucket: TokenBucket,
    /// When a job was last refused.
    needed_at: MonoTime,
    /// `None` while the rate climbs.
    quota: Option<Quota>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Quota {
    /// The consecutive samples without a cut, and with one.
    calm_samples: u32,
    cuts: u32,
    /// The cuts less the rises, in percent, and the calls since that was zero.
    decline: u64,
    calls: Calls,
}

impl JobPace {
    /// Records that a client makes calls for a job.
    pub fn note_job(&mut self, now: MonoTime, totals: &Totals) {
        if now >= self.has_jobs_until {
            *self = Self { sample_began: now, before_sample: Calls::of(totals), ..Self::default() };
        }
        self.has_jobs_until = now + JOBS_FOR;
    }

    /// Whether the agent must see each call.
    pub fn is_active(&self) -> bool {
        self.limit.is_some() || self.failures >= FAILURES
    }

    /// Why the next call of a job is not due yet.
    pub fn delay(&self, now: MonoTime) -> Option<Reason> {
        let pause = (now.since(self.failing_since) / 4).clamp(PAUSE_MIN, STOP);
        if self.failures >= FAILURES && now < self.last_sent + pause {
            return Some(Reason::Paced("calls keep failing"));
        }
        let limit = self.limit.filter(|limit| !limit.bucket.allows(false))?;
        Some(Reason::Paced(if limit.quota.is_some() { "calls were throttled" } else { "they are resuming" }))
    }

    /// Records a job's refusal. `stopped_since` is set unless the cause is a lack of capacity.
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

    pub fn ended(&mut self, now: MonoTime, outcome: Outcome, calls: u32) {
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
        self.limit.take_if(|limit| now.since(limit.needed_at) > if limit.quota.is_some() { QUOTA_FOR } else { SAMPLE });
        self.end_sample_if_due(now, Calls::of(totals));
        if let Some(limit) = &mut self.limit {
            limit.bucket.fill(now, limit.rate);
        }
    }

    fn end_sample_if_due(&mut self, now: MonoTime, totals: Calls) {
        let (sent, elapsed) = (totals.sent.saturating_sub(self.before_sample.sent), now.since(self.sample_began));
        let calls = Calls { sent, throttled: totals.throttled.saturating_sub(self.before_sample.throttled) };
        let excess = calls.beyond(if now < self.tolerated.1 { self.tolerated.0 } else { Rate::default() });
        let length = if self.limit.is_some_and(|limit| limit.quota.is_none()) { DWELL } else { SAMPLE };
        let is_due = match excess {
            0 => elapsed >= length,
            _ if self.limit.is_none() && excess >= SAMPLE_CALLS => true,
            _ => elapsed >= length && sent >= SAMPLE_CALLS && sent > calls.throttled,
        };
        if !is_due {
            return;
        }
        // The first throttled call may be chance.
        let accepted = sent.saturating_sub(calls.throttled.saturating_sub(1));
        let accepted = clamped(accepted * 1_000_000 / elapsed.max(length).as_millis() as u64);
        if excess > 0 {
            self.cut(now, calls, accepted);
        } else if let Some(limit) = self.limit.as_mut().filter(|limit| sent > 0 && limit.needed_at >= self.sample_began)
        {
            limit.raise(calls);
        }
        (self.sample_began, self.before_sample, self.accepted) = (now, totals, accepted);
    }

    fn cut(&mut self, now: MonoTime, calls: Calls, accepted: u32) {
        let Some(RateLimit { rate, quota: Some(quota), .. }) = &mut self.limit else {
            let rate = percent_of(accepted.max(self.accepted), CUT_TO).max(FIRST_QUOTA_MIN);
            self.limit =
                Some(RateLimit { rate, needed_at: now, quota: Some(Quota::default()), ..RateLimit::default() });
            return;
        };
        let before = std::mem::replace(rate, percent_of(accepted, CUT_TO).max(*rate / 4).max(RISE_MIN));
        quota.record(calls, u64::from(*rate) * 100 / u64::from(before));
        (quota.calm_samples, quota.cuts) = (0, quota.cuts + 1);
        if quota.decline >= DECLINE_MAX || quota.cuts >= CUTS_MAX {
            self.tolerated =
                (Rate::of(quota.calls.throttled, quota.calls.sent).unwrap_or_default(), now + TOLERATED_FOR);
            self.limit = self.limit.map(|limit| RateLimit { quota: None, ..limit });
        }
    }
}

impl RateLimit {
    fn raise(&mut self, calls: Calls) {
        let mut percent = CLIMB_TO;
        if let Some(quota) = &mut self.quota {
            (quota.calm_samples, quota.cuts) = (quota.calm_samples.saturating_add(1), 0);
            percent = percent.min(100 + (RISE << quota.calm_samples.saturating_sub(CALM_SAMPLES).min(5)));
            quota.record(calls, percent);
        }
        self.rate = percent_of(self.rate, percent).saturating_add(RISE_MIN);
    }
}

impl Quota {
    /// Records a sample after which the rate changed to this `percent`. One large cut only corrects an estimate.
    fn record(&mut self, calls: Calls, percent: u64) {
        let earlier = if self.decline == 0 && self.cuts == 0 { Calls::default() } else { self.calls };
        self.calls = Calls { sent: earlier.sent + calls.sent, throttled: earlier.throttled + calls.throttled };
        self.decline = (self.decline + 100).saturating_sub(percent.max(80));
    }
}

impl Calls {
    fn of(totals: &Totals) -> Self {
        Self { sent: totals.granted, throttled: totals.ended.throttled }
    }

    /// The throttled calls beyond this share and two standard deviations.
    fn beyond(self, share: Rate) -> u64 {
        let expected = self.sent.saturating_mul(share.ppm().into());
        self.throttled.saturating_sub((expected / 1_000 + 2 * expected.isqrt()).div_ceil(1_000))
    }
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
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The shortest stop, and the longest pause of the trickle.
const STOP: Duration = Duration::from_millis(500);

const FIRST_RATE_MIN: u32 = 10_000;
const FIRST_QUOTA_MIN: u32 = 1_000;

/// Many quotas are renewed every second.
const SAMPLE: Duration = Duration::from_secs(1);
const SAMPLE_CALLS: u64 = 5;

/// In percent. Below a quota the rise is small, until so many calm samples suggest that the quota has grown.
const CUT_TO: u64 = 85;
const CLIMB_TO: u64 = 150;
const RISE: u64 = 3;
const CALM_SAMPLES: u32 = 10;

/// A fixed part of each rise evens out the hosts that share a quota.
const RISE_MIN: u32 = 50;

/// Either shows that sending less does not help.
const DECLINE_MAX: u64 = 75;
const CUTS_MAX: u32 = 5;
const TOLERATED_FOR: Duration = Duration::from_secs(120);

/// How long a quota is kept while it delays no job.
const QUOTA_FOR: Duration = Duration::from_secs(10);
