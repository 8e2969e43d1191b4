//! A ramp's baseline: what the service does when load is not the cause.
//!
//! **Latency.** The probes give the first estimate, but all three may have been slow, and a high estimate hides a
//! queue. So the ramp's first calls refine it, here and on all other hosts. But hosts differ: one is farther away,
//! another sends heavier requests, a third lies. So the baseline is never below the fastest local call, whatever peers
//! report, nor below the latency before the outage. It rises only by a test: if cutting the level by half has not
//! changed the latency, there is no queue. So an overload never becomes the baseline, however long it lasts.
//!
//! **Failures.** The rate starts at what Closed tolerated before the trip, and is learned only at a low share. Failures that appear at a higher one lower the share, until they
//! either stop or are learned. That estimate rests on few calls, so the service's usual rate is accepted too.

use std::time::Duration;

use super::{DELAY_TARGET, Delays, Level, RampStart};
use crate::policy::Rate;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RampBaseline {
    /// The estimated latency; zero if unknown.
    time: Duration,
    /// The lowest estimate accepted.
    least: Duration,
    /// The latency of the fastest local call.
    fastest: Duration,
    /// That of the latest one.
    pub(super) newest: Duration,
    /// The number of successful local calls.
    calls: u32,
    /// The pooled calls and failures at a low share, in thousandths. Older ones fade.
    light: (u64, u64),
    /// The same for the latest stage, with earlier calls added if it had few.
    latest: (u64, u64),
    /// The failure rate well before the trouble.
    usual: Rate,
    test: Option<DelayTest>,
}

/// The latency of successful calls since the delay exceeded its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct DelayTest {
    /// The level at that time.
    from: Level,
    is_cut: bool,
    before_cut: Mean,
    after_cut: Mean,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Mean {
    sum: Duration,
    calls: u32,
}

impl RampBaseline {
    /// Starts from the latency of the probes and that from before the outage. Probes have the service to themselves,
    /// and a service that always handles many calls at once takes longer for each.
    ///
    /// If other pools may have loaded the service first, no call since the outage shows its latency without a queue.
    pub(super) fn of(start: &RampStart) -> Self {
        let RampStart { baseline: probes, before, failing, .. } = *start;
        // The faster calls may be cache hits. The limit on calls in flight must leave room for the other calls.
        let before = before.max(start.usual_p90 / 2);
        let is_loaded = start.is_shared && !before.is_zero();
        Self {
            time: if is_loaded { before } else { probes.max(before) },
            least: if before.is_zero() { probes / 2 } else { before },
            fastest: if is_loaded { before } else { Duration::MAX },
            newest: Duration::ZERO,
            calls: 0,
            light: remembered(failing),
            latest: (0, 0),
            usual: start.usually_failing,
            test: None,
        }
    }

    pub(super) fn time(self) -> Duration {
        if self.calls < OWN_MIN { self.time } else { self.time.max(self.fastest * 13 / 10) }
    }

    /// Records the pooled calls of a stage.
    pub(super) fn see(&mut self, all: Delays) {
        let (calls, failed) = (u64::from(all.calls()) * CALL, u64::from(all.failed.min(all.calls())) * CALL);
        // Without calls the sample fades, so that old failures do not hold an idle ramp.
        let kept = if calls == 0 { self.latest.0 * 3 / 4 } else { self.latest.0.min(SAMPLE.saturating_sub(calls)) };
        self.latest = (calls + kept, failed + (self.latest.1 * kept).checked_div(self.latest.0).unwrap_or(0));
    }

    /// Whether more of the latest calls fail than the baseline, a margin and chance explain. One failure is always
    /// chance.
    pub(super) fn is_exceeded(self) -> bool {
        let rate = Rate::of(self.light.1, self.light.0).unwrap_or_default();
        let calls = self.latest.0 / CALL;
        // The standard deviations of these failures, and at most that of the learned rate, in millionths.
        let deviation = |rate: Rate| (calls * u64::from(rate.times(rate.rest()).ppm())).isqrt() * 1_000;
        let error = if self.light.1 == 0 { 0 } else { 500_000_000 / (self.light.0 * 1_000).isqrt().max(1) };
        let most = (u64::from(rate.ppm() + MARGIN.ppm()) + error) * calls + deviation(rate);
        let most_usual = u64::from(self.usual.ppm() + MARGIN.ppm()) * calls + 2 * deviation(self.usual);
        self.latest.1.saturating_sub(CALL) * 1_000 > most.max(most_usual)
    }

