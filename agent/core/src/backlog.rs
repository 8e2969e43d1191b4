//! Tracks one caller's calls in flight to a service, to detect trouble before any of them fails.
//!
//! Overdue calls limit new ones (`limit`), in any state of the breaker, to protect the caller's `pool`. A growing
//! `queue` or `throttling` shows an overload, which the breaker hands to its ramp. Neither counts the caller's own
//! `lag`.

mod activity;
mod ages;
mod lag;
mod limit;
mod long_calls;
mod pool;
mod queue;
mod relapse;
mod throttling;
mod waiting;

use std::time::Duration;

use super::baseline::Baseline;
use super::calls::durations::Durations;
use super::outcome::Outcome;
use super::policy::Rate;
use super::reason::{Overload, Reason};
use super::recovery::ramp::OverloadEntry;
use super::switches::RuleSwitches;
use super::time::MonoTime;
use activity::Activity;
use ages::{Ages, count, since};
pub use lag::{Delays, Lag};
use limit::{Limit, Pile};
use long_calls::LongCalls;
use pool::Pool;
pub use pool::{CallSource, PoolUpdate, PoolUse};
use queue::Delay;
pub use queue::{Growth, QUEUE_MIN, RUN as QUEUE_RUN};
use relapse::PastHang;
pub use throttling::SHARE_MIN as THROTTLED_MIN;
use throttling::Throttling;
pub(crate) use waiting::HARMLESS;
use waiting::Waiting;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    ages: Ages,
    activity: Activity,
    /// The lag of the caller's most delayed process.
    lag: Lag,
    baseline: Baseline,
    long: LongCalls,
    pool: Pool,
    waiting: Waiting,
    /// Calls that a client's counts report as ended. They stay in `ages` until their durations are reported too.
    undated: u64,
    answered_at: Option<MonoTime>,
    answered_in_time_at: MonoTime,
    /// The calls that were answered or cancelled in time since one last became overdue.
    answered_run: u64,
    cancelled_run: u64,
    /// Only in a parent's backlog: the serial numbers of the first three children that were called since the latest
    /// answer, or 0. A stall must affect three children, because each child has a limit of its own.
    children: Option<[u32; 3]>,
    /// Until when permits may be held by open streams.
    streams_until: MonoTime,
    last_stream_at: Option<MonoTime>,
    pile: Option<Pile>,
    /// Since when there has been a stall or a full pile.
    holds_since: Option<MonoTime>,
    limit: Option<Box<Limit>>,
    /// When the cause of a limit was last present.
    limited_at: Option<MonoTime>,
    /// When a call last became overdue while several others were.
    stuck_at: Option<MonoTime>,
    past_hang: Option<PastHang>,
    delay: Option<Box<Delay>>,
    throttling: Option<Box<Throttling>>,
}

/// What a backlog needs to know of its service.
#[derive(Clone, Copy, Debug)]
pub struct Circumstances {
    /// Whether the policy and the overrides allow a limit.
    pub may_limit: bool,
    pub sustained: Duration,
    pub is_tripped: bool,
    pub is_ramping: bool,
    pub is_held_to_quota: bool,
    /// The share of calls whose timeouts the breaker tolerates.
    pub tolerated: Rate,
    pub peers: Option<OverduePeers>,
    pub switches: RuleSwitches,
}

/// A quorum of peers with overdue calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OverduePeers {
    pub hosts: u32,
    pub callers: u32,
    pub since: MonoTime,
    /// Whether they may limit a host that has no overdue call.
    pub is_binding: bool,
}

/// The calls without a permit that a source has begun and ended since its last report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InFlightChange {
    pub began: u32,
    pub ended: u32,
    pub source: CallSource,
}

impl Circumstances {
    /// Whether there is other evidence against the service, so that calls are judged even without a baseline.
    fn is_suspect(&self) -> bool {
        self.is_tripped || self.peers.is_some()
    }
}

impl Backlog {
    pub fn new(now: MonoTime, is_for_children: bool, saved: &Durations) -> Self {
        let baseline = Baseline::new(now, saved);
        Self {
            long: LongCalls::new(now, &baseline),
            // The saved baseline does not tell whether there are streams.
            streams_until: baseline.usual().map_or(MonoTime::START, |_| now + STREAMS_FOR),
            baseline,
            children: is_for_children.then_some([0; 3]),
            ..Self::default()
        }
    }

