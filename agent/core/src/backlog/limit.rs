//! Decides when overdue calls limit new ones, and which trial calls pass meanwhile.
//!
//! A *stall* is a few overdue calls with no answer since they began. A *pile* is many more overdue calls than the
//! baseline explains, although the service answers others. Both limit callers whose `pool` is assumed, once they hold
//! their share of it. A *total hang* is a long stall of many calls, and limits every caller. Before that, see
//! `waiting`.
//!
//! A trial is what the manual calls a probe during a hang. While a limit holds, calls are not retried, and each
//! successful trial makes room for more. The same pacing applies to the probes of a tripped breaker.
//!
//! Stuck calls may time out long after their hang is over. Their failures then count in the totals and in the hang's
//! incident, but must not trip the breaker of a service that has recovered.

use std::time::Duration;

use rand_core::Rng;

use super::ages::{Cohort, count, since};
use super::{Backlog, CallSource, Circumstances, STREAM_RELEASE};
use crate::policy::Rate;
use crate::reason::Reason;
use crate::time::MonoTime;

/// The overdue calls that the baseline does not explain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pile {
    /// In millionths of a call.
    excess: u64,
    first: Cohort,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Limit {
    pub(super) reason: Reason,
    pub(super) since: MonoTime,
    scope: Scope,
    /// When the limit's cause ended. The limit then rejects nothing, but is kept for a moment so that it does not flap.
    lifted: Option<MonoTime>,
    /// The factor on this host's waits between trials, in percent, so that hosts take turns.
    jitter: u32,
    /// The start of the oldest call that counts towards the limit.
    from: MonoTime,
    early_trial: EarlyTrial,
    /// The start of the latest trial whose response began but did not end.
    unfinished_trial: MonoTime,
}

/// Whose calls a limit rejects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    /// The limit only records that a library rejects calls.
    Nobody,
    AssumedPools,
    /// Also the known pools whose calls can wait.
    WaitingPools,
    All,
}

struct Cause {
    reason: Reason,
    from: MonoTime,
    scope: Scope,
}

/// The state of a trial that is allowed early because a peer has recovered. Two early trials never follow each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EarlyTrial {
    Available,
    Due,
    Used,
}

impl Backlog {
    /// Checks whether a call may start. A rejection has the time of the next trial or attempt, if known.
    pub fn admits(&self, now: MonoTime, source: CallSource) -> Result<(), (Reason, Option<MonoTime>)> {
        let CallSource { knows_pool, can_wait, wait, .. } = source;
        let known = if can_wait { Scope::WaitingPools } else { Scope::All };
        let Some(limit) = self.limit_on(if knows_pool { known } else { Scope::AssumedPools }) else {
            return Ok(());
        };
        let can_wait = can_wait && limit.scope < Scope::All;
        if now.since(limit.since) < source.rides_out || can_wait && self.is_only_slow(now, limit.from) {
            return Ok(());
        }
        // The last trial may not be marked yet, if the caller has been silent since.
        let on_time = since(self.ages.on_time(), now.before(self.long.overdue_after()));
        let overdue = since(&self.ages.all()[..self.ages.all().len() - on_time.len()], limit.from);
        let mut room = 1 + self.answered_run / 2 + self.cancelled_run * 2;
        if matches!(limit.reason, Reason::OverdueOnPeers { .. }) && overdue.is_empty() {
            room += 1;
        }
        let next =
            self.next_trial(limit, overdue, source).filter(|at| now < *at && limit.early_trial != EarlyTrial::Due);
        if next.is_none() && count(on_time) < room {
            return Ok(());
        }
        match self.next_attempt(now, limit.since, limit.from, knows_pool).filter(|_| can_wait && !wait.is_attempt()) {
            Some(attempt) => Err((Reason::PoolWait, Some(attempt))),
            None => Err((limit.reason.clone(), next)),
        }
    }

    /// Whether the agent itself imposes the limit, rather than only recording a library's.
    pub fn is_limited_by_agent(&self) -> bool {
        self.limit.as_ref().is_some_and(|limit| limit.scope > Scope::Nobody)
    }