    /// Whether the failure rate of the latest calls is close to the baseline.
    pub(super) fn is_restored(self) -> bool {
        let rate = |(calls, failed): (u64, u64)| Rate::of(failed, calls).unwrap_or_default().ppm();
        self.latest.0 < CALL || rate(self.latest) <= rate(self.light).max(self.usual.ppm()) + MARGIN.ppm() / 3
    }

    /// Adds the pooled calls of a stage at a low share to the failure rate.
    pub(super) fn learn_failures(&mut self, all: Delays) {
        let quarters = if self.light.0 > LIGHT_MEMORY { 3 } else { 4 };
        let faded = |sum: u64, more: u32| sum * quarters / 4 + u64::from(more) * CALL;
        self.light = (faded(self.light.0, all.calls()), faded(self.light.1, all.failed));
    }

    /// Forgets the usual rate. It may have consisted of throttled calls, which depend on load.
    pub(super) fn doubt_usual_failures(&mut self) {
        self.usual = Rate::default();
    }

    /// Takes a failure rate that does not depend on load as the baseline.
    pub(super) fn accept_failures(&mut self, rate: Rate) {
        self.light = remembered(rate);
    }

    /// Records the latency of a successful local call. `is_quiet` means that the ramp is in its first stages.
    pub(super) fn took(&mut self, time: Duration, is_quiet: bool) {
        (self.fastest, self.newest) = (self.fastest.min(time), time);
        self.calls = self.calls.saturating_add(1);
        if is_quiet {
            self.lower_to(time * FASTEST_OF_MANY / 10);
        }
        if let Some(test) = &mut self.test {
            let mean = if test.is_cut { &mut test.after_cut } else { &mut test.before_cut };
            *mean = Mean { sum: mean.sum.saturating_add(time), calls: mean.calls.saturating_add(1) };
        }
    }

    /// Raises the estimate to at least `time`, for good.
    pub(super) fn raise_to(&mut self, time: Duration) {
        (self.time, self.least) = (self.time.max(time), self.least.max(time));
    }

    /// Lowers the estimate to `time`, but not below `least`.
    pub(super) fn lower_to(&mut self, time: Duration) {
        if !time.is_zero() && (self.time.is_zero() || time < self.time) {
            self.time = time.max(self.least);
        }
    }

    /// Continues the test for a queue at each decision, while calls are delayed but succeed. Returns whether it has
    /// found none, and raised the baseline.
    pub(super) fn test_delay(&mut self, level: Level, all: Delays, fails: bool) -> bool {
        let begun = DelayTest { from: level, is_cut: false, before_cut: Mean::default(), after_cut: Mean::default() };
        // The delay of one stage is noisy, and cuts leave few calls to measure it. Neither may end the test.
        let kept = self.test.filter(|_| !all.is_relieved());
        let Some(mut test) = kept.or((all.delay() >= DELAY_TARGET).then_some(begun)).filter(|_| !fails) else {
            self.test = None;
            return false;
        };
        test.is_cut |= level.ppm() <= test.from.ppm() / 2;
        let means = test.before_cut.value().zip(test.after_cut.value());
        self.test = Some(test).filter(|test| test.after_cut.value().is_none());
        let unchanged = means.filter(|(before, after)| (*before * 4 / 5..*before * 5 / 4).contains(after));
        let Some((_, latency)) = unchanged else { return false };
        (self.time, self.least) = (latency, latency);
        true
    }
}

/// Returns calls and failures that stand for a known failure rate.
fn remembered(rate: Rate) -> (u64, u64) {
    if rate == Rate::default() { (0, 0) } else { (LIGHT_MEMORY, LIGHT_MEMORY * u64::from(rate.ppm()) / 1_000_000) }
}

impl Mean {
    fn value(self) -> Option<Duration> {
        (self.calls >= OWN_MIN).then(|| self.sum / self.calls)
    }
}

/// The ratio of the typical latency to the fastest of a few dozen calls, in tenths.
const FASTEST_OF_MANY: u32 = 18;

/// Fewest local calls for their latency to count: one or two may be slow by chance.
const OWN_MIN: u32 = 3;

/// One call, in thousandths.
const CALL: u64 = 1_000;

/// Fewest calls whose failures are compared with the baseline.
const SAMPLE: u64 = 12 * CALL;

/// The calls at a low share above which older ones fade.
const LIGHT_MEMORY: u64 = 16 * CALL;

/// How far the failure rate may exceed the baseline.
const MARGIN: Rate = Rate::percent(15);
