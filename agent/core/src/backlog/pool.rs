//! What is known about the caller's worker pool.
//!
//! A library that knows the size protects the pool itself, and only reports that it is full. For any other caller the
//! agent assumes a size.
//!
//! The assumed size is large enough that no call is rejected in bursts, surges, heavy tails, long polls, a pause of
//! 400 ms, or at ten times the usual latency up to about 2 s, even if calls cannot [wait](super::waiting).
//! `agent/docs/known-limits.md` says what a wrong assumption costs.
//!
//! For a fast service, that size is 20 workers up to 13 calls a second, 75 at 50 calls, and usually 200 from 134 calls.
//!
//! A service may hold half of the assumed pool. If a hang keeps returning, its stuck calls add up, and can reach twice
//! the assumed size.
//!
//! Some callers are exempt from a limit at first ([`CallSource::rides_out`]): for 10 s with Java's virtual threads, and
//! for 30 s if the service has a stated connection pool. The library's reserve still applies to them at once.

use std::time::Duration;

use super::ages::count;
use super::{Backlog, Lag};
use crate::calls::progress::Progress;
use crate::calls::wait::Wait;
use crate::reason::Reason;
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Pool {
    /// From when all of the user's calls are taken to come from pools of a known size.
    known_from: Option<MonoTime>,
    /// The smallest recently reported size, and until when it applies.
    smallest: (u32, MonoTime),
    full: Option<(PoolUse, MonoTime)>,
    /// Until when the service holds its whole share of a pool, even if no call has been rejected for that.
    pub(super) crowded_until: MonoTime,
    /// When the service began to hold its whole share. A prompt answer resets this, because a batch job fills its pool
    /// at any latency.
    filled_at: Option<MonoTime>,
}

/// What a call's client knows about its worker pool, and which features it supports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallSource {
    pub knows_pool: bool,
    /// Whether it asks again after [`Reason::PoolWait`].
    pub can_wait: bool,
    /// For how long its pool can hold the calls of a hang that limits other callers.
    pub rides_out: Duration,
    pub wait: Wait,
    /// Whether its application has closed its own breaker, so that trips do not apply to it.
    pub is_lifted: bool,
    /// Whether a proxy makes the call. Proxies ask only during trouble, so no rate limit rejects their calls.
    pub is_proxied: bool,
    pub progress: Progress,
    pub lag: Lag,
}

/// The workers that one service holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PoolUse {
    pub held: u32,
    pub workers: u32,
    /// Whether they are the connections of the service's own pool.
    pub is_service_pool: bool,
}

/// A library's report on a pool whose workers it counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PoolUpdate {
    /// Whether this is the pool's first report. The call that preceded it still looked like one from an unknown pool.
    pub is_new: bool,
    /// Whether the size says nothing about the real workers, so that one is still assumed.
    pub is_nominal: bool,
    pub usage: PoolUse,
    /// Whether the pool has no room for the service.
    pub is_full: bool,
    /// The calls that were rejected because the pool was full, and those that only shadow mode allowed.
    pub rejected: u32,
    pub would_reject: u32,
}

impl PoolUse {
    #[must_use]
    pub fn reason(self) -> Reason {
        Reason::PoolFull { held: self.held, workers: self.workers, is_service_pool: self.is_service_pool }
    }

    /// The libraries give a slow service three quarters of a pool.
    fn is_whole_share(self) -> bool {
        u64::from(self.held) * 4 >= u64::from(self.workers) * 3
    }
}

impl Pool {
    pub(super) fn is_assumed(&self, now: MonoTime) -> bool {
        self.known_from.is_none_or(|from| now < from)
    }

    pub(super) fn workers(&self) -> u32 {
        self.smallest.0
    }

    pub(super) fn filled_at(&self, now: MonoTime) -> Option<MonoTime> {
        self.filled_at.filter(|_| now < self.crowded_until)
    }

    pub(super) fn record_prompt_answer(&mut self, began: MonoTime) {
        self.filled_at.take_if(|at| *at <= began);
    }

    pub(super) fn full_until(&self) -> Option<MonoTime> {
        self.full.map(|(_, until)| until)
    }

    pub(super) fn full_reason(&mut self, now: MonoTime) -> Option<Reason> {
        self.full.take_if(|(_, until)| *until <= now);
        self.full.map(|(usage, _)| usage.reason())
    }
}

impl Backlog {
    pub fn update_pool(&mut self, now: MonoTime, update: PoolUpdate) {
        self.activity.record(now, update.rejected);
        if !update.is_nominal {
            self.pool.known_from = self.pool.known_from.filter(|_| !update.is_new).or(Some(now));
        }
        if update.usage.workers <= self.pool.smallest.0 || self.pool.smallest.1 <= now {
            self.pool.smallest = (update.usage.workers, now + REPORT_LASTS);
        }
        if update.is_full || update.usage.is_whole_share() {
            if self.pool.crowded_until <= now {
                self.pool.filled_at = Some(now);
            }
            self.pool.crowded_until = now + REPORT_LASTS;
        }
        if update.is_full && !self.is_for_children() {
            self.pool.full = Some((update.usage, now + REPORT_LASTS));
        }
    }

    /// Records where a call comes from.
    #[inline]
    pub fn record_source(&mut self, now: MonoTime, source: CallSource) {
        self.lag.merge(now, source.lag);
        self.waiting.record_source(now + ASSUMED_FOR, source);
        if let Some(from) = self.pool.known_from.as_mut().filter(|_| !source.knows_pool) {
            *from = now + ASSUMED_FOR;
        }
    }

    /// The smallest size that this user's pools have reported recently, or 0.
    pub fn reported_workers(&self) -> u32 {
        self.pool.workers()
    }

    /// The pool that is assumed for this user's calls, if any.
    pub fn assumed_pool(&self, now: MonoTime) -> Option<PoolUse> {
        let [held, workers] = [count(self.ages.all()), self.assumed_workers()].map(|n| n.min(u32::MAX.into()) as u32);
        self.pool.is_assumed(now).then_some(PoolUse { held, workers, is_service_pool: false })
    }

    /// The number of workers that a service may hold in the assumed pool. The share is smaller than in a known pool,
    /// because the agent learns of calls late.
    pub(super) fn assumed_share(&self) -> u64 {
        self.assumed_workers() / 2
    }

    fn assumed_workers(&self) -> u64 {
        let after = self.long.overdue_after();
        let calls_in = |time: Duration| self.activity.rate().saturating_mul(time.as_millis() as u64) / 1_000;
        calls_in(ASSUMED_TIME.max(after * 4 / 3)).clamp(ASSUMED_MIN, ASSUMED_MAX.max(calls_in(after / 2)))
    }
}

/// An unknown pool is assumed to have a worker for each call that arrives in this time, within the bounds below. The
/// upper bound is Tomcat's default.
const ASSUMED_TIME: Duration = Duration::from_millis(1_500);
const ASSUMED_MIN: u64 = 20;
const ASSUMED_MAX: u64 = 200;

/// How long a pool is assumed after a call from an unknown pool, if the user also has known pools.
const ASSUMED_FOR: Duration = Duration::from_secs(10);

/// How long a report on a pool stays valid. Libraries report once a second.
pub(super) const REPORT_LASTS: Duration = Duration::from_secs(2);
