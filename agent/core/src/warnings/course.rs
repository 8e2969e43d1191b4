//! When a service was healthy and when it was in trouble, as this host's calls show. That distinguishes a dependency
//! that caused the trouble from one that merely fails at the same time.

use std::time::Duration;

use super::losses::{Attempts, Fate, Tally};
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Course {
    period: Tally,
    /// Whether the service was unusually slow during the period.
    was_slow: bool,
    /// Whether the previous period had trouble.
    had_trouble: bool,
    /// The start of the last healthy period.
    healthy_from: Option<MonoTime>,
    /// When the present trouble had lasted for two periods.
    established_at: Option<MonoTime>,
    /// The last call that was slow, or failed soon after another. A lone failure may be a usual one.
    last_unusual: MonoTime,
    /// A bit for each of the last eight completed calls, set if it did not reach the service.
    unreachable: u8,
    /// The same for all failures.
    failed: u8,
}

/// The time in which a caller suffers from one of its dependencies.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spell {
    pub(super) began: MonoTime,
    /// When it last resumed after a pause; at first, when it began.
    pub(super) resumed: MonoTime,
    pub(super) ended: Option<MonoTime>,
}

impl Course {
    pub(super) fn record(&mut self, now: MonoTime, attempts: Attempts) {
        if attempts.fate != Fate::Rejected {
            for _ in 0..attempts.calls.min(u8::BITS) {
                self.unreachable = self.unreachable << 1 | u8::from(attempts.fate == Fate::Unreachable);
                self.failed = self.failed << 1 | u8::from(attempts.fate != Fate::Served);
            }
        }
        if matches!(attempts.fate, Fate::Failed | Fate::Unreachable) && self.failed.count_ones() > 1 {
            self.last_unusual = now;
        }
        self.period.add(now, attempts);
        if self.period.calls >= PERIOD_CALLS && now.since(self.period.since) >= PERIOD {
            self.finish_period(now, attempts.usually_failing);
        }
    }

    pub(super) fn record_slowness(&mut self, now: MonoTime) {
        self.was_slow = true;
        self.last_unusual = now;
    }

    pub(super) fn was_healthy_after(&self, time: MonoTime) -> bool {
        self.healthy_from.is_some_and(|from| from >= time)
    }

    /// Whether a dependency that the service suffered from during `spell` can be the cause of its trouble. It cannot
    /// if the service failed long before it, kept failing after it, refuses connections, or stayed healthy despite it.
    pub(super) fn fits(&self, spell: Spell) -> bool {
        let came_first = self.established_at.is_some_and(|established| established < spell.began);
        let outlasts = spell.ended.is_some_and(|ended| self.last_unusual.since(ended) > STRAGGLERS);
        let is_unreachable = self.unreachable.count_ones() > u8::BITS / 2;
        !(came_first || outlasts || is_unreachable || self.was_healthy_after(spell.resumed))
    }

    fn finish_period(&mut self, now: MonoTime, usually_failing: i32) {
        let period = std::mem::take(&mut self.period);
        let excess = period.excess(usually_failing);
        let has_trouble = std::mem::take(&mut self.was_slow) || excess >= TROUBLE_MIN;
        if has_trouble && self.had_trouble {
            self.established_at.get_or_insert(now);
        } else if !has_trouble && excess <= HEALTHY_MAX {
            self.healthy_from = Some(period.since);
            self.established_at = None;
        }
        self.had_trouble = has_trouble;
    }
}

impl Spell {
    pub(super) fn starting(now: MonoTime) -> Self {
        Self { began: now, resumed: now, ended: None }
    }
}

/// A period is at least this long: enough for another host to notice a failing dependency and to publish it.
pub(super) const PERIOD: Duration = Duration::from_secs(15);

/// A period has at least this many calls, so that a partial outage rarely looks healthy by chance.
const PERIOD_CALLS: u64 = 50;

/// Lost calls per thousand beyond the baseline. Between these two, a period is neither healthy nor in trouble.
const HEALTHY_MAX: i32 = 10;
const TROUBLE_MIN: i32 = 150;

/// How long calls may still fail after their cause has ended. Chosen by feel.
const STRAGGLERS: Duration = Duration::from_secs(5);
