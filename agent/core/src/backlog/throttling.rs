//! Recognizes a possible quota: for seconds, the service answers a part of the calls and throttles the rest.
//!
//! The service may instead throttle one user or model at any load, and only sending less can tell the two apart. That
//! test loses a few good calls if there is no quota, so it waits until those are a small part of all calls.
//!
//! The test comes after 5 s if the cluster has 18 successes a second, and otherwise after about 360 successes.
//!
//! A test that finds no quota costs about ten good calls, and the next one comes 20 s to 5 min later. A 503, or its
//! equivalent in gRPC or SQL, counts as throttled only while the breaker tolerates failures that would have tripped it.

use std::time::Duration;

use crate::policy::Rate;
use crate::time::MonoTime;

/// A period with throttled calls, judged in samples of a second or more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Throttling {
    pub(super) began: MonoTime,
    sample_began: MonoTime,
    sample: Calls,
    /// The earlier samples, each with three quarters of the weight of the next.
    recent: Calls,
    /// The consecutive samples that look like a quota, and those without a throttled call.
    partial: u32,
    clean: u32,
    /// When the samples that look like a quota began.
    partial_since: MonoTime,
    is_throttling: bool,
    /// When an answer last followed a throttled call.
    renewed_at: MonoTime,
    tested_at: Option<MonoTime>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Calls {
    all: u64,
    throttled: u64,
}

impl Throttling {
    /// Begins, continues or ends the period with answered or throttled calls.
    #[inline]
    pub(super) fn record(period: &mut Option<Box<Self>>, now: MonoTime, calls: u32, is_throttled: bool) {
        if is_throttled {
            let begin = || Box::new(Self { began: now, sample_began: now, partial_since: now, ..Self::default() });
            period.get_or_insert_with(begin).sample.throttled += u64::from(calls);
        }
        let Some(this) = period else { return };
        this.sample.all += u64::from(calls);
        if std::mem::replace(&mut this.is_throttling, is_throttled) && !is_throttled {
            this.renewed_at = now;
        }
        // Only an answer ends a sample, so that a whole outage is just one.
        if !is_throttled && this.sample.all >= SAMPLE_CALLS && now.since(this.sample_began) >= SAMPLE_TIME {
            this.end_sample(now);
            period.take_if(|this| this.clean >= SAMPLES);
        }
    }

    /// Returns since when calls are throttled, if a test may begin now. An exhausted quota throttles at any load, so a
    /// test begins just after the quota is renewed. `answer_rate` is the number of answers a second on all hosts
    /// together.
    pub(super) fn test_due(&self, now: MonoTime, answer_rate: u32) -> Option<MonoTime> {
        let expected = now.since(self.partial_since).max(EXPECTED_LENGTH).as_secs().saturating_mul(answer_rate.into());
        let has_lasted = self.partial >= SAMPLES && now.since(self.partial_since) >= RATE_TIME;
        (has_lasted && expected >= ANSWERS_PER_TEST && now.since(self.renewed_at) < JUST_RENEWED)
            .then_some(self.partial_since)
    }

    /// The recent share of throttled calls, unless it is negligible or has just been tested. The wait between tests
    /// doubles.
    pub(super) fn untested_share(&self, now: MonoTime) -> Option<Rate> {
        let is_untested =
            self.tested_at.is_none_or(|at| now.since(at) >= at.since(self.began).clamp(EXPECTED_LENGTH, RETEST_BY));
        let share = Rate::of(self.recent.throttled + self.sample.throttled, self.recent.all + self.sample.all)?;
        (is_untested && self.recent.all > 0 && (NEGLIGIBLE..Rate::ALL).contains(&share)).then_some(share)
    }

    /// Records that a ramp is acting on the throttled calls.
    pub(super) fn note_tested(&mut self, now: MonoTime) {
        (self.tested_at, self.partial, self.partial_since) = (Some(now), 0, now);
    }

    fn end_sample(&mut self, now: MonoTime) {
        let Calls { all, throttled } = std::mem::take(&mut self.sample);
        self.recent =
            Calls { all: self.recent.all * 3 / 4 + all, throttled: self.recent.throttled * 3 / 4 + throttled };
        if throttled > 0 && SHARE_MIN.is_reached_by(self.recent.throttled, self.recent.all) {
            self.partial = self.partial.saturating_add(1);
        } else {
            (self.partial, self.partial_since) = (0, now);
        }
        self.clean = if throttled == 0 { self.clean + 1 } else { 0 };
        self.sample_began = now;
    }
}

const SAMPLE_TIME: Duration = Duration::from_secs(1);
const SAMPLE_CALLS: u64 = 20;
const SAMPLES: u32 = 3;
const NEGLIGIBLE: Rate = Rate::percent(10);

/// The lowest share of throttled calls that looks like a quota. A ramp tolerates 15 % of failures, so it would gain
/// little below this.
pub const SHARE_MIN: Rate = Rate::percent(25);

/// A test needs this many answered calls on all hosts, if the throttling lasts at least the expected time.
const ANSWERS_PER_TEST: u64 = 360;
const EXPECTED_LENGTH: Duration = Duration::from_secs(20);

/// The rate of answers is measured over this time. Any earlier, it would include answers from before the throttling.
const RATE_TIME: Duration = Duration::from_millis(4_500);

/// The longest wait between two tests.
const RETEST_BY: Duration = Duration::from_secs(300);

const JUST_RENEWED: Duration = Duration::from_millis(50);
