//! The backlogs of a service, which track its calls in flight to detect hangs and queues. Each user has its own, so
//! that one user's stuck calls do not limit another.

use std::time::Duration;

use super::Service;
use super::users::{Caller, USERS_MAX};
use crate::backlog::{Backlog, Circumstances, OverduePeers, PoolUse};
use crate::baseline::{Baseline, Misses, UsualLatency};
use crate::breaker::state::StateKind;
use crate::calls::durations::Durations;
use crate::outcome::{Call, Cause, Outcome};
use crate::policy::{Rate, WindowShape};
use crate::reason::Reason;
use crate::recovery::ramp::{OverloadEntry, Ramp};
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backlogs {
    /// A user's direct calls and its calls through children are kept apart.
    each: Vec<(Caller, Backlog)>,
    pub peers: Option<OverduePeers>,
    /// The number of peers with overdue calls at the last review, even below a quorum.
    pub overdue_peers: u32,
    /// The baseline before a restart of the agent.
    pub saved: Durations,
    /// Until when a queue is attributed to the caller itself.
    pub own_delay_until: MonoTime,
    pub review_at: Option<MonoTime>,
}

impl Backlogs {
    #[inline]
    pub fn get(&self, caller: Caller, is_for_children: bool) -> Option<&Backlog> {
        self.find(caller, is_for_children).map(|index| &self.each[index].1)
    }

    #[inline]
    pub fn get_or_create(&mut self, now: MonoTime, caller: Caller, is_for_children: bool) -> &mut Backlog {
        let index = self.find(caller, is_for_children).unwrap_or_else(|| {
            self.each.reserve_exact(1);
            self.each.push((caller, Backlog::new(now, is_for_children, &self.saved)));
            self.each.len() - 1
        });
        &mut self.each[index].1
    }

    pub fn is_empty(&self) -> bool {
        self.each.is_empty()
    }

    pub fn all_mut(&mut self) -> impl Iterator<Item = &mut Backlog> {
        self.each.iter_mut().map(|(_, backlog)| backlog)
    }

    /// The service's usual latency. With several users it is that of the slowest, because they share ramps and
    /// incidents.
    pub fn usual_latency(&self) -> Option<UsualLatency> {
        self.baseline().map_or_else(|| UsualLatency::of(&self.saved), Baseline::usual)
    }

    pub fn usual_misses(&self) -> Option<Misses> {
        self.baseline().map_or_else(|| Misses::of(&self.saved), Baseline::misses)
    }

    pub fn is_baseline_doubtful(&self) -> bool {
        self.baseline().is_some_and(Baseline::is_doubtful)
    }

    pub fn baseline_to_save(&self) -> Durations {
        self.baseline().map_or_else(|| self.saved.clone(), Baseline::condensed)
    }

    fn baseline(&self) -> Option<&Baseline> {
        self.all().map(Backlog::baseline).max_by_key(|baseline| baseline.usual().map(|usual| usual.p90))
    }

    /// The first user whose direct calls are delayed.
    pub fn delayed_user(&self, now: MonoTime) -> Option<Caller> {
        let is_delayed = |backlog: &Backlog| !backlog.is_for_children() && backlog.delayed(now).is_some();
        self.each.iter().find(|(_, backlog)| is_delayed(backlog)).map(|(caller, _)| *caller)
    }

    /// Returns the worker pools that are assumed for users who have not reported theirs.
    pub fn assumed_pools(&self, now: MonoTime) -> impl Iterator<Item = PoolUse> {
        self.direct().filter_map(move |backlog| backlog.assumed_pool(now))
    }

    pub fn smallest_pool(&self) -> Option<u32> {
        self.direct().map(Backlog::reported_workers).filter(|workers| *workers > 0).min()
    }

    /// Whether a user's calls are limited. For [`Caller::Nobody`], which the page uses, this is true only if all users'
    /// calls are.
    #[inline]
    pub fn limits(&self, caller: Caller) -> bool {
        let limits = |user| [false, true].iter().any(|level| self.get(user, *level).and_then(Backlog::limit).is_some());
        match caller {
            Caller::Nobody => !self.is_empty() && self.each.iter().all(|(user, _)| limits(*user)),
            user => limits(user),
        }
    }

    pub fn is_limited_by_agent(&self) -> bool {
        self.all().any(Backlog::is_limited_by_agent)
    }

    /// Describes the bound that overdue calls have reached, while they limit new ones.
    pub fn describe_limit(&self) -> Option<String> {
        self.all().find_map(Backlog::describe_limit)
    }

    /// The number of calls in flight that are not overdue.
    pub fn on_time(&self) -> u64 {
        self.all().map(Backlog::on_time).sum()
    }

    /// The number of overdue direct calls.
    pub fn overdue(&self) -> u64 {
        self.direct().map(Backlog::overdue).sum()
    }

    /// The number of overdue direct calls that are left over from a hang that has ended.
    pub fn stuck_in_past_hang(&self, now: MonoTime) -> u64 {
        self.direct().map(|backlog| backlog.stuck_in_past_hang(now)).sum()
    }

    /// The share of calls that become overdue, while that limits new ones.
    pub fn overdue_share(&self) -> Option<Rate> {
        self.all().filter(|backlog| backlog.limit().is_some()).map(Backlog::piling_share).max()
    }