    /// Describes the bound that the overdue calls have reached, while they limit new ones.
    pub fn describe_limit(&self) -> Option<String> {
        Some(match self.limit.as_ref().filter(|limit| matches!(limit.reason, Reason::CallsOverdue { .. }))?.scope {
            Scope::All => format!(
                "{HANG_CALLS} calls and {:.0?} without any answer, or {STALL_MIN} calls after a trip",
                self.hang_time()
            ),
            Scope::WaitingPools => {
                format!("{} calls without any answer", self.assumed_share().max(self.known_share()))
            }
            _ => format!("{} calls that are or will be overdue, half of the assumed pool", self.assumed_share()),
        })
    }

    fn limit_on(&self, scope: Scope) -> Option<&Limit> {
        self.limit.as_deref().filter(|limit| limit.lifted.is_none() && limit.scope >= scope)
    }

    /// Returns when the next trial is due. Each trial may block a thread forever, so the waits grow with the age of the
    /// oldest overdue call. They grow faster for a quiet caller, which tends to have fewer threads.
    fn next_trial(&self, limit: &Limit, overdue: &[Cohort], source: CallSource) -> Option<MonoTime> {
        let (oldest, newest) = (overdue.first()?.began, overdue.last()?.began.max(limit.unfinished_trial));
        let (rate, age) = (self.activity.rate().max(1), newest.since(oldest));
        let wait = age * (DOUBLING_RATE * 100 / rate).clamp(25, 100) as u32 / 100;
        // Only the first trial comes quickly, in case the calls were stuck by chance.
        let least = if age < QUICK_TRIAL_UNTIL { 0 } else { CALLS_PER_TRIAL * 1_000 / rate.max(8) };
        let assumed = wait.max(Duration::from_millis(least));
        let in_pool = |per_trial: u32| age / (self.pool.workers() / per_trial).clamp(1, TRIALS_MAX);
        // A larger pool can afford more trials. Before a trip, it spares the workers of its own callers.
        let wait = match (source.knows_pool, source.can_wait) {
            (true, false) => in_pool(WORKERS_PER_TRIAL),
            (true, true) if self.pool.workers() >= WORKERS_PER_EARLY_TRIAL => {
                assumed.min(in_pool(WORKERS_PER_EARLY_TRIAL))
            }
            _ => assumed,
        };
        Some(newest + (wait * limit.jitter / 100).min(TRIAL_WAIT_MAX))
    }

    /// Treats a response that is still open as a trial that hangs, because stalled bodies may have caused the limit.
    /// Returns whether it was treated so. This rule expires after [`UNFINISHED_TRIALS_FOR`], or a caller that only
    /// opens streams would stay limited.
    pub(super) fn record_unfinished_trial(&mut self, now: MonoTime, began: MonoTime) -> bool {
        let is_own = |limit: &&mut Limit| {
            matches!(limit.reason, Reason::CallsOverdue { .. }) && now < limit.since + UNFINISHED_TRIALS_FOR
        };
        let Some(limit) = self.limit.as_deref_mut().filter(is_own) else { return false };
        limit.unfinished_trial = began;
        true
    }

    /// When the first call that caused the limit began, and when that cause ended if it has.
    pub fn hang(&self) -> Option<(MonoTime, Option<MonoTime>)> {
        let limit = self.limit.as_deref()?;
        let first = since(self.ages.overdue(), limit.from).first();
        Some((first.map_or(limit.since, |cohort| cohort.began.min(limit.since)), limit.lifted))
    }

    /// Whether a call that started at `began` belongs to a hang that is over.
    pub fn is_of_past_hang(&self, now: MonoTime, began: MonoTime) -> bool {
        let has_recovered = Some(began) <= self.limited_at && self.answered_run >= RECOVERED_RUN;
        self.holds_since.is_none() && (has_recovered || self.has_stayed_calm(now, began))
    }

    /// Whether the service has answered since a call last got stuck, and no call got stuck in the second half of this
    /// call's wait. That is rare while a share of the calls keeps hanging.
    fn has_stayed_calm(&self, now: MonoTime, began: MonoTime) -> bool {
        let Some(stuck_at) = self.stuck_at.filter(|at| began <= *at && *at < self.answered_in_time_at) else {
            return false;
        };
        // The calls of a silent caller are marked late.
        let is_late = |oldest: &Cohort| now.since(oldest.began) > self.long.overdue_after();
        now.since(stuck_at) >= stuck_at.since(began).max(CALM_MIN) && !self.ages.on_time().first().is_some_and(is_late)
    }