    pub fn is_for_children(&self) -> bool {
        self.children.is_some()
    }

    pub fn baseline(&self) -> &Baseline {
        &self.baseline
    }

    /// Records that a trip or an overload begins. `timeout` is the callers' timeout, if failures have revealed it.
    pub fn note_trouble(&mut self, now: MonoTime, timeout: Option<Duration>) {
        self.baseline.note_trouble(now);
        timeout.into_iter().for_each(|timeout| self.baseline.forget_queue(now, timeout));
    }

    /// Records calls that begin. `child` is the serial number of the child that they go through, if any.
    #[inline]
    pub fn begin(&mut self, now: MonoTime, calls: u32, child: u32) {
        self.activity.record(now, calls);
        self.ages.begin(now, calls.into());
        self.reduce_pile(0, calls.into());
        let mut known = self.children.iter_mut().flatten();
        if let Some(known) = known.find(|known| calls > 0 && [0, child].contains(known)) {
            *known = child;
        }
    }

    pub fn record_rejection(&mut self, now: MonoTime) {
        self.activity.record(now, 1);
    }

    /// Records that a call was told to wait. This does not count as new demand.
    pub fn record_wait(&mut self, now: MonoTime) {
        self.activity.record(now, 0);
    }

    /// Records how many calls a client has begun and ended without permits.
    pub fn track(&mut self, now: MonoTime, change: InFlightChange, child: u32) {
        self.lag.merge(now, change.source.lag);
        if change.began > 0 || change.ended > 0 {
            self.end_undated();
        }
        if change.began > 0 {
            self.record_source(now, change.source);
        }
        self.begin(now, change.began, child);
        self.undated += u64::from(change.ended);
    }

    /// Ends calls that began at about this time.
    #[inline]
    pub fn end(&mut self, began: MonoTime, calls: u64) {
        let overdue = self.ages.end(began, calls);
        self.reduce_pile(overdue, 0);
    }

    /// Removes calls that were reported as ended, now that their start time is known.
    pub fn date_ended(&mut self, began: MonoTime, calls: u32) {
        let calls = self.undated.min(calls.into());
        self.undated -= calls;
        self.end(began, calls);
    }

    fn end_undated(&mut self) {
        let overdue = self.ages.end_untimed(std::mem::take(&mut self.undated));
        self.reduce_pile(overdue, 0);
    }

    /// Records the outcome of a call with a permit. Libraries release the permit of an open stream or response body
    /// after a second. While such releases occur, a call that is younger than that is not overdue.
    #[inline]
    pub fn record_permit(
        &mut self,
        now: MonoTime,
        began: MonoTime,
        outcome: Outcome,
        took: Duration,
        around: &Circumstances,
    ) {
        let held = now.since(began);
        let is_open_body = outcome == Outcome::Success && held.saturating_sub(took) >= STREAM_RELEASE.start;
        if around.switches.unfinished_trials
            && is_open_body
            && held > self.long.overdue_after()
            && self.record_unfinished_trial(now, began)
        {
            return;
        }
        if STREAM_RELEASE.contains(&held) && (outcome == Outcome::Cancelled || is_open_body) {
            // The rarer streams are, the longer the backlog keeps expecting another one.
            let gap = self.last_stream_at.replace(now).map(|at| now.since(at)).filter(|gap| *gap <= STREAMS_FOR_MAX);
            let expected = (gap.unwrap_or_default() * 4).clamp(STREAMS_FOR, STREAMS_FOR_MAX);
            self.streams_until = self.streams_until.max(now + expected);
        }
        self.record_outcome(now, outcome, Some(took), 1, around);
    }

