//! The usual latency of a service. The ramp, the limits, incidents and warnings all judge calls by it.
//!
//! It is a histogram of about the last ten minutes of answers. They are learned in samples. An unusual sample is held
//! back, so that trouble does not become the norm. Held samples are learned if the episode was brief, replace the
//! baseline if it lasts, and are discarded otherwise.
//!
//! A sample is unusual if it is clearly slower or faster, has over a fifth of failures, or falls in a time of limited
//! calls. Nothing is learned from a recognized queue, and only the first answers during a ramp.
//!
//! The baseline survives a restart of the agent.

use std::mem::take;
use std::time::Duration;

use crate::calls::durations::Durations;
use crate::policy::Rate;
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Baseline {
    learned: Durations,
    /// The summaries of `learned`.
    usual: Option<UsualLatency>,
    misses: Option<Misses>,
    faded_at: MonoTime,
    first_call: MonoTime,
    /// When an answer was last learned without being compared with the baseline.
    unchecked_at: Option<MonoTime>,
    /// The latency of the fastest recent answers. It falls at once, and rises over about ten answers.
    floor: Duration,
    is_restored: bool,
    /// Whether the initial measurement is over. Until then, the sample has all answers, and each is learned at once.
    is_settled: bool,
    /// Whether trouble came so soon after the initial measurement that the measurement may have included a queue.
    is_doubtful: bool,
    sample: Sample,
    /// The consecutive unusual samples, and the time that they cover.
    held: Durations,
    held_for: Duration,
}

/// The summary of a distribution of latencies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UsualLatency {
    pub p35: Duration,
    pub median: Duration,
    pub p90: Duration,
    pub p99: Duration,
    pub mean: Duration,
}

/// A latency distribution without its likely cache [`Hits`]. Hits may bypass a queue, so only the other calls can show
/// one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Misses {
    pub latency: UsualLatency,
    pub hits: Hits,
}

/// The answers that are so much faster than the rest that they may come from a cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hits {
    pub faster_than: Duration,
    pub share: Rate,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Sample {
    began: MonoTime,
    answers: Durations,
    failures: u64,
    is_troubled: bool,
}

impl Sample {
    fn since(began: MonoTime) -> Self {
        Self { began, ..Self::default() }
    }
}

impl UsualLatency {
    /// Returns `None` if there are no calls.
    pub fn of(calls: &Durations) -> Option<Self> {
        let [p35, median, p90, p99] = [350, 500, 900, 990].map(|per_mille| calls.quantile(per_mille));
        Some(Self { p35: p35?, median: median?, p90: p90?, p99: p99?, mean: calls.mean()? })
    }
}

impl Misses {
    /// Returns `None` if there are no calls.
    pub fn of(calls: &Durations) -> Option<Self> {
        let (faster_than, mut misses) = (calls.quantile(900)? / HIT_SPEEDUP, Durations::default());
        calls.buckets().filter(|(took, _)| *took >= faster_than).for_each(|(took, calls)| misses.note(took, calls));
        let hits = Hits { faster_than, share: Rate::of(misses.total(), calls.total())?.rest() };
        Some(Self { latency: UsualLatency::of(&misses)?, hits })
    }
}

impl Baseline {
    /// Continues from `saved`, which may be empty.
    pub fn new(now: MonoTime, saved: &Durations) -> Self {
        let is_restored = saved.total() >= ANSWERS_INITIAL;
        Self {
            learned: saved.clone(),
            usual: UsualLatency::of(saved),
            misses: Misses::of(saved),
            faded_at: now,
            first_call: now,
            is_restored,
            is_settled: is_restored,
            sample: Sample::since(now),
            ..Self::default()
        }
    }

    #[inline]
    pub fn usual(&self) -> Option<UsualLatency> {
        self.usual
    }

    #[inline]
    pub fn misses(&self) -> Option<Misses> {
        self.misses
    }

