//! The chance that a call would succeed under the active faults, if the service had spare capacity.

use std::collections::BTreeMap;
use std::time::Duration;

use super::facts::Facts;
use super::roster::PathId;
use super::service::{Condition, ServiceQueue, share_faster_than};
use super::truth::Window;
use crate::plan::HostEffect;

/// What would become of a host's call to a service.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Odds {
    /// The chance that it leaves the host, and passes that host's own errors and quotas.
    pub(crate) leaves: f64,
    /// The chance that a call that has left succeeds.
    succeeds_then: f64,
}

impl Odds {
    fn of(facts: &Facts, at: Duration, host: usize, service: PathId, condition: Condition) -> Self {
        let roster = &facts.roster;
        let lines = roster.lines(host).filter(|(path, _)| *path == service);
        let timeout = lines.map(|(_, line)| line.timeout).max().unwrap_or(roster.timeout(service));
        let limit = timeout.saturating_sub(condition.slow + roster.round_trip);
        let in_time = roster
            .service(service)
            .map_or(1.0, |service| share_faster_than(&service, limit.saturating_sub(service.shape.distance)));
        let is_lost =
            condition.down.is_some() || facts.truth.blocks_calls(host, roster.name(service), Window::moment(at));
        let succeeds_then = if is_lost { 0.0 } else { (1.0 - condition.errors) * (1.0 - condition.hangs) * in_time };
        let passes = facts.truth.host_effects((host, None), roster.name(service), at).map(|(_, effect)| match effect {
            HostEffect::Errors { rate, .. } => 1.0 - rate,
            HostEffect::Quota { to, .. } => (to / roster.call_rate(host, service)).min(1.0),
        });
        Self { leaves: (1.0 - facts.truth.host_failure_rate(host, at)) * passes.product::<f64>(), succeeds_then }
    }

    pub(crate) fn succeeds(self) -> f64 {
        self.leaves * self.succeeds_then
    }

    /// Returns whether the call is all but certain to fail.
    pub(crate) fn is_futile(self) -> bool {
        self.succeeds() < FUTILE
    }
}

/// The odds of each host and service since the faults last changed.
#[derive(Default)]
pub(super) struct OddsCache(BTreeMap<(usize, PathId), Odds>);

impl OddsCache {
    pub(super) fn get(
        &mut self,
        facts: &Facts,
        at: Duration,
        call: (usize, PathId),
        queues: &BTreeMap<PathId, ServiceQueue>,
    ) -> Odds {
        if let Some(odds) = self.0.get(&call) {
            return *odds;
        }
        let (host, service) = call;
        let condition = queues.get(&service).map_or(Condition::WELL, ServiceQueue::condition);
        let mut odds = Odds::of(facts, at, host, service, condition);
        let steps = facts.roster.application(service).into_iter().flat_map(|it| &it.calls);
        for step in steps.filter(|step| !step.is_optional) {
            let callers = step.callers();
            let called: Vec<_> = callers.reached().filter_map(|name| facts.roster.find(name)).collect();
            // A caller tries other instances and its failover, so the best of them decides.
            let mut best = |host| {
                called.iter().map(|called| self.get(facts, at, (host, *called), queues).succeeds()).fold(0.0, f64::max)
            };
            let fail: f64 = callers.hosts.iter().map(|host| 1.0 - best(*host)).sum();
            odds.succeeds_then *= 1.0 - step.share * fail / callers.hosts.len() as f64;
        }
        self.0.insert(call, odds);
        odds
    }
}

/// Below this chance of success, the oracle rejects a call.
const FUTILE: f64 = 0.01;