    /// Records how calls ended.
    #[inline]
    pub fn record_outcome(
        &mut self,
        now: MonoTime,
        outcome: Outcome,
        took: Option<Duration>,
        calls: u32,
        around: &Circumstances,
    ) {
        let is_late = took > Some(self.long.overdue_after() + self.allowance(now, around));
        let on_time = if is_late { 0 } else { u64::from(calls) };
        if matches!(outcome, Outcome::Timeout | Outcome::Failure) {
            self.baseline.record_failures(calls);
        }
        match outcome {
            Outcome::Cancelled | Outcome::Abandoned => self.cancelled_run += on_time,
            Outcome::Timeout | Outcome::Failure if is_late || outcome == Outcome::Timeout => {
                if is_late && self.long.record_late_failures(calls) {
                    self.pile_overdue_calls();
                }
                if let (Some(delay), Some(took), Some(misses)) = (&mut self.delay, took, self.baseline.misses()) {
                    delay.record_timeout(now, took, misses.latency);
                }
            }
            _ => {
                (self.answered_at, self.children) = (Some(now), self.children.map(|_| [0; 3]));
                self.answered_run += on_time;
                match took.filter(|_| is_late) {
                    Some(took) => {
                        self.record_late_answer(now.before(took));
                        self.explain_overdue(now, took);
                    }
                    None => self.answered_in_time_at = now,
                }
                Throttling::record(&mut self.throttling, now, calls, outcome == Outcome::Throttled);
                if let Some(throttling) = self.throttling.as_mut().filter(|_| around.is_held_to_quota) {
                    throttling.note_tested(now);
                }
                if let (Outcome::Success | Outcome::Ignored, Some(took)) = (outcome, took) {
                    self.record_latency(now, took, calls, around);
                }
            }
        }
    }

    #[inline]
    fn record_latency(&mut self, now: MonoTime, took: Duration, calls: u32, around: &Circumstances) {
        if around.is_ramping {
            self.delay = None;
            self.baseline.discard_recent(now);
            if self.baseline.knows_p90() {
                return;
            }
        }
        let may_have_queued = around.switches.queues && self.allowance(now, around).is_zero();
        if let Some(misses) = self.baseline.misses().filter(|misses| may_have_queued && took >= misses.hits.faster_than)
        {
            if took <= misses.latency.median {
                self.pool.record_prompt_answer(now.before(took));
            }
            Delay::record(&mut self.delay, now, took, misses.latency, self.pool.filled_at(now));
        }
        // End the baseline's initial measurement, or it would learn a growing queue as usual.
        if self.delay.as_ref().is_some_and(|delay| delay.has_grown()) && self.baseline.knows_p90() {
            self.baseline.settle(now);
        }
        let is_queued = self.delay.as_ref().is_some_and(|delay| delay.queue_since.is_some());
        let is_bad_start = around.peers.is_some() && !self.baseline.is_settled() && took > self.long.overdue_after();
        if !is_queued && !is_bad_start {
            self.learn_latency(now, took, calls);
        }
    }

    #[inline]
    fn allowance(&self, at: MonoTime, around: &Circumstances) -> Duration {
        if around.switches.caller_lag { self.lag.allowance(at) } else { Duration::ZERO }
    }

    /// Returns the time up to which the calls in flight have waited for the service, and not for their caller.
    fn waited_until(&self, now: MonoTime, around: &Circumstances) -> MonoTime {
        let confirmed = self.activity.confirmed(now);
        confirmed.before(self.allowance(confirmed, around))
    }

    /// Adds answers to the baseline. A proxy's average latency is recorded only here, because it lags too much to show
    /// a queue.
    #[inline]
    pub fn learn_latency(&mut self, now: MonoTime, took: Duration, calls: u32) {
        self.long.record_answers(now, took, calls);
        if self.baseline.record_answers(now, took, calls, self.limit.is_some()) {
            self.long.follow(&self.baseline);
        }
    }

    /// Whether this caller's answers are delayed by about as much as `latency`. Returns `None` if it had no answer in
    /// twice that time, or if the usual latency is too long to tell.
    pub fn shares_delay(&self, now: MonoTime, latency: Duration) -> Option<bool> {
        self.answered_at.filter(|at| now.since(*at) <= latency * 2)?;
        // Such a delay would not show beside a longer usual latency.
        self.baseline.usual().filter(|usual| usual.p90 * 2 < latency)?;
        Some(self.delay.as_ref().is_some_and(|delay| delay.latency() * 4 >= latency))
    }

