//! Passes the calls that wait in HAProxy or Envoy to the service's backlog, while the service answers none.
//!
//! Both proxies show waiting calls only once a second, which is too coarse to tell a partial hang from long polls. So
//! only a *stall* counts: the waiting calls keep growing without any answer. The first answer ends it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::values::{ObservedCalls, ProxyId, WaitingCalls};
use super::{ProxyHandler, top};
use crate::breaker::state::StateKind;
use crate::name::ServiceName;
use crate::outcome::Outcome;
use crate::policy::Rate;
use crate::services::SERVICES_MAX;
use crate::time::MonoTime;

#[derive(Clone, Debug, Default)]
pub(super) struct Stalls {
    each: BTreeMap<(ProxyId, ServiceName), Stall>,
    /// When to look for stalls that are no longer reported.
    pub(super) sweep_at: Option<MonoTime>,
}

#[derive(Clone, Debug, Default)]
struct Stall {
    since: MonoTime,
    reported: MonoTime,
    /// The calls that have begun to wait since the last answer, and those of them that the backlog has.
    waiting: u32,
    tracked: u32,
    /// The most calls that one report has added. For HAProxy, that is the calls of a second.
    growth: u32,
    /// Since when a trial call has been allowed, but not made.
    trial_since: Option<MonoTime>,
}

impl Stalls {
    /// Returns the share of calls that gives HAProxy about one trial a second; `None` without a stall. The share grows
    /// until a trial is made, in case the traffic has dropped.
    pub(super) fn trial_share(
        &mut self,
        now: MonoTime,
        proxy: ProxyId,
        service: &ServiceName,
        is_due: bool,
    ) -> Option<Rate> {
        let stall = self.each.get_mut(&(proxy, service.clone())).filter(|stall| stall.tracked > 0)?;
        stall.trial_since = is_due.then(|| stall.trial_since.unwrap_or(now));
        let calls = stall.trial_since.map_or(0, |since| 1 << (now.since(since).as_secs() / DOUBLING_SECONDS).min(32));
        let demand = u64::from(stall.growth);
        Rate::of(demand.min(calls), demand)
    }
}

impl ProxyHandler<'_> {
    /// Records how a service's waiting calls have changed. A report without a change confirms that they still wait.
    pub fn take_waiting(&mut self, now: MonoTime, proxy: ProxyId, service: &ServiceName, calls: WaitingCalls) {
        if !self.is_guarded(now, proxy, &top(service.clone())) {
            return;
        }
        if calls.answered > 0 {
            self.breakers.learn_latency(now, proxy, service.as_str(), calls.latency, calls.answered);
        }
        let view = self.breakers.services().view(service.as_str());
        if calls.answered > 0
            || !view.is_some_and(|view| matches!(view.state(), StateKind::Closed | StateKind::Ramping))
        {
            return self.end_stall(now, proxy, service);
        }
        let (stalls, key) = (&mut self.proxies.stalls, (proxy, service.clone()));
        if calls.began > 0 && stalls.each.len() < SERVICES_MAX {
            stalls.each.entry(key.clone()).or_insert(Stall { since: now, ..Stall::default() });
            stalls.sweep_at.get_or_insert(now + SWEEP_EVERY);
        }
        let Some(stall) = stalls.each.get_mut(&key) else { return };
        stall.waiting = stall.waiting.saturating_add(calls.began).saturating_sub(calls.ended);
        if stall.waiting == 0 {
            return self.end_stall(now, proxy, service);
        }
        (stall.reported, stall.growth) = (now, stall.growth.max(calls.began));
        let has_grown = calls.began > 0 && stall.waiting >= CALLS_MIN && now.since(stall.since) >= BURST_TIME;
        if has_grown || stall.tracked > 0 {
            let (before, after) = (std::mem::replace(&mut stall.tracked, stall.waiting), stall.waiting);
            stall.trial_since.take_if(|_| after > before);
            self.breakers.track_waiting(now, proxy, service.as_str(), before, after);
        }
    }

    pub(super) fn end_stall_if_answered(&mut self, now: MonoTime, proxy: ProxyId, calls: &ObservedCalls) {
        if matches!(calls.call.outcome, Outcome::Success | Outcome::Ignored | Outcome::Throttled) {
            self.end_stall(now, proxy, &calls.target.service);
        }
    }

    /// Ends the stalls of proxies that have stopped reporting.
    pub(super) fn sweep_stalls(&mut self, now: MonoTime) {
        let stalls = &mut self.proxies.stalls;
        if stalls.sweep_at.is_some_and(|at| at <= now) {
            let stale = stalls.each.extract_if(.., |_, stall| now.since(stall.reported) >= FORGOTTEN_AFTER);
            for ((proxy, service), stall) in stale {
                self.breakers.track_waiting(now, proxy, service.as_str(), stall.tracked, 0);
            }
            stalls.sweep_at = (!stalls.each.is_empty()).then(|| now + SWEEP_EVERY);
        }
    }

    fn end_stall(&mut self, now: MonoTime, proxy: ProxyId, service: &ServiceName) {
        if let Some(stall) = self.proxies.stalls.each.remove(&(proxy, service.clone())) {
            self.breakers.track_waiting(now, proxy, service.as_str(), stall.tracked, 0);
        }
    }
}

/// Fewer calls in a row may be long polls.
const CALLS_MIN: u32 = 10;

/// Calls that begin within this time are one burst, such as clients that reconnect.
const BURST_TIME: Duration = Duration::from_millis(400);

/// The time in which the share for a trial doubles: two of HAProxy's checks.
const DOUBLING_SECONDS: u64 = 4;

const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);
const SWEEP_EVERY: Duration = Duration::from_secs(1);