    pub fn limited_since(&self) -> Option<MonoTime> {
        self.all().filter_map(Backlog::limit).map(|(_, since)| since).min()
    }

    /// When the calls that cause a limit began to hang, and when they stopped if they have.
    pub fn hang(&self) -> Option<(MonoTime, Option<MonoTime>)> {
        self.all().filter_map(Backlog::hang).min()
    }

    /// Whether this host's own calls are overdue, and no user's calls contradict that.
    pub fn are_overdue(&self, now: MonoTime) -> bool {
        let is_overdue = |backlog: &Backlog| {
            matches!(backlog.limit(), Some((Reason::CallsOverdue { .. } | Reason::PoolFull { .. }, _)))
        };
        self.all().any(is_overdue) && !self.all().any(|backlog| !is_overdue(backlog) && backlog.is_served(now))
    }

    /// Returns the first overload that `find` sees in direct calls, unless a user's calls contradict it.
    pub fn overload(&self, now: MonoTime, find: impl Fn(&Backlog) -> Option<OverloadEntry>) -> Option<OverloadEntry> {
        self.direct().find_map(find).filter(|_| !self.all().any(|backlog| backlog.is_served(now)))
    }

    fn all(&self) -> impl Iterator<Item = &Backlog> {
        self.each.iter().map(|(_, backlog)| backlog)
    }

    fn direct(&self) -> impl Iterator<Item = &Backlog> {
        self.all().filter(|backlog| !backlog.is_for_children())
    }

    /// Returns the index of a user's backlog. Users beyond the limit share the last one.
    #[inline]
    fn find(&self, caller: Caller, is_for_children: bool) -> Option<usize> {
        let alike = (0..self.each.len()).filter(|index| self.each[*index].1.is_for_children() == is_for_children);
        alike
            .zip(1..)
            .find(|(index, users)| self.each[*index].0 == caller || *users == USERS_MAX)
            .map(|(index, _)| index)
    }
}

impl Service {
    /// Why overdue calls limit new ones, if they do.
    #[inline]
    pub fn backlog_reason(&self) -> Option<Reason> {
        self.backlogs.all().find_map(Backlog::limit).filter(|_| self.may_limit()).map(|(reason, _)| reason.clone())
    }

    /// Classifies a call. A tolerated error that may mean an overload counts as throttled, so that less traffic is
    /// tried.
    #[inline]
    pub fn outcome_for_backlog(&self, now: MonoTime, call: &Call) -> Outcome {
        let is_shed = || call.cause().is_some_and(Cause::may_be_overload) && self.breaker.works_in_part(now);
        match self.breaker.policy().classify(call) {
            Outcome::Failure if is_shed() => Outcome::Throttled,
            outcome => outcome,
        }
    }

    /// Whether the policy and the overrides allow adaptive limits.
    #[inline]
    pub fn may_limit(&self) -> bool {
        self.breaker.policy().adaptive_concurrency && self.breaker.state().local_override().is_none()
    }

    #[inline]
    pub fn circumstances(&self) -> Circumstances {
        Circumstances {
            may_limit: self.may_limit(),
            sustained: self.breaker.policy().conditions.sustained.unwrap_or_default(),
            is_tripped: matches!(self.state(), StateKind::Open | StateKind::HalfOpen),
            is_ramping: self.state() == StateKind::Ramping,
            is_held_to_quota: self.breaker.ramp().is_some_and(Ramp::is_throttled),
            tolerated: self.breaker.tolerated_timeouts(),
            peers: self.backlogs.peers,
            switches: self.breaker.switches,
        }
    }

    /// Tells the breaker how many direct calls in flight have become slow within its window. Returns when that may next
    /// change its verdict.
    /// Ancestors count a slow call only when it ends.
    #[inline]
    pub fn count_slow_in_flight(&mut self, now: MonoTime) -> Option<MonoTime> {
        let policy = self.breaker.policy();
        policy.conditions.slow_call_rate?;
        let slow = policy.conditions.slow_call_duration + Duration::from_nanos(1);
        let window = match policy.window {
            WindowShape::Time { bucket, buckets } => bucket * buckets as u32,
            WindowShape::Count { .. } => COUNT_WINDOW_TIME,
        };
        let fast_from = now.before(policy.conditions.slow_call_duration);
        let from = fast_from.before(window).max(self.breaker.since());
        let begun_since = |then| self.backlogs.direct().map(move |backlog| backlog.begun_since(then));
        let calls_since = |then| begun_since(then).map(|(calls, _)| calls).sum::<u64>();
        let calls = calls_since(from).saturating_sub(calls_since(fast_from));
        let next = begun_since(fast_from).filter_map(|(_, first)| first).min().map(|first| first + slow);
        self.breaker.slow_in_flight = calls;
        next.into_iter().chain((calls > 0).then(|| now + WINDOW_CHECK)).min()
    }
}

/// How long a slow call in flight stays in a count window, so that calls that never end do not add up.
const COUNT_WINDOW_TIME: Duration = Duration::from_secs(60);

/// How often the slow share is rechecked. It also rises as fast calls leave the window.
const WINDOW_CHECK: Duration = Duration::from_millis(250);
