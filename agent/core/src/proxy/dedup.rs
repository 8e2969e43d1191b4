//! Counts a call once if both a proxy and the application behind it report it.
//!
//! The calls that applications have reported are subtracted from the proxy's count. Their reports may arrive just after
//! the proxy's, so while applications are reporting, a proxy's calls are held back until its next report.

use std::collections::BTreeMap;

use super::values::{ObservedCalls, ProxyId};
use crate::calls::totals::OutcomeCounts;
use crate::name::ServiceName;
use crate::outcome::Outcome;
use crate::services::Services;
use crate::time::MonoTime;

/// The calls to one service, split by who reported them.
#[derive(Clone, Debug, Default)]
pub(super) struct ServiceBalance {
    /// Calls counted from proxies' reports.
    taken: CallCounts,
    /// Calls reported by applications.
    reported: CallCounts,
    proxies: BTreeMap<ProxyId, ProxyBalance>,
}

/// Matches one proxy's reports of a service against those of applications.
#[derive(Clone, Debug)]
struct ProxyBalance {
    /// The applications' total at the proxy's last report.
    reported: CallCounts,
    /// Calls that applications have reported and the proxy has not yet.
    ahead: CallCounts,
    /// When applications last reported any.
    reported_at: Option<MonoTime>,
    /// Calls held back until the proxy's next report.
    waiting: Vec<ObservedCalls>,
}

/// Counts of successful and unsuccessful calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallCounts {
    pub good: u64,
    bad: u64,
}

/// All reported calls to a service and its instances, from applications and proxies.
pub fn reported_calls(services: &Services, service: &ServiceName) -> CallCounts {
    let all = services.views_from(service.as_str());
    all.map(|view| CallCounts::of(view.totals.ended)).fold(CallCounts::default(), CallCounts::plus)
}

impl ServiceBalance {
    /// Whether calls of this proxy are held back.
    pub(super) fn holds_back(&self, proxy: ProxyId) -> bool {
        self.proxies.get(&proxy).is_some_and(|balance| !balance.waiting.is_empty())
    }

    /// Attributes to proxies the calls that have ended between two totals.
    pub(super) fn note_taken(&mut self, before: CallCounts, after: CallCounts) {
        self.taken = self.taken.plus(after.less(before));
    }

    /// Returns how many of the `ended` calls applications reported. The total drops when an instance is evicted; the
    /// missing calls are taken to be the proxy's.
    fn reported(&mut self, ended: CallCounts) -> CallCounts {
        let known = |taken: u64, reported: u64, ended: u64| taken.min(ended.saturating_sub(reported));
        self.taken = CallCounts {
            good: known(self.taken.good, self.reported.good, ended.good),
            bad: known(self.taken.bad, self.reported.bad, ended.bad),
        };
        self.reported = ended.less(self.taken);
        self.reported
    }

    /// Adds a proxy's report, given the service's total of `ended` calls. Returns the calls to count now.
    pub(super) fn update(
        &mut self,
        now: MonoTime,
        proxy: ProxyId,
        ended: CallCounts,
        calls: Vec<ObservedCalls>,
    ) -> Vec<ObservedCalls> {
        let reported = self.reported(ended);
        if self.proxies.len() >= PROXIES_MAX && !self.proxies.contains_key(&proxy) {
            self.proxies.retain(|_, balance| !balance.waiting.is_empty());
        }
        let balance = self.proxies.entry(proxy).or_insert_with(|| ProxyBalance {
            reported,
            ahead: CallCounts::default(),
            reported_at: None,
            waiting: Vec::new(),
        });
        let news = reported.less(std::mem::replace(&mut balance.reported, reported));
        if news != CallCounts::default() {
            balance.reported_at = Some(now);
        }
        let mut ready = std::mem::take(&mut balance.waiting);
        if balance.reported_at.is_some_and(|at| now.since(at).as_secs() < REPORTED_FOR) {
            balance.waiting = calls;
        } else {
            ready.extend(calls);
        }
        let mut known = balance.ahead.plus(news);
        for calls in &mut ready {
            let known = if calls.call.outcome == Outcome::Success { &mut known.good } else { &mut known.bad };
            let both = (*known).min(calls.calls.into());
            *known -= both;
            calls.calls -= u32::try_from(both).unwrap_or(calls.calls);
        }
        // Older calls that the proxy still has not reported did not go through it.
        balance.ahead = CallCounts { good: known.good.min(news.good), bad: known.bad.min(news.bad) };
        ready
    }
}

impl CallCounts {
    fn of(ended: OutcomeCounts) -> Self {
        let good = ended.succeeded + ended.ignored;
        Self { good, bad: ended.all() - good }
    }

    fn plus(self, other: Self) -> Self {
        Self { good: self.good + other.good, bad: self.bad + other.bad }
    }

    fn less(self, other: Self) -> Self {
        Self { good: self.good.saturating_sub(other.good), bad: self.bad.saturating_sub(other.bad) }
    }
}

/// With this many proxies for one service, those without held-back calls are forgotten.
const PROXIES_MAX: usize = 16;

/// For how many seconds after its last report an application is expected to send more.
const REPORTED_FOR: u64 = 60;
