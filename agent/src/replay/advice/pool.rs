//! The worker pool of a caller that knows its size. It queues calls and applies [`Reserve`], as the libraries do.

use std::collections::VecDeque;
use std::time::Duration;

use breaker_client::reserve::{Admission, Ending, Endpoint, Reserve, Role, Usage};

use crate::core::backlog::{PoolUpdate, PoolUse};
use crate::core::outcome::Outcome;

/// A pool that only one service uses. Calls are known by their index, and times are in milliseconds.
#[derive(Clone, Debug)]
pub(super) struct Pool {
    usage: Usage,
    reserve: Reserve,
    endpoint: Endpoint,
    waiting: VecDeque<usize>,
    wait_until_ms: u64,
    /// The rejections since the last report, and the workers that were held at the last rejection.
    rejected: u32,
    full_at: Option<u32>,
    reported_ms: Option<u64>,
    arrived_ms: u64,
}

impl Pool {
    pub(super) fn new(workers: u32) -> Self {
        Self {
            usage: Usage { workers, ..Usage::default() },
            reserve: Reserve::default(),
            endpoint: Endpoint::default(),
            waiting: VecDeque::new(),
            wait_until_ms: 0,
            rejected: 0,
            full_at: None,
            reported_ms: None,
            arrived_ms: 0,
        }
    }

    pub(super) fn enter(&mut self, now_ms: u64, call: usize) {
        self.waiting.push_back(call);
        self.arrived_ms = now_ms;
    }

    /// Returns the next waiting call that has a decision, and whether it is allowed.
    pub(super) fn decide(&mut self, now_ms: u64, may_limit: bool) -> Option<(usize, bool)> {
        let call = *self.waiting.front()?;
        let now = Duration::from_millis(now_ms);
        let admission = if may_limit {
            self.reserve.admit(&mut self.endpoint, now, self.usage, Role::Unknown)
        } else {
            Admission::Allow
        };
        match admission {
            Admission::Allow => {}
            Admission::Reject => (self.rejected, self.full_at) = (self.rejected + 1, Some(self.usage.own)),
            Admission::WaitUntil(until) => {
                self.wait_until_ms = u64::try_from(until.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
                return None;
            }
        }
        self.waiting.pop_front();
        Some((call, admission == Admission::Allow))
    }

    /// Takes a worker for a call that the breaker has allowed too.
    pub(super) fn begin(&mut self, now_ms: u64) {
        self.set_held(self.usage.total + 1);
        self.reserve.record_sent(&mut self.endpoint, Duration::from_millis(now_ms));
    }

    pub(super) fn end(&mut self, now_ms: u64, outcome: Outcome, took: Duration) {
        self.set_held(self.usage.total - 1);
        let ending = match outcome {
            Outcome::Cancelled => return,
            Outcome::Success | Outcome::Ignored => Ending::Answer,
            Outcome::Failure | Outcome::Timeout | Outcome::Throttled | Outcome::Abandoned => Ending::Error,
        };
        self.reserve.record_end(&mut self.endpoint, Duration::from_millis(now_ms), self.usage, ending, took);
    }

    /// Each logged call is taken for a request, so none shows a fan-out.
    fn set_held(&mut self, held: u32) {
        self.usage = Usage { total: held, own: held, endpoint: held, ..self.usage };
    }

    /// Returns the report to the agent, if one is due.
    pub(super) fn report(&mut self, now_ms: u64) -> Option<PoolUpdate> {
        if self.rejected == 0 && self.reported_ms.is_some_and(|at| now_ms < at + REPORT_EVERY_MS) {
            return None;
        }
        let Usage { workers, own: held, .. } = self.usage;
        self.full_at = self.full_at.filter(|full_at| self.rejected > 0 || held >= (*full_at).max(1));
        Some(PoolUpdate {
            is_new: self.reported_ms.replace(now_ms).is_none(),
            usage: PoolUse { held, workers, is_service_pool: false },
            is_full: self.full_at.is_some(),
            rejected: std::mem::take(&mut self.rejected),
            ..PoolUpdate::default()
        })
    }

    /// When a wait ends or a report is due.
    pub(super) fn deadline_ms(&self) -> Option<u64> {
        let report = self.reported_ms.map(|at| at + REPORT_EVERY_MS);
        let report = report.filter(|at| self.usage.own > 0 && *at <= self.arrived_ms + REPORTS_FOR_MS);
        report.into_iter().chain((!self.waiting.is_empty()).then_some(self.wait_until_ms)).min()
    }
}

const REPORT_EVERY_MS: u64 = 1_000;

/// Reports stop this long after the last call began, which bounds the work for calls that last for days.
const REPORTS_FOR_MS: u64 = 60_000;
