//! Recent response times, used to tell a hanging service from an impatient caller.
//!
//! An abandoned call alone proves nothing: a user may leave, and one of two hedged calls is always dropped. It counts
//! as a timeout if it lasted several times the usual latency. Here the usual latency is the third longest of the last
//! sixteen answers. So two outliers change nothing, but if one call in five is long, long calls are usual. While few
//! answers are known, the caller must have waited at least a tenth of a second. A closed breaker counts a short wait
//! only within a [run](super::abandonments).
//!
//! Clients report the duration of each call that has a permit, and of other calls once in a while.
//!
//! A service that gives up on a dependency returns many slow errors together. If newer calls have succeeded meanwhile,
//! the first 2 s of these errors count neither as consecutive failures nor towards a cluster-wide trip.

use std::time::Duration;

use super::abandonments::{Abandonments, LONG_WAIT, Silence};
use super::short_deadlines::ShortDeadlines;
use crate::outcome::Outcome;
use crate::time::MonoTime;

/// How long the last answers of a service took.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AnswerTimes {
    /// A ring buffer, in microseconds.
    latest: [u32; KEPT],
    /// The number of answers. It wraps from twice `KEPT` back to `KEPT`.
    seen: u8,
    /// When the latest success was reported.
    succeeded: MonoTime,
    /// Timeouts since then.
    timeouts: u32,
    /// The first and the latest of the overtaken errors since they last paused.
    late_errors: Option<(MonoTime, MonoTime)>,
    pub abandonments: Abandonments,
    pub silence: Silence,
    pub short_deadlines: ShortDeadlines,
}

impl AnswerTimes {
    /// Records a response time.
    #[inline]
    pub fn note(&mut self, took: Duration) {
        self.latest[usize::from(self.seen) % KEPT] = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
        self.seen = if self.seen + 1 == 2 * KEPT as u8 { KEPT as u8 } else { self.seen + 1 };
    }

    /// Records `calls` equal outcomes, to recognize bursts.
    #[inline]
    pub fn note_order(&mut self, now: MonoTime, outcome: Outcome, took: Option<Duration>, calls: u32) {
        if matches!(outcome, Outcome::Success | Outcome::Ignored) {
            self.abandonments.record_answers(calls);
            self.silence.record_answer();
        }
        match outcome {
            Outcome::Success => (self.succeeded, self.timeouts) = (now, 0),
            Outcome::Timeout => self.timeouts = self.timeouts.saturating_add(calls),
            Outcome::Failure if took.is_some_and(|took| self.is_late_error(now, took)) => {
                self.late_errors = Some((self.late_errors_since(now), now));
            }
            _ => {}
        }
    }

    /// Whether an abandoned call belongs to a burst, as when clients close their long polls: the service answered
    /// later calls while it waited, and several others have already counted as timeouts since the latest answer.
    #[cold]
    pub fn is_burst(&self, now: MonoTime, waited: Duration) -> bool {
        self.timeouts >= BURST && self.is_overtaken(now, waited)
    }

    /// Whether an error belongs to a burst, as when the service gives up on all requests that wait for one of its own
    /// dependencies. Slow errors that continue are not a burst.
    pub fn is_error_burst(&self, now: MonoTime, waited: Duration) -> bool {
        now.since(self.late_errors_since(now)) < ERROR_BURST && self.is_late_error(now, waited)
    }

    fn late_errors_since(&self, now: MonoTime) -> MonoTime {
        self.late_errors.filter(|(_, latest)| now.since(*latest) < ERROR_BURST).map_or(now, |(first, _)| first)
    }

    fn is_late_error(&self, now: MonoTime, waited: Duration) -> bool {
        waited >= SLOW_FAILURE_MIN && self.is_overtaken(now, waited)
    }

    fn is_overtaken(&self, now: MonoTime, waited: Duration) -> bool {
        self.succeeded > now.before(waited) + self.patience()
    }

    pub fn has_succeeded_within(&self, now: MonoTime, period: Duration) -> bool {
        self.succeeded > now.before(period)
    }