    pub fn distribution(&self) -> &Durations {
        &self.learned
    }

    pub fn is_settled(&self) -> bool {
        self.is_settled
    }

    pub fn is_doubtful(&self) -> bool {
        self.is_doubtful
    }

    /// Notes that a trip or an overload begins.
    pub fn note_trouble(&mut self, now: MonoTime) {
        self.is_doubtful |= self.unchecked_at.is_some_and(|at| now.since(at) < INITIAL);
    }

    /// Whether there are enough answers for a 90th percentile. Fewer may all be cache hits by chance.
    pub fn knows_p90(&self) -> bool {
        self.is_settled || self.learned.total() >= ANSWERS_INITIAL / 2
    }

    /// Ends the initial measurement, if it has a result.
    pub fn settle(&mut self, now: MonoTime) {
        if !self.is_settled && self.usual.is_some() {
            (self.is_settled, self.sample) = (true, Sample::since(now));
        }
    }

    /// Discards the answers that are not learned yet, because they have turned out to be the start of an incident.
    pub fn discard_recent(&mut self, now: MonoTime) {
        if self.is_settled {
            (self.held, self.held_for, self.sample) = (Durations::default(), Duration::ZERO, Sample::since(now));
        }
    }

    /// Forgets the slow answers, if the initial measurement has run into a queue that then outgrew this `timeout`. A
    /// job that overloads its service from the start would otherwise make that queue the norm. A queue delays every
    /// answer, unlike long calls beside cache hits.
    pub fn forget_queue(&mut self, now: MonoTime, timeout: Duration) {
        let is_recent = self.unchecked_at.is_some_and(|at| now.since(at) < timeout * 2);
        let mut prompt = Durations::default();
        self.learned
            .buckets()
            .filter(|(took, _)| *took <= timeout / 4)
            .for_each(|(took, calls)| prompt.note(took, calls));
        let reaches_timeout = self.usual.is_some_and(|usual| usual.p90 > timeout / 2);
        if is_recent && reaches_timeout && self.floor > timeout / 4 && prompt.total() * 10 >= self.learned.total() {
            self.learned = prompt;
            self.summarize();
            self.settle(now);
        }
    }

    pub fn record_failures(&mut self, calls: u32) {
        self.sample.failures += u64::from(calls);
    }

    /// Records answers, and returns whether the baseline may have changed. `is_troubled` makes their sample unusual.
    #[inline]
    pub fn record_answers(&mut self, now: MonoTime, took: Duration, calls: u32, is_troubled: bool) -> bool {
        self.floor = took.min(self.floor + took.saturating_sub(self.floor) / 8);
        // Calls that take 20 s are missing from the first 20 s of answers. To make up for that, those that end in the
        // next 20 s count twice.
        let is_early = !self.is_restored && !is_troubled && now.since(self.first_call) / 2 < took;
        if is_early || !self.is_settled {
            self.learn_at_once(now, took, calls, is_early);
            return true;
        }
        self.sample.answers.note(took, calls);
        self.sample.is_troubled |= is_troubled;
        let is_complete = self.sample.answers.total() >= 2 * ANSWERS_MIN && now.since(self.sample.began) >= SAMPLE_MIN;
        if is_complete {
            self.end_sample(now);
        }
        is_complete
    }

    #[cold]
    fn learn_at_once(&mut self, now: MonoTime, took: Duration, calls: u32, is_early: bool) {
        self.unchecked_at = Some(now);
        self.learned.note(took, calls.saturating_mul(1 + u32::from(is_early)));
        if !self.is_settled {
            self.sample.answers.note(took, calls);
        }
        if self.usual.is_some() || self.sample.answers.total() >= ANSWERS_MIN {
            self.summarize();
        }
        // If all answers become slower, end the measurement at half its length, or it would learn a growing queue. A
        // queue that has grown from the start is left to `forget_queue`.
        let is_new = took * 8 < now.since(self.first_call);
        let is_rising = is_new && self.misses.is_some_and(|misses| self.floor > misses.latency.median * 5 / 4);
        let divisor = 1 + u32::from(is_rising);
        if self.sample.answers.total() >= ANSWERS_INITIAL / u64::from(divisor)
            && now.since(self.first_call) >= INITIAL / divisor
        {
            self.settle(now);
        }
    }

