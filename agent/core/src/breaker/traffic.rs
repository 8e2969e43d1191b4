//! Tracks whether a service has steady successes, and whether they continue.
//!
//! A share of failures cannot tell a dead service from one with a broken route, because retries raise it at will. The
//! time without a success can.
//!
//! Successes are steady after three seconds, after twenty of them, or once one follows a failure. A pause of ten seconds
//! ends that.

use std::time::Duration;

use crate::reason::Deferral;
use crate::time::MonoTime;

/// The calls since the last pause of [`PAUSE_MAX`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Traffic {
    called_at: MonoTime,
    pub(super) succeeded_at: MonoTime,
    /// When the first failure since the latest success began, or the time of that success if it is later.
    failing_since: Option<MonoTime>,
    /// The first and the latest of the failures since they last paused for [`BURST_PAUSE`].
    burst: [MonoTime; 2],
    /// The number of periods so far. A period begins with a success, and lasts until the first success after
    /// [`PERIOD`].
    periods: u8,
    period_began: MonoTime,
    period_successes: u32,
    successes: u32,
    /// The recent mean time between two successes, in microseconds.
    interval_us: u32,
    /// A bit for each of the last sixteen calls, set if it has failed. The lowest bit is the latest call.
    failed: u16,
    /// The same for *severe* failures, which concern every operation of the service.
    severe: u16,
    /// How long the latest timed success since the last trip took.
    pub(super) success_took: Option<Duration>,
}

impl Traffic {
    /// Records a call that is not a probe, before its outcome. After a pause, earlier calls no longer count.
    #[inline]
    pub(super) fn record_call(&mut self, now: MonoTime, took: Duration) {
        if now > self.called_at + PAUSE_MAX + took {
            *self = Self::default();
        }
        self.called_at = now;
    }

    #[inline]
    pub(super) fn record_successes(&mut self, now: MonoTime, calls: u32) {
        let least = if self.failing_since.take().is_some() { STEADY_SUCCESSES } else { 0 };
        (self.succeeded_at, self.successes) = (now, self.successes.saturating_add(calls).max(least));
        self.shift(calls);
        if self.periods == 0 || now >= self.period_began + PERIOD {
            self.begin_period(now);
        }
        self.period_successes = self.period_successes.saturating_add(calls);
    }

    pub(super) fn record_failure(&mut self, now: MonoTime, took: Duration, is_severe: bool) {
        self.failing_since.get_or_insert(now.before(took).max(self.succeeded_at));
        let [first, latest] = self.burst;
        self.burst = [if now.since(latest) < BURST_PAUSE { first } else { now }, now];
        self.shift(1);
        (self.failed, self.severe) = (self.failed | 1, self.severe | u16::from(is_severe));
    }

    /// Whether a failure would continue a short burst: failures come much faster than successes usually do, and
    /// successes go on. They would stop if the service had used up its calls for this second.
    pub(super) fn is_in_burst(&self, now: MonoTime) -> bool {
        let Some(usual) = self.time_of(1) else { return false };
        let [first, latest] = self.burst;
        let have_successes_stopped = self.failing_since.is_some_and(|since| now.since(since) >= usual * 2);
        now.since(first) < BURST_MAX && now.since(latest) < (usual / 2).min(BURST_PAUSE) && !have_successes_stopped
    }

    /// Resumes after a trip, which does not count as a pause. A service that `works_in_part` counts as steady at once.
    /// One that was not yet steady keeps its periods through a short trip, or a burst of failures each second would
    /// trip it forever.
    pub(super) fn resume(&mut self, now: MonoTime, works_in_part: bool) {
        let Self { succeeded_at, interval_us, periods, period_began, period_successes, successes, .. } = *self;
        let resumed = Self { called_at: now, succeeded_at, period_began: now, interval_us, ..Self::default() };
        *self = if works_in_part || self.has_lasted() {
            Self { periods: STEADY_PERIODS, ..resumed }
        } else if now.since(succeeded_at) < SILENCE {
            Self { periods, period_began, period_successes, successes, ..resumed }
        } else {
            resumed
        };
    }

