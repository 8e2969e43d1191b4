//! What a drill does, whether it is allowed, and on which hosts it runs.

use std::collections::BTreeSet;
use std::time::Duration;

use rand_core::Rng;

use crate::breaker::state::StateKind;
use crate::cluster::ClusterSettings;
use crate::fnv::Fnv;
use crate::members::MemberView;
use crate::name::{HostId, NAME_MAX, ServiceName};
use crate::policy::Rate;
use crate::registry::Registry;
use crate::services::Service;
use crate::time::MonoTime;

/// What decisions about drills need to know of this host.
#[derive(Debug)]
pub struct LocalHost<'a> {
    pub allows_drills: bool,
    /// The peers, in order of id.
    pub members: &'a [MemberView],
    /// The real breakers.
    pub registry: &'a Registry,
    pub settings: ClusterSettings,
}

/// A drill that an operator or the weekly schedule asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrillRequest {
    pub service: ServiceName,
    /// The share of calls that fail.
    pub fail_ppm: u32,
    pub delay: Duration,
    /// The share of the service's callers that are drilled.
    pub hosts_ppm: u32,
    pub lasting: Duration,
}

/// Why a drill is not started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("a share of calls or hosts cannot exceed 100 %")]
    ShareTooLarge,
    #[error("drills are disabled; set `drills: on` in this agent's configuration")]
    Disabled,
    #[error("a drill needs a failure rate or a delay, and at least one host")]
    NoFault,
    #[error("the maximum duration is {LASTING_MAX:?}, and the maximum delay is {DELAY_MAX:?}")]
    TooLong,
    #[error("the service name is longer than {DRILLED_NAME_MAX} bytes")]
    NameTooLong,
    /// A drill of this service is running.
    #[error("a drill of {0} is already running")]
    Busy(ServiceName),
    #[error("{0} has not been called on this host yet")]
    NeverCalled(ServiceName),
    /// The service has a real problem.
    #[error("{0}")]
    Unhealthy(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrillPlan {
    /// A random id.
    pub number: u32,
    pub service: ServiceName,
    /// The share of calls that fail.
    pub fail: Rate,
    /// The latency added to each call.
    pub delay: Duration,
    pub lasting: Duration,
    /// The marks of the drilled hosts.
    pub hosts: BTreeSet<u32>,
}

impl DrillRequest {
    /// Validates the request and chooses the hosts. `running` is the service of a drill in progress.
    pub(super) fn plan(
        self,
        now: MonoTime,
        rng: &mut dyn Rng,
        host: &LocalHost<'_>,
        running: Option<&ServiceName>,
    ) -> Result<DrillPlan, PlanError> {
        let Self { service, fail_ppm, delay, hosts_ppm, lasting } = self;
        let rate = |ppm| Rate::from_ppm(ppm).ok_or(PlanError::ShareTooLarge);
        let (fail, hosts) = (rate(fail_ppm)?, rate(hosts_ppm)?);
        if !host.allows_drills {
            return Err(PlanError::Disabled);
        }
        if (fail_ppm, delay) == (0, Duration::ZERO) || hosts_ppm == 0 {
            return Err(PlanError::NoFault);
        }
        if delay > DELAY_MAX || lasting.is_zero() || lasting > LASTING_MAX {
            return Err(PlanError::TooLong);
        }
        if service.for_peers().len() > DRILLED_NAME_MAX {
            return Err(PlanError::NameTooLong);
        }
        if let Some(running) = running {
            return Err(PlanError::Busy(running.clone()));
        }
        let Some(view) = host.registry.services().view(service.as_str()) else {
            return Err(PlanError::NeverCalled(service));
        };
        if let Some(why) = real_failure(now, view) {
            return Err(PlanError::Unhealthy(why));
        }
        let hosts = host.draw_hosts(now, rng, &service, hosts);
        Ok(DrillPlan { number: rng.next_u32(), service, fail, delay, lasting, hosts })
    }
}

impl LocalHost<'_> {
    /// The peers that call a service and allow drills. One that has yet to say so is assumed to.
    pub(super) fn participants(&self, now: MonoTime, service: &ServiceName) -> Vec<HostId> {
        let allows = |host: &HostId| {
            MemberView::find(self.members, host)
                .and_then(|peer| peer.agent.as_ref())
                .is_none_or(|info| info.allows_drills)
        };
        let callers = self.registry.peers().callers(now, service);
        callers.filter(|caller| caller.rate > 0 && allows(caller.host)).map(|caller| caller.host.clone()).collect()
    }

    pub(super) fn is_live(&self, peer: &HostId) -> bool {
        MemberView::find(self.members, peer).is_some_and(MemberView::is_live)
    }

    /// Randomly picks a share of the participants and this host, and at least one.
    fn draw_hosts(&self, now: MonoTime, rng: &mut dyn Rng, service: &ServiceName, share: Rate) -> BTreeSet<u32> {
        let mut hosts: Vec<u32> = self.participants(now, service).iter().chain([&self.settings.me]).map(mark).collect();
        let wanted = (hosts.len() as u64 * u64::from(share.ppm())).div_ceil(1_000_000);
        let wanted = usize::try_from(wanted).unwrap_or(DRILLED_MAX).min(DRILLED_MAX);
        let mut drawn = BTreeSet::new();
        while drawn.len() < wanted && !hosts.is_empty() {
            drawn.insert(hosts.swap_remove(rng.next_u32() as usize % hosts.len()));
        }
        drawn
    }
}

