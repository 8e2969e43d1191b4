//! Recognizes a growing queue by the latency of answers.
//!
//! After a slowdown, a pause or a burst, the first delayed calls are as slow as any that follow. In an overload, later
//! calls take ever longer. So the calls that begin a delay are the reference for the rest.
//!
//! A full worker pool stops that growth, and the requests queue in the caller instead. A shorter queue then counts too.
//! It also counts if instances have died, which makes an overload likely.
//!
//! A growing latency counts as a queue beyond about 0.4 s if calls usually take 30 ms, and 1 s if they take 150 ms. For
//! slower services, the limit is about five times the usual latency. Timeouts lower it.
//!
//! A queue is missed in two cases. If several services are overloaded at once, a host without peers takes their latency
//! for its own delay. And quick cache hits hide the queue if they are over 90 % of the calls, or if nearly all other
//! calls time out.

use std::time::Duration;

use super::long_calls::overdue_after;
use super::pool::REPORT_LASTS;
use crate::baseline::UsualLatency;
use crate::policy::Rate;
use crate::reason::Overload;
use crate::recovery::ramp::{OverloadEntry, with_margin};
use crate::time::MonoTime;

/// How fast the latency of a service's healthy instances grows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    Gradual,
    Steep,
}

/// A period in which most answers are delayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Delay {
    first: Answer,
    latest: Answer,
    /// The longest latency of the calls that began before the delay showed. The long calls of a burst end in the order
    /// of their latency, which would otherwise look like growth.
    reference: Duration,
    reference_calls: u32,
    /// The longest latency of the calls that began with the first delayed call, or before it.
    onset: Duration,
    /// The shortest latency of a delayed call.
    fastest: Duration,
    /// The number of delayed answers minus the prompt ones. The period ends at zero.
    score: u32,
    /// The consecutive timeouts and answers well above the reference.
    run: Option<Run>,
    /// The duration of a call that has timed out in this period.
    timeout: Option<Duration>,
    /// Since when slow calls have held the service's whole share of the caller's workers.
    pool_filled_at: Option<MonoTime>,
    /// Since when the delay has been recognized as a queue.
    pub(super) queue_since: Option<MonoTime>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Answer {
    began: MonoTime,
    ended: MonoTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    first: Answer,
    length: u32,
    longest: Duration,
}

impl Delay {
    /// Begins, continues or ends the period with an answer.
    #[inline]
    pub(super) fn record(
        period: &mut Option<Box<Self>>,
        now: MonoTime,
        took: Duration,
        usual: UsualLatency,
        pool_filled_at: Option<MonoTime>,
    ) {
        let answer = Answer { began: now.before(took), ended: now };
        period.take_if(|delay| now.since(delay.latest.ended) > IDLE_MAX);
        // The calls of a pause are no reference for those that follow it.
        period.take_if(|delay| took < delay.fastest && took * RUN < delay.reference && took > usual.p90);
        if took > (usual.p90 * 2).min(usual.median * 6).max(DELAY_MIN) {
            let delay = period.get_or_insert_with(|| Box::new(Self::new(answer, took)));
            delay.pool_filled_at = pool_filled_at;
            delay.record_delayed(answer, took, usual);
        } else if let Some(delay) = period {
            // Some calls may bypass a queue, so a few prompt answers do not refute it.
            delay.score -= 1;
            delay.run.take_if(|_| took > usual.p90);
            period.take_if(|delay| delay.score == 0);
        }
    }

    /// Continues the period with a timeout, because a queue can outgrow a short timeout before it is recognized.
    pub(super) fn record_timeout(&mut self, now: MonoTime, took: Duration, usual: UsualLatency) {
        self.timeout = self.timeout.max(Some(took));
        // After a slowdown, the first delayed answer is close to the timeout already.
        let has_grown = self.first.ended.since(self.first.began) * 2 < took;
        // If far quicker calls have overtaken this one, it hung for its own reasons and was not in the queue.
        if self.is_current(now) && has_grown && self.latency() * RUN > took {
            self.extend_run(Answer { began: now.before(took), ended: now }, took, usual);
        }
    }

    /// Treats the delay as a queue, on the evidence of the instances. Gradual growth may be a slowdown, so it counts
    /// only if calls are about to time out.
    pub(super) fn confirm(&mut self, now: MonoTime, growth: Growth) {
        let is_near_timeout = self.timeout.is_some_and(|timeout| with_margin(self.latency()) > timeout);
        let is_harmful = is_near_timeout || growth == Growth::Steep && self.latency() > QUEUE_MIN;
        if is_harmful && self.is_current(now) {
            self.queue_since.get_or_insert(now);
        }
    }

    /// Whether more than a stray answer was delayed, and recently.
    pub(super) fn is_current(&self, now: MonoTime) -> bool {
        self.score > 1 && now.since(self.latest.ended) < IDLE_MAX
    }