    pub fn has_short_deadlines(&self, now: MonoTime) -> bool {
        self.short_deadlines.are_known(now, self.succeeded)
    }

    /// Whether a timeout is stale: the call waited for seconds, and the service has just answered another.
    pub fn is_stale_timeout(&self, now: MonoTime, waited: Duration) -> bool {
        waited >= STALE && waited >= self.patience() && now.since(self.succeeded) < STALE / 5
    }

    /// Classifies a call abandoned after `waited` as timed out or cancelled.
    pub fn given_up_after(&self, waited: Duration) -> Outcome {
        if waited >= self.patience() { Outcome::Timeout } else { Outcome::Cancelled }
    }

    /// Like [`AnswerTimes::given_up_after`], for a service with no other sign of trouble.
    pub fn given_up_alone_after(&self, waited: Duration) -> Outcome {
        if waited >= LONG_WAIT { self.given_up_after(waited) } else { Outcome::Cancelled }
    }

    /// Whether a wait was clearly longer than the usual latency. Where callers leave early, only fast calls are
    /// answered, so a smaller margin would count every one of them.
    pub fn is_unusual(&self, waited: Duration) -> bool {
        waited >= self.patience().min(self.usual_times(1) * 3 / 2)
    }

    pub fn exceeds_usual(&self, waited: Duration) -> bool {
        waited > self.usual_times(1)
    }

    /// Whether a probe that was abandoned after `waited` shows that the service still hangs. The usual latency is
    /// enough, because the service is already known to be sick, unless it answered another call meanwhile.
    pub fn is_hung_probe(&self, now: MonoTime, waited: Duration) -> bool {
        self.exceeds_usual(waited) && self.succeeded <= now.before(waited)
    }

    /// How long a caller must wait for an abandoned call to count as a timeout.
    pub fn patience(&self) -> Duration {
        self.usual_times(SEVERAL)
    }

    /// Returns the median, if there are enough answers that outliers cannot decide it.
    pub fn median(&self) -> Option<Duration> {
        let (sorted, known) = self.sorted();
        (known > SLOW_ONES).then(|| Duration::from_micros(sorted[(known - 1) / 2].into()))
    }

    /// Returns the buffer with the known times sorted at its start, and their number.
    fn sorted(&self) -> ([u32; KEPT], usize) {
        let (mut sorted, known) = (self.latest, usize::from(self.seen).min(KEPT));
        sorted[..known].sort_unstable();
        (sorted, known)
    }

    fn usual_times(&self, factor: u32) -> Duration {
        let (sorted, known) = self.sorted();
        let sorted = &sorted[..known];
        // With few samples, the longest is the best estimate.
        let (slow, least) = if known < KEPT / 2 { (0, UNKNOWN) } else { (SLOW_ONES, SOON) };
        let baseline = sorted.iter().rev().nth(slow).map_or(Duration::ZERO, |us| Duration::from_micros((*us).into()));
        (baseline * factor).max(least)
    }
}

/// Response times kept. Clients report about one a second, so they cover the last minute or less.
const KEPT: usize = 16;

/// How many of them are treated as outliers.
const SLOW_ONES: usize = 2;

/// How many timeouts of a burst are counted. A service that leaves most of its calls unanswered still exceeds a failure
/// rate of 50 %.
pub const BURST: u32 = 3;

/// The multiple of the usual latency from which an abandoned call is a timeout. The slower of two hedged calls is
/// dropped after about twice the usual latency, and must not count.
const SEVERAL: u32 = 3;

/// The shortest wait that counts while there are few samples: people perceive anything faster as immediate.
const UNKNOWN: Duration = Duration::from_millis(100);

/// Shorter waits never count, because clients may measure with a coarse clock.
const SOON: Duration = Duration::from_millis(25);

/// A timeout of this length says little about the present.
pub const STALE: Duration = Duration::from_secs(5);

/// A quicker failure costs its caller little, however fast the service usually is.
pub const SLOW_FAILURE_MIN: Duration = Duration::from_millis(250);

/// The instances of a service give up at different moments.
const ERROR_BURST: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests;