impl DrillPlan {
    /// Whether `service` is the drilled service or one below it.
    pub fn covers(&self, service: &str) -> bool {
        let rest = service.strip_prefix(self.service.as_str());
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Whether `host` is one of the drilled hosts.
    pub fn chose(&self, host: &HostId) -> bool {
        self.hosts.contains(&mark(host))
    }

    /// Returns the name under which a drilled service is gossiped. An agent without drill support sees an unused
    /// service. It cannot collide with a real name, because it contains an invisible character.
    pub(super) fn alias(&self, service: &ServiceName) -> Option<ServiceName> {
        ServiceName::from_peer(&format!("{ALIAS}{:08x}:{service}", self.number)).ok()
    }

    /// Returns the service behind an alias of this drill.
    pub fn meant_by(&self, alias: &ServiceName) -> Option<ServiceName> {
        let prefix = format!("{ALIAS}{:08x}:", self.number);
        ServiceName::from_peer(alias.as_str().strip_prefix(&prefix)?).ok()
    }
}

/// Whether a name is the alias of a drilled service.
pub fn is_alias(service: &ServiceName) -> bool {
    service.as_str().starts_with(ALIAS)
}

/// Returns the hash that identifies a host in a plan.
pub fn mark(host: &HostId) -> u32 {
    (Fnv::of(host.as_str().as_bytes()).mixed() >> 32) as u32
}

/// Returns a reason to stop drilling a service if real calls are rejected, or fail more than usual.
pub(super) fn real_failure(now: MonoTime, view: &Service) -> Option<String> {
    let (service, state) = (&view.name, view.state());
    if state != StateKind::Closed {
        return Some(format!("{service} is {}", state.as_str()));
    }
    if let Some(limit) = view.backlog_reason() {
        return Some(format!("real calls to {service} are limited: {limit}"));
    }
    let tally = view.breaker.tally(now);
    let (counts, ever) = (tally.counts(), view.totals.ended);
    let failed_before = (ever.failed + ever.timed_out).saturating_sub(counts.failed);
    let baseline = Rate::of(failed_before, ever.all().saturating_sub(counts.total)).map_or(0, Rate::ppm);
    let now_ppm = Rate::of(counts.failed, counts.total).map_or(0, Rate::ppm);
    let is_failing = counts.failed >= FAILED_MIN && now_ppm >= FAILING.ppm().max(baseline.saturating_mul(2));
    is_failing.then(|| format!("{} of {} real calls to {service} failed", counts.failed, counts.total))
}

/// The longest name whose alias is still a valid name.
pub const DRILLED_NAME_MAX: usize = NAME_MAX - ALIAS.len() - 9;

/// The longest injected delay: no real caller waits longer.
pub const DELAY_MAX: Duration = Duration::from_secs(30);

/// Long enough for every policy to show what it does.
pub const LASTING_MAX: Duration = Duration::from_secs(600);

/// The alias prefix. It has an invisible character, which real names may not contain.
const ALIAS: &str = "drill\u{2060}";

/// Most hosts in one drill, so that its plan fits in a gossip value.
pub const DRILLED_MAX: usize = 256;

/// Fewer failed calls than this may be chance.
const FAILED_MIN: u64 = 3;

/// The failure rate that indicates a real outage, if it is also twice the usual rate.
const FAILING: Rate = Rate::percent(5);

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(service: &str) -> DrillPlan {
        DrillPlan {
            number: 0xab,
            service: ServiceName::parse(service).unwrap(),
            fail: Rate::ALL,
            delay: Duration::ZERO,
            lasting: Duration::from_secs(60),
            hosts: BTreeSet::new(),
        }
    }

    #[test]
    fn peers_are_told_by_a_name_that_no_service_can_have() {
        let plan = plan("payments");
        for name in ["payments", "payments/10.0.0.5:8080", &"x".repeat(DRILLED_NAME_MAX)] {
            let service = ServiceName::parse(name).unwrap();
            let alias = plan.alias(&service).unwrap();
            assert!(is_alias(&alias) && !is_alias(&service), "{alias}");
            assert!(ServiceName::parse(alias.as_str()).is_err(), "somebody could type {alias}");
            assert_eq!(plan.meant_by(&alias), Some(service));
            assert_eq!(DrillPlan { number: 0xac, ..plan.clone() }.meant_by(&alias), None, "it is of another drill");
        }
    }

    #[test]
    fn a_drill_covers_its_service_and_all_below() {
        let plan = plan("payments");
        let covered = ["payments", "payments/a", "payments/a/b", "payments2", "pay", "cart/payments"];
        assert_eq!(covered.map(|name| plan.covers(name)), [true, true, true, false, false, false]);
    }
}
