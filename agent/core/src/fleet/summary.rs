//! Condenses the failure digests of a pool into one entry for each service whose breaker is not closed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::breaker::state::StateKind;
use crate::calls::spans::SPANS;
use crate::cluster::peers::Peers;
use crate::digest::{FailureDigest, HostStatus};
use crate::name::{HostId, ServiceName};
use crate::recovery::ramp::Delays;
use crate::time::MonoTime;

/// A gateway's report on its pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionReport {
    pub pool: Arc<str>,
    pub gateway: HostId,
    /// The gateway's incarnation among the gateways, and a number that rises with every change.
    pub version: (u64, u64),
    /// The pool's live hosts.
    pub hosts: u32,
    /// The affected services, the most urgent first, at most [`SERVICES_MAX`].
    pub services: Vec<RegionService>,
    /// How many affected services did not fit.
    pub omitted: u32,
}

/// One service in one pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionService {
    pub service: ServiceName,
    pub condition: RegionCondition,
    /// Whether the pool has decided that the service is failing: a host is in a cluster trip, or most breakers are
    /// open.
    pub is_tripped: bool,
    pub affected: u32,
    pub callers: u32,
    /// When the incident began, in milliseconds since 1970. `None` if that was before the gateway started.
    pub since_ms: Option<u64>,
    /// The calls per 1,000 s that the affected hosts want to make.
    pub demand: u64,
    /// The latest calls of the pool's ramps, if the service is global.
    pub delays: Delays,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RegionCondition {
    /// The breaker is open on most callers.
    Down,
    /// The breaker is open, or calls are limited, on some callers.
    Degraded,
    Recovering,
    /// A cluster-wide override applies.
    Overridden,
}

/// Returns all services that are limited or not closed on some host, the most urgent first, without their start times.
pub fn summarize(
    now: MonoTime,
    peers: &Peers,
    (own_status, own_digests): (&HostStatus, &BTreeMap<ServiceName, FailureDigest>),
    overridden: &BTreeSet<ServiceName>,
) -> Vec<RegionService> {
    let names: BTreeSet<_> = peers.services_after(None).chain(own_digests.keys()).chain(overridden).collect();
    let summary = |name: &ServiceName| {
        let theirs = peers.callers(now, name).map(|caller| caller.latest.map(|(report, _)| &report.digest));
        let own = own_digests.get(name);
        let is_caller = own.is_some() || own_status.rates.iter().any(|(called, _)| called == name);
        service(name, theirs.chain(is_caller.then_some(own)), overridden.contains(name))
    };
    let mut services: Vec<_> = names.into_iter().filter_map(summary).collect();
    // Instances come last, so that many of them cannot crowd out a service.
    services.sort_by_key(|of| (of.service.as_str().contains('/'), of.condition));
    services
}

/// Summarizes the digests of a service's callers. A caller without one finds it healthy.
fn service<'a>(
    name: &ServiceName,
    digests: impl Iterator<Item = Option<&'a FailureDigest>>,
    is_overridden: bool,
) -> Option<RegionService> {
    let (mut callers, mut open, mut ramping, mut demand, mut has_cluster_trip) = (0, 0, 0, 0, false);
    let mut limited = 0;
    for digest in digests {
        callers += 1;
        let Some(digest) = digest else { continue };
        // After an override has expired, a breaker is half-open without any failure.
        let has_failed = digest.failed > 0 || digest.spans[SPANS - 1].failed > 0 || digest.participation.is_some();
        match digest.state {
            StateKind::Open => open += 1,
            StateKind::HalfOpen if has_failed => open += 1,
            _ if digest.flags.overdue || digest.flags.overloaded && digest.ramp.is_some() => limited += 1,
            StateKind::HalfOpen | StateKind::Ramping => ramping += 1,
            _ => {}
        }
        demand += u64::from(digest.demand);
        has_cluster_trip |= digest.participation.is_some_and(|participation| participation.is_in());
    }
    let (condition, affected) = match (open, ramping) {
        _ if is_overridden => (RegionCondition::Overridden, callers),
        (0, 0) if limited == 0 => return None,
        _ if open * 2 > callers => (RegionCondition::Down, open),
        _ if ramping > open + limited => (RegionCondition::Recovering, open + ramping),
        _ => (RegionCondition::Degraded, open + limited),
    };
    let is_tripped = condition == RegionCondition::Down || condition == RegionCondition::Degraded && has_cluster_trip;
    Some(RegionService {
        service: name.clone(),
        condition,
        is_tripped,
        affected,
        callers,
        since_ms: None,
        demand,
        delays: Delays::default(),
    })
}

impl RegionReport {
    /// Replaces the contents. A service that was not listed before gets the start time `since_ms`. Returns whether the
    /// other pools need it at once: a condition has changed, or a ramp has measured delays.
    pub fn update(&mut self, hosts: u32, mut services: Vec<RegionService>, since_ms: Option<u64>) -> bool {
        let omitted = u32::try_from(services.len().saturating_sub(SERVICES_MAX)).unwrap_or(u32::MAX);
        services.truncate(SERVICES_MAX);
        // An omitted service may have been in trouble for long.
        let since_ms = since_ms.filter(|_| self.omitted == 0);
        let mut is_urgent = services.len() != self.services.len();
        for new in &mut services {
            let old = self.services.iter().find(|old| old.service == new.service);
            let is_override = |of: &RegionService| of.condition == RegionCondition::Overridden;
            new.since_ms = old.filter(|old| is_override(old) == is_override(new)).map_or(since_ms, |old| old.since_ms);
            is_urgent |= new.delays.calls() > 0;
            is_urgent |= old.is_none_or(|old| (old.condition, old.is_tripped) != (new.condition, new.is_tripped));
        }
        if (self.hosts, &self.services, self.omitted) != (hosts, &services, omitted) {
            (self.hosts, self.services, self.omitted) = (hosts, services, omitted);
            self.version.1 += 1;
        }
        is_urgent
    }

    pub fn is_tripped(&self, service: &ServiceName) -> bool {
        self.services.iter().any(|of| of.is_tripped && of.service == *service)
    }
}

/// Most services in a report. With the longest names it has 17 KB.
pub const SERVICES_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(states: &[Option<StateKind>]) -> Option<(RegionCondition, bool, u32, u32)> {
        let name = ServiceName::parse("pay").unwrap();
        let digests: Vec<_> = states.iter().map(|state| Some(FailureDigest::of(name.clone(), (*state)?))).collect();
        let of = service(&name, digests.iter().map(Option::as_ref), false)?;
        Some((of.condition, of.is_tripped, of.affected, of.callers))
    }

    #[test]
    fn one_open_breaker_among_healthy_callers_is_not_a_trip_of_the_pool() {
        let (open, ramping) = (Some(StateKind::Open), Some(StateKind::Ramping));
        assert_eq!(summary(&[Some(StateKind::Closed), None]), None);
        assert_eq!(summary(&[open, None, None]), Some((RegionCondition::Degraded, false, 1, 3)));
        assert_eq!(summary(&[open]), Some((RegionCondition::Down, true, 1, 1)));
        assert_eq!(summary(&[open, ramping, ramping]), Some((RegionCondition::Recovering, false, 3, 3)));
    }

    #[test]
    fn an_expired_override_is_not_a_trip() {
        assert_eq!(summary(&[Some(StateKind::HalfOpen); 3]), Some((RegionCondition::Recovering, false, 3, 3)));
    }
}
