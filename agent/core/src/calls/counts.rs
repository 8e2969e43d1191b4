//! The values that a window adds up: a [`Sample`] for each call, and sums of samples.
//!
//! A count window keeps the last N samples, so a sample has only what a condition can test, in twenty bytes. Sums are
//! 64 bits wide, and every counter of a sample is subtracted when it leaves the window. (resilience4j once forgot one
//! when a bucket was reused, and reported negative counts.)

use std::borrow::Cow;
use std::time::Duration;

use super::spans::Span;
use crate::outcome::{Call, Cause, Kind, Origin, Outcome};
use crate::policy::{Policy, SEGMENTS_BELOW_MAX, WindowShape};
use crate::time::MonoTime;

/// One counted call, or several identical ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    flags: u8,
    /// An index into the policy's conditions by kind, or [`NO_KIND`].
    kind: u8,
    /// The number of calls that the sample represents.
    calls: u16,
    /// Microseconds, or [`NO_DURATION`].
    duration_us: u32,
    pub lineage: Lineage,
}

/// The serial numbers of the children through which a call came, nearest child first, or 0 for none. A serial number is
/// never reused.
pub type Lineage = [u32; SEGMENTS_BELOW_MAX];

/// What a reported call means to a breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Classified {
    Counts(Sample),
    /// Not counted in any window, but the service did answer.
    Answered,
    /// The call did not happen, or its outcome is unknown. The permit is released.
    Nowhere,
    /// The caller is gone. A probe counts as failed; any other call is not counted.
    Vanished(Lineage),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub total: u64,
    /// Failures, timeouts and throttled calls.
    pub failed: u64,
    /// Calls that took longer than `slow_call_duration`.
    pub slow: u64,
    pub timeouts: u64,
    /// Failed calls that were the host's own fault.
    pub host_faults: u64,
    /// Calls whose duration is known.
    pub timed: u64,
    /// The sum of these durations in microseconds.
    pub duration_us: u64,
}

/// Counts, and one counter for each kind of failure with conditions of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    counts: Counts,
    kinds: Box<[u64]>,
    /// The slow calls and all calls, if some of them are still in flight.
    slow_share: Option<(u64, u64)>,
}

/// A run of consecutive failures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Streak {
    /// Changes whenever the streak ends.
    pub serial: u64,
    pub failures: u64,
    pub latest: MonoTime,
    /// Changes whenever the window is emptied.
    pub window_serial: u64,
}

impl Streak {
    pub fn end(&mut self) {
        if self.failures > 0 {
            self.failures = 0;
            self.serial += 1;
        }
    }
}

impl Sample {
    /// Classifies `call` under `policy`.
    pub fn judge(policy: &Policy, call: &Call) -> Classified {
        let outcome = policy.classify(call);
        let mut flags = match outcome {
            Outcome::Ignored if call.cause().is_none_or(Cause::is_answer) => return Classified::Answered,
            // Abandoned calls that count as timeouts were reclassified earlier, by `AnswerTimes`.
            Outcome::Ignored | Outcome::Cancelled | Outcome::Abandoned => return Classified::Nowhere,
            Outcome::Success => 0,
            Outcome::Failure => FAILED,
            Outcome::Timeout => FAILED | TIMED_OUT,
            Outcome::Throttled => FAILED | SOFT,
        };
        if flags & FAILED != 0 && call.origin == Origin::Host {
            flags |= HOST_FAULT;
        }
        if flags & FAILED != 0 && call.cause().is_some_and(Cause::is_unreachable) && !call.may_have_lost_connection() {
            flags |= UNREACHABLE;
        }
        if call.duration.is_some_and(|took| took > policy.conditions.slow_call_duration) {
            flags |= SLOW;
        }
        let kind = if flags & FAILED == 0 { NO_KIND } else { kind_index(policy, call) };
        let duration_us = call.duration.map_or(NO_DURATION, clamp_us);
        Classified::Counts(Self { flags, kind, calls: 1, duration_us, lineage: Lineage::default() })
    }