    /// Whether nearly all answers are delayed, and clearly longer than at first.
    pub(super) fn has_grown(&self) -> bool {
        self.score == RUN && self.latency() > self.grown()
    }

    /// The latency of the latest delayed answer.
    pub(super) fn latency(&self) -> Duration {
        self.latest.ended.since(self.latest.began)
    }

    /// Returns the starting values of a ramp that controls this delay.
    pub(super) fn entry(&self, usual: UsualLatency) -> OverloadEntry {
        let latency = self.latency();
        // The service took `served` to answer the calls that were sent in `sent`.
        let (sent, served) = (self.latest.began.since(self.first.began), self.latest.ended.since(self.first.ended));
        let share = Rate::of(sent.as_millis() as u64 * 5 / 4, served.as_millis() as u64).unwrap_or(Rate::ALL);
        // The ramp must aim well below the latency that has filled the pool.
        let of_pool = self.has_filled_pool().then_some(latency);
        OverloadEntry {
            throttled_for: Duration::ZERO,
            cause: Overload::Queue { latency, usual: usual.median },
            share: share.max(SHARE_MIN),
            baseline: with_margin(usual.median),
            usual: usual.median,
            timeout: [self.timeout, of_pool, Some(overdue_after(usual) * 2)].into_iter().flatten().min(),
            drain: latency * 6,
        }
    }

    /// Whether the delay has kept a pool full for longer than one report lasts.
    fn has_filled_pool(&self) -> bool {
        self.pool_filled_at.is_some_and(|at| self.latest.ended.since(at) > REPORT_LASTS)
    }

    /// The latency above which the delay has clearly grown. A small pool fills within one slow call, so a full pool
    /// uses the earlier reference, `onset`.
    fn grown(&self) -> Duration {
        with_margin(if self.has_filled_pool() { self.onset } else { self.reference })
    }

    fn new(first: Answer, took: Duration) -> Self {
        Self {
            first,
            latest: first,
            reference: took,
            reference_calls: 0,
            onset: took,
            fastest: took,
            score: 0,
            run: None,
            timeout: None,
            pool_filled_at: None,
            queue_since: None,
        }
    }

    fn record_delayed(&mut self, answer: Answer, took: Duration, usual: UsualLatency) {
        (self.latest, self.fastest, self.score) = (answer, self.fastest.min(took), (self.score + 1).min(RUN));
        if answer.began <= self.first.began + SPREAD || self.reference_calls < RUN / 2 {
            self.onset = self.onset.max(took);
        }
        if answer.began <= self.first.ended.max(self.first.began + SPREAD) || self.reference_calls < RUN / 2 {
            (self.reference, self.reference_calls) = (self.reference.max(took), self.reference_calls.saturating_add(1));
        }
        let long = overdue_after(usual) * 2;
        let tolerated = (usual.p90 * 9).clamp(QUEUE_MIN, long).min(self.timeout.map_or(long, |timeout| timeout / 2));
        // Once calls take seconds, clear growth is enough.
        let tolerated = tolerated.min((self.reference * 2).max(Duration::from_secs(1)));
        let tolerated = if self.has_filled_pool() { tolerated.min(QUEUE_MIN) } else { tolerated };
        if took <= tolerated.max(self.grown()) {
            (self.run, self.queue_since) = (None, self.queue_since.filter(|_| took > tolerated));
        } else {
            self.extend_run(answer, took, usual);
        }
    }

    fn extend_run(&mut self, answer: Answer, took: Duration, usual: UsualLatency) {
        let run = self.run.get_or_insert(Run { first: answer, length: 0, longest: took });
        run.length = run.length.saturating_add(if took > overdue_after(usual) * 2 { 2 } else { 1 });
        // The calls of a burst begin together, and those of a paused caller end together.
        let is_spread = answer.began.since(run.first.began).min(answer.ended.since(run.first.ended)) >= SPREAD;
        // The queue that a burst has left becomes shorter. The margin allows for uneven service times.
        let is_growing = took >= run.longest * 95 / 100;
        run.longest = run.longest.max(took);
        // Calls that follow one another build no queue.
        let overlaps = took.saturating_mul(run.length) >= answer.ended.since(run.first.ended) * 3;
        if run.length >= RUN && is_spread && is_growing && overlaps {
            self.queue_since.get_or_insert(answer.ended);
        }
    }
}

/// The answers in a row that show a queue. Very late ones count twice, because a quiet host has few.
pub const RUN: u32 = 8;

/// Calls within this time count as simultaneous.
const SPREAD: Duration = Duration::from_millis(100);

/// Scheduling alone explains a shorter latency.
const DELAY_MIN: Duration = Duration::from_millis(20);

/// A shorter queue is harmless, unless calls time out. A pause of this length, as for garbage collection, causes no
/// rejection.
pub const QUEUE_MIN: Duration = Duration::from_millis(400);

const IDLE_MAX: Duration = Duration::from_secs(5);
const SHARE_MIN: Rate = Rate::percent(10);