    /// Starts from the successes in a saved window, and from whether one of them has followed a failure.
    pub(super) fn restore(&mut self, now: MonoTime, successes: u32, has_followed_failure: bool) {
        let successes = if has_followed_failure && successes > 0 { STEADY_SUCCESSES } else { successes };
        *self = Self {
            called_at: now,
            succeeded_at: now,
            successes,
            success_took: Some(Duration::ZERO),
            ..Self::default()
        };
    }

    pub(super) fn is_steady(&self) -> bool {
        self.has_lasted() || self.successes >= STEADY_SUCCESSES
    }

    /// Whether successes have come for seconds, so that further calls can be expected.
    pub(super) fn has_lasted(&self) -> bool {
        self.periods >= STEADY_PERIODS
    }

    /// Whether the successes were steady, and have not stopped.
    pub(super) fn is_served(&self, now: MonoTime) -> bool {
        self.is_steady() && self.silence(now).is_none() && now.since(self.called_at) <= PAUSE_MAX
    }

    /// Returns how long calls have only failed, once that is long enough to say that the successes have stopped.
    pub(super) fn silence(&self, now: MonoTime) -> Option<Deferral> {
        let limit = self.success_gap().unwrap_or_default().max(SILENCE);
        let lasted = now.since(self.failing_since?);
        (lasted >= limit).then_some(Deferral::Silence { lasted, limit })
    }

    /// The longest pause between two successes that chance explains, if their rate is known.
    pub(super) fn success_gap(&self) -> Option<Duration> {
        self.time_of(MISSED_SUCCESSES).map(|gap| gap.min(SILENCE_MAX))
    }

    /// Whether at least half of the failures among the latest calls were severe.
    pub(super) fn fails_severely(&self) -> bool {
        self.severe != 0 && self.severe.count_ones() * 2 >= self.failed.count_ones()
    }

    /// Returns the outcomes of the latest calls from their first failure on, in order. A failure is `true`.
    pub(super) fn latest(&self) -> impl Iterator<Item = bool> + use<> {
        let failed = self.failed;
        (0..u16::BITS - failed.leading_zeros()).rev().map(move |age| failed >> age & 1 == 1)
    }

    /// The time that this many successes usually take, if it is known.
    pub(super) fn time_of(&self, calls: u32) -> Option<Duration> {
        (self.interval_us > 0).then(|| Duration::from_micros(self.interval_us.into()) * calls)
    }

    #[inline]
    fn shift(&mut self, calls: u32) {
        [self.failed, self.severe] = [self.failed, self.severe].map(|bits| bits.unbounded_shl(calls));
    }

    #[cold]
    fn begin_period(&mut self, now: MonoTime) {
        if let Some(interval) = now.since(self.period_began).checked_div(self.period_successes) {
            let latest = u32::try_from(interval.as_micros()).unwrap_or(u32::MAX).max(1);
            self.interval_us = if self.interval_us == 0 { latest } else { self.interval_us.midpoint(latest) };
        }
        (self.periods, self.period_began, self.period_successes) = (self.periods.saturating_add(1), now, 0);
    }
}

/// Successes have stopped when calls have only failed for this long. At two random successes a second, chance explains
/// that once in three hours.
pub(super) const SILENCE: Duration = Duration::from_secs(5);

/// Where successes are rarer, the silence must last as long as this many of them usually take, up to [`SILENCE_MAX`].
const MISSED_SUCCESSES: u32 = 8;
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(15);

/// A handful of successes shows nothing, so a test that follows them with failures still sees a trip at once.
const STEADY_SUCCESSES: u32 = 20;
const STEADY_PERIODS: u8 = 4;
const PERIOD: Duration = Duration::from_secs(1);

/// Failures that last longer than [`BURST_MAX`] may be those of an overload. [`BURST_PAUSE`] is longer than the gaps
/// between such failures, and shorter than the pause of a job that runs twice a second.
const BURST_MAX: Duration = Duration::from_millis(500);
const BURST_PAUSE: Duration = Duration::from_millis(300);

const PAUSE_MAX: Duration = Duration::from_secs(10);