    /// Returns the sample of a probe whose lease has expired: a failure of unknown duration.
    pub fn lease_over(lineage: Lineage) -> Self {
        Self { flags: FAILED, kind: NO_KIND, calls: 1, duration_us: NO_DURATION, lineage }
    }

    pub fn times(self, calls: u16) -> Self {
        Self { calls, ..self }
    }

    /// Marks a call whose position among the others is unknown.
    pub fn unordered(self) -> Self {
        Self { flags: self.flags | UNORDERED, ..self }
    }

    pub fn calls(self) -> u32 {
        self.calls.into()
    }

    /// Its calls, and how many of them failed.
    pub fn span(self) -> Span {
        Span { calls: self.calls(), failed: if self.is_failure() { self.calls() } else { 0 } }
    }

    pub fn is_failure(self) -> bool {
        self.has(FAILED)
    }

    pub fn is_throttled(self) -> bool {
        self.has(SOFT)
    }

    pub fn is_timeout(self) -> bool {
        self.has(TIMED_OUT)
    }

    /// Whether it is a failure by the host's own fault, which says nothing about the service.
    pub fn is_host_fault(self) -> bool {
        self.has(HOST_FAULT)
    }

    /// Whether it is a failure that did not reach the service.
    pub fn is_unconnected(self) -> bool {
        self.has(UNREACHABLE | HOST_FAULT)
    }

    pub fn duration(self) -> Option<Duration> {
        (self.duration_us != NO_DURATION).then(|| Duration::from_micros(self.duration_us.into()))
    }

    /// Whether it extends a failure streak. A throttled or unordered call leaves the streak unchanged.
    pub fn extends_streak(self) -> bool {
        self.flags & (FAILED | SOFT | UNORDERED) == FAILED
    }

    fn has(self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}

impl Counts {
    /// The mean duration of the calls whose duration is known.
    pub fn average(&self) -> Option<Duration> {
        self.duration_us.checked_div(self.timed).map(Duration::from_micros)
    }

    /// Returns samples that reproduce these counts. Which of the slow calls failed is not preserved.
    pub fn samples(&self) -> impl Iterator<Item = Sample> + use<> {
        let Self { total, failed, slow, timeouts, host_faults, .. } = *self;
        let duration_us = self.average().map_or(NO_DURATION, clamp_us);
        let kept = total.min(KEPT_MAX);
        (0..kept).map(move |n| {
            let if_it = |part: u64, flag: u8| if n * total < part * kept { flag } else { 0 };
            let flags =
                if_it(failed, FAILED) | if_it(timeouts, TIMED_OUT) | if_it(host_faults, HOST_FAULT) | if_it(slow, SLOW);
            Sample { flags, kind: NO_KIND, calls: 1, duration_us, lineage: Lineage::default() }
        })
    }

    fn add(&mut self, sample: Sample) {
        let calls = u64::from(sample.calls);
        let if_it = |flag| if sample.has(flag) { calls } else { 0 };
        self.total += calls;
        self.failed += if_it(FAILED);
        self.slow += if_it(SLOW);
        self.timeouts += if_it(TIMED_OUT);
        self.host_faults += if_it(HOST_FAULT);
        if sample.duration_us != NO_DURATION {
            self.timed += calls;
            self.duration_us += calls * u64::from(sample.duration_us);
        }
    }

    /// Subtracts counts that were added before, so no counter can underflow.
    fn subtract(&mut self, other: &Self) {
        self.total -= other.total;
        self.failed -= other.failed;
        self.slow -= other.slow;
        self.timeouts -= other.timeouts;
        self.host_faults -= other.host_faults;
        self.timed -= other.timed;
        self.duration_us -= other.duration_us;
    }
}

impl Tally {
    pub fn new(kinds: usize) -> Self {
        Self { counts: Counts::default(), kinds: vec![0; kinds].into(), slow_share: None }
    }

    pub fn counts(&self) -> &Counts {
        &self.counts
    }