    #[cold]
    fn end_sample(&mut self, now: MonoTime) {
        let sample = std::mem::replace(&mut self.sample, Sample::since(now));
        let (usual, slower) = (self.usual.unwrap_or_default(), sample.answers.quantile(850).unwrap_or_default());
        // While a service fails many calls, its answers may be only those that need no dependency.
        let is_troubled = sample.is_troubled || sample.failures * 4 > sample.answers.total();
        let is_fast = slower < usual.p35 / 2;
        if is_troubled || is_fast || slower > usual.p90 * 3 / 2 {
            self.held.merge(&sample.answers);
            self.held_for += now.since(sample.began).min(LASTING / 3);
            // The first calls may have met a service or a caller that was still warming up. But if such fast answers
            // were already common, they are cache hits or fallbacks, and the other calls may hang.
            let is_new = self.learned.quantile(50).is_some_and(|p5| slower < p5);
            let has_warmed_up = is_fast && is_new && !is_troubled && now.since(self.first_call) < LASTING;
            if has_warmed_up || self.held_for >= LASTING {
                self.learned = if has_warmed_up { sample.answers } else { take(&mut self.held) };
                (self.held, self.held_for, self.faded_at) = (Durations::default(), Duration::ZERO, now);
            }
        } else {
            let (held, _) = (take(&mut self.held), take(&mut self.held_for));
            if held.total() * BRIEF_ONE_IN <= self.learned.total() {
                self.learned.merge(&held);
            }
            self.learned.merge(&sample.answers);
            if now.since(self.faded_at) >= HALF_LIFE && self.learned.total() >= MEMORY_MIN {
                (self.learned, self.faded_at, self.is_doubtful) = (self.learned.halved(), now, false);
            }
        }
        self.summarize();
    }

    fn summarize(&mut self) {
        (self.usual, self.misses) = (UsualLatency::of(&self.learned), Misses::of(&self.learned));
    }

    /// Returns a small histogram with the same quantiles, to be saved.
    pub fn condensed(&self) -> Durations {
        let (mut saved, total) = (Durations::default(), self.learned.total().min(MEMORY_MIN) as u32);
        for per_mille in SAVED_QUANTILES {
            let calls = (total * per_mille).div_ceil(1_000) - saved.total() as u32;
            saved.note(self.learned.quantile(per_mille.min(995)).unwrap_or_default(), calls);
        }
        saved
    }
}

/// The answers that make a first baseline. A sample has twice as many.
pub(crate) const ANSWERS_MIN: u64 = 10;
const SAMPLE_MIN: Duration = Duration::from_secs(1);

/// The minimum number of answers and duration of the initial measurement.
const ANSWERS_INITIAL: u64 = 100;
const INITIAL: Duration = Duration::from_secs(10);

/// A change that lasts this long, and for three samples, becomes the baseline.
const LASTING: Duration = Duration::from_secs(180);

/// An episode is brief if it has at most one in this many of the learned calls. It then cannot determine the 90th
/// percentile by itself.
const BRIEF_ONE_IN: u64 = 12;

/// Older answers fade, unless too few would remain for a 99th percentile.
const HALF_LIFE: Duration = Duration::from_secs(300);
const MEMORY_MIN: u64 = 1_000;

/// A hit is this many times as fast as the 90th percentile.
const HIT_SPEEDUP: u32 = 4;

const SAVED_QUANTILES: [u32; 13] = [100, 200, 350, 500, 600, 700, 800, 850, 900, 950, 970, 990, 1_000];

#[cfg(test)]
mod tests;
