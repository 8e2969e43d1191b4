//! Recognizes a quota: for seconds, the service answers a part of the calls and throttles the rest.

use std::time::Duration;

use crate::policy::Rate;
use crate::time::MonoTime;

/// A period with throttled calls, judged in samples of a second or more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Throttling {
    sample_began: MonoTime,
    calls: u64,
    throttled: u64,
    /// The consecutive samples that look like a quota, and those without a throttled call.
    partial: u32,
    clean: u32,
    /// The throttled share of the last sample, unless it is negligible or total.
    pub(super) share: Option<Rate>,
    pub(super) quota_since: Option<MonoTime>,
    /// Whether a ramp has run in this period. If that has ended, throttling does not depend on load.
    pub(super) is_tested: bool,
}

impl Throttling {
    /// Begins, continues or ends the period with answered or throttled calls.
    #[inline]
    pub(super) fn record(period: &mut Option<Box<Self>>, now: MonoTime, calls: u32, is_throttled: bool) {
        if is_throttled {
            period.get_or_insert_with(|| Box::new(Self { sample_began: now, ..Self::default() })).throttled +=
                u64::from(calls);
        }
        let Some(this) = period else { return };
        this.calls += u64::from(calls);
        if this.calls >= SAMPLE_CALLS && now.since(this.sample_began) >= SAMPLE_TIME {
            this.end_sample(now);
            period.take_if(|this| this.clean >= SAMPLES);
        }
    }

    fn end_sample(&mut self, now: MonoTime) {
        let share = Rate::of(self.throttled, self.calls).unwrap_or_default();
        self.partial = if (SHARE_MIN..Rate::ALL).contains(&share) { self.partial.saturating_add(1) } else { 0 };
        self.clean = if self.throttled == 0 { self.clean + 1 } else { 0 };
        self.share = Some(share).filter(|share| (NEGLIGIBLE..Rate::ALL).contains(share));
        self.quota_since = (self.partial >= SAMPLES).then(|| self.quota_since.unwrap_or(now));
        (self.sample_began, self.calls, self.throttled) = (now, 0, 0);
    }
}

const SAMPLE_TIME: Duration = Duration::from_secs(1);
const SAMPLE_CALLS: u64 = 20;
const SAMPLES: u32 = 3;
const NEGLIGIBLE: Rate = Rate::percent(10);

/// A ramp tolerates 15 % of failures, so it would gain little below this.
pub const SHARE_MIN: Rate = Rate::percent(25);