    /// The number of calls that are still stuck in a hang that is over.
    pub fn stuck_in_past_hang(&self, now: MonoTime) -> u64 {
        count(self.ages.overdue().iter().filter(|cohort| self.is_of_past_hang(now, cohort.began)))
    }

    /// Allows a trial at once.
    pub fn advance_trial(&mut self) {
        if let Some(limit) = self.limit.as_mut().filter(|limit| limit.early_trial == EarlyTrial::Available) {
            limit.early_trial = EarlyTrial::Due;
        }
    }

    /// Stops counting the calls that are overdue now.
    pub fn write_off(&mut self, now: MonoTime) {
        (self.pile, self.limit, self.holds_since, self.past_hang) = (None, None, None, None);
        self.answered_at = Some(now);
    }

    /// Marks overdue calls, and starts or ends the limit. Returns when to do so again if nothing is reported.
    pub fn review(&mut self, now: MonoTime, around: &Circumstances, rng: &mut dyn Rng) -> Option<MonoTime> {
        self.end_undated();
        if self.baseline.usual().is_some() || around.is_suspect() {
            self.mark_overdue(now, around);
        }
        self.expire_past_hang(now);
        let (total, is_assumed) = (self.totally_hung_since(now, around), self.pool.is_assumed(now));
        let stall = self.stalled_since(now, around);
        let is_harmful = |from: &MonoTime| self.waiting.has_immediate(now) || !self.is_only_slow(now, *from);
        let known = stall.filter(|_| self.stalls_known_pools(now));
        let own = self.piled_since(around).or(stall).filter(|_| is_assumed).filter(is_harmful).or(known).or(total);
        let own = own.map(|from| self.start_of_hang(from));
        if let Some(limit) = self.limit.as_ref().filter(|_| own.is_none() && self.holds_since.is_some()) {
            self.remember_hang(now, limit.from, around);
        }
        self.holds_since = own.map(|_| self.holds_since.unwrap_or(now));
        let due = self.holds_since.map(|since| since + around.sustained);
        let cause = match own.filter(|_| due <= Some(now)) {
            Some(from) => {
                self.baseline.settle(now);
                self.long.settle();
                let calls = count(since(self.ages.overdue(), from));
                let scope = if total.is_some() {
                    Scope::All
                } else {
                    known.map_or(Scope::AssumedPools, |_| Scope::WaitingPools)
                };
                Some(Cause { reason: Reason::CallsOverdue { calls, after: self.long.overdue_after() }, from, scope })
            }
            None => self.cause_on_peers(around).filter(|_| is_assumed).or_else(|| self.cause_in_pool(now)),
        };
        self.limited_at = self.limited_at.max(cause.as_ref().map(|_| now));
        self.apply(now, cause, rng);
        self.limit.take_if(|_| !around.may_limit);
        let ends = self.limit.as_ref().and_then(|limit| limit.lifted).map(|lifted| lifted + LINGER);
        [Some(self.activity.caught_up), due, ends, self.pool.full_until()]
            .into_iter()
            .flatten()
            .filter(|at| *at > now)
            .min()
    }

    fn apply(&mut self, now: MonoTime, cause: Option<Cause>, rng: &mut dyn Rng) {
        match (cause, &mut self.limit) {
            (Some(Cause { reason, from, scope }), Some(limit)) => {
                (limit.reason, limit.from, limit.scope, limit.lifted) = (reason, from, scope, None);
            }
            (Some(Cause { reason, from, scope }), None) => {
                let (jitter, early_trial) = (60 + rng.next_u32() % 81, EarlyTrial::Available);
                self.limit = Some(Box::new(Limit {
                    reason,
                    since: now,
                    scope,
                    lifted: None,
                    jitter,
                    from,
                    early_trial,
                    unfinished_trial: from,
                }));
                (self.answered_run, self.cancelled_run) = (0, 0);
            }
            (None, limit) => {
                let is_drained = self.pile.is_none();
                limit.take_if(|limit| is_drained || now >= *limit.lifted.get_or_insert(now) + LINGER);
            }
        }
    }