    /// Adds slow calls that are still in flight, to the slow share alone. In a count window they displace other calls.
    #[inline]
    pub fn with_slow(&self, in_flight: u64, policy: &Policy) -> Cow<'_, Self> {
        if in_flight == 0 {
            return Cow::Borrowed(self);
        }
        let Counts { slow, total, .. } = self.counts;
        let kept = match policy.window {
            WindowShape::Count { size } => total.min((size as u64).saturating_sub(in_flight)),
            WindowShape::Time { .. } => total,
        };
        let slow = slow.saturating_sub(total - kept);
        Cow::Owned(Self { slow_share: Some((slow + in_flight, kept + in_flight)), ..self.clone() })
    }

    /// Returns the slow calls and all calls.
    pub fn slow_share(&self) -> (u64, u64) {
        self.slow_share.unwrap_or((self.counts.slow, self.counts.total))
    }

    pub fn of_kind(&self, index: usize) -> u64 {
        self.kinds.get(index).copied().unwrap_or(0)
    }

    /// Adds the calls that the sample represents.
    pub fn add(&mut self, sample: Sample) {
        self.counts.add(sample);
        if let Some(count) = self.kinds.get_mut(usize::from(sample.kind)) {
            *count += u64::from(sample.calls);
        }
    }

    /// Removes a sample that was added before.
    pub fn take(&mut self, sample: Sample) {
        let mut one = Counts::default();
        one.add(sample);
        self.counts.subtract(&one);
        if let Some(count) = self.kinds.get_mut(usize::from(sample.kind)) {
            *count -= u64::from(sample.calls);
        }
    }

    /// Takes away sums that were added before.
    pub fn subtract(&mut self, other: &Self) {
        self.counts.subtract(&other.counts);
        for (mine, theirs) in self.kinds.iter_mut().zip(&other.kinds) {
            *mine -= theirs;
        }
    }

    pub fn clear(&mut self) {
        self.counts = Counts::default();
        self.kinds.fill(0);
    }
}

/// Returns the index of the most specific of the policy's kinds that matches the call. For example, a refused
/// connection counts under its own kind if that has a condition, and not under `connect`.
fn kind_index(policy: &Policy, call: &Call) -> u8 {
    let kinds = &policy.conditions.kinds;
    let meant = kinds.iter().enumerate().filter(|(_, condition)| call.is_of(&condition.kind));
    // A match by cause is more specific than a match by class.
    let by_cause = |kind: &Kind| call.cause().is_some_and(|cause| kind.covers(cause));
    let is_nearer = |kind: &Kind, than: &Kind| kind.is_within(than) || by_cause(kind) && !by_cause(than);
    let nearest = meant.reduce(|near, next| if is_nearer(&next.1.kind, &near.1.kind) { next } else { near });
    nearest.and_then(|(index, _)| u8::try_from(index).ok()).unwrap_or(NO_KIND)
}

fn clamp_us(duration: Duration) -> u32 {
    u32::try_from(duration.as_micros()).unwrap_or(DURATION_US_MAX).min(DURATION_US_MAX)
}

const FAILED: u8 = 1;
const SOFT: u8 = 2;
const SLOW: u8 = 4;
const TIMED_OUT: u8 = 8;
const HOST_FAULT: u8 = 16;
const UNORDERED: u8 = 32;
const UNREACHABLE: u8 = 64;

/// The most calls that are restored into a window after a restart. They are replayed one by one, and more would hardly
/// change the rates.
const KEPT_MAX: u64 = 1_000;

/// Marks a sample that matches none of the policy's kinds. No policy has this many ([`crate::policy::KINDS_MAX`]).
const NO_KIND: u8 = u8::MAX;

const NO_DURATION: u32 = u32::MAX;

/// The longest duration that counts in an average, about 71 minutes. With this cap, each sample of a count window needs
/// four bytes for it instead of eight. Whether a call was slow is decided before the cap is applied.
const DURATION_US_MAX: u32 = NO_DURATION - 1;

/// The longest duration that counts in an average, and so the highest possible average.
pub const AVERAGE_MAX: Duration = Duration::from_micros(DURATION_US_MAX as u64);