    /// Whether [`Backlog::review`] or [`Backlog::overload`] may find something new.
    #[inline]
    pub fn needs_review(&self, now: MonoTime) -> bool {
        let is_overdue =
            self.ages.on_time().first().is_some_and(|oldest| now.since(oldest.began) > self.long.overdue_after());
        is_overdue
            || self.pile.is_some()
            || self.limit.is_some()
            || !self.unanswered().is_empty()
            || self.holds_since.is_some()
            || self.past_hang.is_some()
            || self.undated > 0 && !self.ages.overdue().is_empty()
            || self.overload(now, Duration::ZERO, u32::MAX).is_some()
    }

    /// Returns the starting values of a ramp, if a queue or a quota has lasted for `sustained`. `answer_rate` is the
    /// number of answers a second on all hosts together.
    #[inline]
    pub fn overload(&self, now: MonoTime, sustained: Duration, answer_rate: u32) -> Option<OverloadEntry> {
        let has_lasted = |since: MonoTime| now.since(since) >= sustained;
        if self.delay.as_ref().and_then(|delay| delay.queue_since).is_some_and(has_lasted) {
            return self.delayed(now);
        }
        self.throttling
            .as_ref()?
            .test_due(now, answer_rate)
            .filter(|since| has_lasted(*since))
            .and_then(|_| self.throttled(now))
    }

    /// Records that the latency has grown since the service lost instances.
    pub fn confirm_queue(&mut self, now: MonoTime, growth: Growth) {
        self.delay.iter_mut().for_each(|delay| delay.confirm(now, growth));
    }

    /// Returns the starting values of a ramp, if a part of the latest calls was throttled.
    pub fn throttled(&self, now: MonoTime) -> Option<OverloadEntry> {
        let share = self.throttling.as_ref()?.untested_share(now)?;
        let (cause, usual) =
            (Overload::Throttled { share }, self.baseline.usual().map(|usual| usual.median).unwrap_or_default());
        let share = share.rest().times(BELOW_QUOTA);
        let throttled_for = now.since(self.throttling.as_ref()?.began);
        Some(OverloadEntry {
            cause,
            share,
            baseline: usual,
            usual,
            timeout: None,
            drain: Duration::ZERO,
            throttled_for,
        })
    }

    /// Returns the starting values of a ramp, if most answers are delayed.
    pub fn delayed(&self, now: MonoTime) -> Option<OverloadEntry> {
        Some(self.delay.as_ref().filter(|delay| delay.is_current(now))?.entry(self.baseline.misses()?.latency))
    }

    /// Like [`Backlog::delayed`], but only if the delay has also grown.
    pub fn queued(&self, now: MonoTime) -> Option<OverloadEntry> {
        self.delayed(now).filter(|_| self.delay.as_ref().is_some_and(|delay| delay.has_grown()))
    }

    /// Whether the caller has just been answered, and has no sign of trouble.
    pub fn is_served(&self, now: MonoTime) -> bool {
        let is_answered = self.answered_at.is_some_and(|at| now.since(at) < self.long.overdue_after() * 2);
        is_answered && self.pile.is_none() && self.delay.is_none() && self.throttling.is_none()
    }

    /// Why calls are limited, and since when.
    pub fn limit(&self) -> Option<(&Reason, MonoTime)> {
        self.limit.as_ref().map(|limit| (&limit.reason, limit.since))
    }

    pub fn on_time(&self) -> u64 {
        count(self.ages.on_time()).saturating_sub(self.undated)
    }

    pub fn overdue(&self) -> u64 {
        count(self.ages.overdue())
    }

    /// Returns the number of calls in flight that began at or after `then`, and the start of the first.
    pub fn begun_since(&self, then: MonoTime) -> (u64, Option<MonoTime>) {
        let cohorts = since(self.ages.all(), then);
        (count(cohorts), cohorts.first().map(|oldest| oldest.began))
    }
}

/// After throttling, a ramp starts at this fraction of the calls that were served. A quota throttles hardly any calls
/// at that rate.
const BELOW_QUOTA: Rate = Rate::percent(80);

/// The range of ages at which a library's release of a stream's permit reaches the agent.
const STREAM_RELEASE: std::ops::Range<Duration> = Duration::from_millis(900)..Duration::from_millis(1_250);
const STREAMS_FOR: Duration = Duration::from_secs(5);
const STREAMS_FOR_MAX: Duration = Duration::from_secs(60);