    fn mark_overdue(&mut self, now: MonoTime, around: &Circumstances) {
        let after =
            self.long.overdue_after().max(if now < self.streams_until { STREAM_RELEASE.end } else { Duration::ZERO });
        let marked = self.ages.mark_overdue(self.waited_until(now, around).before(after));
        if let Some(first) = marked.first() {
            let pile = self.pile.get_or_insert(Pile { excess: 0, first: *first });
            pile.excess = pile.excess.saturating_add(count(marked).saturating_mul(CALL));
            // A single burst may queue at a healthy service.
            if marked.last().is_some_and(|last| last.began.since(pile.first.began) < BURST_TIME) {
                pile.excess = pile.excess.min(STALL_MIN.max(self.activity.rate() / 10) * CALL);
            }
            self.long.record_overdue(count(marked));
            (self.answered_run, self.cancelled_run) = (0, 0);
            let newest = self.ages.overdue().last().filter(|_| self.overdue() >= PILE_MIN);
            self.stuck_at = newest.map(|newest| newest.began + after);
            if let Some(Limit { early_trial, .. }) = self.limit.as_deref_mut() {
                *early_trial = if *early_trial == EarlyTrial::Due { EarlyTrial::Used } else { EarlyTrial::Available };
            }
        }
        let unanswered = count(self.unanswered());
        let is_usual =
            around.switches.long_polls && !around.is_suspect() && self.long.measure(now, self.ages.begun, unanswered);
        // Stuck calls stop counting after a run of answers that would be unlikely if their share of calls still hung.
        let needed = (10 * CALL / u64::from(self.piling_share().ppm().max(1))).clamp(RUN_MIN, RUN_MAX);
        // A call that hangs is noticed only later, so the answers meanwhile prove nothing.
        let needed = needed + self.activity.rate() * after.as_millis() as u64 / 2_000;
        let is_prompt = self.ages.on_time().first().is_none_or(|oldest| now.since(oldest.began) < after / 2);
        let written_off = self.pile.take_if(|_| is_usual || is_prompt && self.answered_run >= needed);
        let is_large = |pile: &Pile| pile.excess / CALL >= PILE_MIN + self.long.unlikely_run(around.tolerated);
        if let Some(pile) = written_off.filter(|pile| !is_usual && is_large(pile)) {
            self.remember_hang(now, pile.first.began, around);
        }
    }

    /// Puts all overdue calls on the pile. Otherwise the ends of those that passed for long polls would keep it small.
    pub(super) fn pile_overdue_calls(&mut self) {
        let overdue = self.ages.overdue();
        self.pile = overdue.first().map(|first| Pile { excess: count(overdue).saturating_mul(CALL), first: *first });
    }

    /// Shrinks the pile by the overdue calls that have `ended`, and by twice the number of long calls that are usual
    /// among those that have `begun`.
    #[inline]
    pub(super) fn reduce_pile(&mut self, ended: u64, begun: u64) {
        let explained = ended.saturating_mul(CALL).saturating_add(begun * 2 * u64::from(self.long.share().ppm()));
        self.pile.take_if(|pile| {
            pile.excess = pile.excess.saturating_sub(explained);
            pile.excess == 0
        });
    }

    /// The share of calls that have stayed on the pile since it began.
    pub fn piling_share(&self) -> Rate {
        let Some((pile, newest)) = self.pile.zip(self.ages.overdue().last()) else { return Rate::default() };
        if self.answered_in_time_at <= pile.first.began + self.long.overdue_after() / 2 {
            return Rate::ALL;
        }
        Rate::of(pile.excess / CALL, newest.position.saturating_sub(pile.first.position) + 1).unwrap_or(Rate::ALL)
    }

    fn piled_since(&self, around: &Circumstances) -> Option<MonoTime> {
        let (pile, after) =
            (self.pile.filter(|_| around.switches.piles && self.children.is_none())?, self.long.overdue_after());
        let budget = self.assumed_share();
        let budget = if self.past_hang.is_some() { (budget / 2).max(PILE_MIN) } else { budget };
        let budget = budget + self.long.unlikely_run(around.tolerated);
        let calls = pile.excess / CALL;
        let expected = calls + count(self.ages.on_time()) * u64::from(self.piling_share().ppm()) / CALL;
        let has_grown = self.ages.overdue().last()?.began.since(pile.first.began) >= after;
        (has_grown && calls * 2 >= budget && expected >= budget).then_some(pile.first.began)
    }

    fn stalled_since(&self, now: MonoTime, around: &Circumstances) -> Option<MonoTime> {
        let unanswered = self.relapsed(now).unwrap_or_else(|| self.unanswered());
        let needed = self.long.unlikely_run(around.tolerated).max(STALL_MIN);
        // Rejected calls inflate the rate, and with it the assumed pool.
        let is_full = self.holds_since.is_some() || count(self.ages.all()) >= self.assumed_share();
        unanswered
            .first()
            .filter(|_| is_full && self.is_wide() && count(unanswered) >= needed)
            .map(|oldest| oldest.began)
    }

    /// The age from which an unanswered call is taken to hang.
    pub fn hang_time(&self) -> Duration {
        HANG_TIME.max(self.long.overdue_after() * 2)
    }

    fn totally_hung_since(&self, now: MonoTime, around: &Circumstances) -> Option<MonoTime> {
        let oldest = self.unanswered().first()?.began;
        // A trip has already shown the hang. More probes would take the last workers, and leave none to detect its end.
        let (time, calls) = match around.is_tripped {
            true => (Duration::ZERO, STALL_MIN),
            false => (self.hang_time(), HANG_CALLS),
        };
        let is_long = self.waited_until(now, around).since(oldest) >= time;
        let needed = self.long.unlikely_run(around.tolerated).max(calls);
        (is_long && self.is_wide() && count(self.unanswered()) >= needed).then_some(oldest)
    }

    fn is_wide(&self) -> bool {
        self.children.is_none_or(|children| !children.contains(&0))
    }

    fn cause_in_pool(&mut self, now: MonoTime) -> Option<Cause> {
        let from = self.pile.map_or(now, |pile| pile.first.began);
        self.pool.full_reason(now).map(|reason| Cause { reason, from, scope: Scope::Nobody })
    }

    /// Returns the cause of a limit that is based on peer reports. It applies only until the caller gets an answer of
    /// its own.
    fn cause_on_peers(&self, around: &Circumstances) -> Option<Cause> {
        let peers = around.peers.filter(|peers| peers.is_binding)?;
        let is_refuted = self.answered_at.is_some_and(|at| at + ANSWER_REFUTES_FOR > peers.since);
        let reason = Reason::OverdueOnPeers { hosts: peers.hosts, callers: peers.callers };
        (!is_refuted).then_some(Cause {
            reason,
            from: self.answered_at.unwrap_or_default(),
            scope: Scope::AssumedPools,
        })
    }

    /// The overdue calls that began after the latest answer.
    pub(super) fn unanswered(&self) -> &[Cohort] {
        since(self.ages.overdue(), self.answered_at.unwrap_or_default())
    }
}

/// One call, in millionths.
const CALL: u64 = 1_000_000;

/// The fewest unanswered calls that make a stall. Fewer may hang for reasons of their own.
pub(super) const STALL_MIN: u64 = 3;

/// The time and the number of calls that make a total hang. A pause, or a slowdown to a few seconds, stays below them.
const HANG_TIME: Duration = Duration::from_secs(5);
const HANG_CALLS: u64 = 24;

/// While the age of a hang doubles, a pool of a known size gets one trial for this many workers, up to [`TRIALS_MAX`].
const WORKERS_PER_TRIAL: u32 = 8;
const WORKERS_PER_EARLY_TRIAL: u32 = 100;
const TRIALS_MAX: u32 = 10;

const PILE_MIN: u64 = 5;
const BURST_TIME: Duration = Duration::from_millis(100);

/// The bounds on the number of consecutive answers after which a pile stops counting.
const RUN_MIN: u64 = 20;
const RUN_MAX: u64 = 300;

/// This many answers without a new overdue call show that a hang is over.
const RECOVERED_RUN: u64 = 10;

/// A single answer also shows that a hang is over, if no call has become overdue for at least this long.
const CALM_MIN: Duration = Duration::from_secs(3);

/// Up to this many calls a second, each wait between trials is twice the last.
const DOUBLING_RATE: u64 = 24;
const CALLS_PER_TRIAL: u64 = 64;
const QUICK_TRIAL_UNTIL: Duration = Duration::from_millis(1_200);
const TRIAL_WAIT_MAX: Duration = Duration::from_secs(300);

/// An answer up to this long before the peers' report refutes it. Peers report a stall after 0.5 s at the earliest, so
/// that answer is newer than the stall's start.
const ANSWER_REFUTES_FOR: Duration = Duration::from_millis(300);

const UNFINISHED_TRIALS_FOR: Duration = Duration::from_secs(300);
const LINGER: Duration = Duration::from_secs(2);
