//! Records the permits that callers get for each name with a `rate_limit`, and the limits that the hosts have.
//!
//! The record is made on the callers' side, so it does not depend on what the agents count. It leaves out calls without
//! an agent, calls on which the limit is not enforced, and outer guards, which send nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::config::Config;
use breaker_agent::core::calls::wait::WaitClass;
use breaker_agent::core::name::ServiceName;
use breaker_agent::core::policy::{RateLimit, Scope};
use breaker_client::wire::waiting::is_job;

use super::roster::{PathId, Roster};
use super::truth::Window;
use crate::plan::{Callers, Run};

/// The names that have a limit at some time of the run.
pub(crate) struct Permits(pub(crate) BTreeMap<PathId, LimitedName>);

pub(crate) struct LimitedName {
    /// For each host, its limits and from when they apply.
    limits: Vec<Vec<(Duration, Option<RateLimit>)>>,
    /// For each host, its cluster, named by the first host.
    clusters: Vec<usize>,
    /// In order of time.
    pub(crate) permits: Vec<Permit>,
    /// The calls of users that the limit has rejected.
    pub(crate) rejected_users: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Permit {
    pub(crate) at: Duration,
    pub(crate) host: usize,
    /// When its agent started.
    pub(crate) started: Duration,
    pub(crate) class: WaitClass,
}

/// One period of a limit, for the hosts that share it.
pub(crate) struct Span {
    pub(crate) window: Window,
    /// Its length, although the window is shorter at the start of a run.
    period: Duration,
    /// The highest limit that one of them had in that time.
    pub(crate) limit: RateLimit,
    pub(crate) hosts: Vec<usize>,
    pub(crate) permits: Vec<Permit>,
}

impl Permits {
    pub(crate) fn of(Run { scenario, mode, .. }: &Run, roster: &Roster) -> Self {
        let is_clustered = mode.is_clustered() && scenario.agent.gossip.on.value;
        let cluster = |host| if is_clustered { scenario.cluster_of(host).start } else { host };
        let limited = |path| {
            let name = ServiceName::parse(roster.name(path)).ok().filter(|_| mode.has_agents())?;
            let limit = |(from, config): (_, &Config)| (from, config.policy_of(&name).rate_limit_of(&name));
            let limits: Vec<Vec<_>> =
                (0..roster.hosts()).map(|host| scenario.configs_of(host).map(limit).collect()).collect();
            limits.iter().flatten().find_map(|(_, limit)| *limit)?;
            let clusters = (0..roster.hosts()).map(cluster).collect();
            Some((path, LimitedName { limits, clusters, permits: Vec::new(), rejected_users: 0 }))
        };
        Self(roster.paths().filter_map(limited).collect())
    }
}

impl LimitedName {
    /// Returns the period that ends at `at`, or `None` if one of its hosts had no limit or another scope in that time.
    pub(crate) fn span(&self, host: usize, at: Duration) -> Option<Span> {
        let own = self.limits_in(host, Window::moment(at)).last()??;
        let shares = |other: &usize| match own.scope {
            Scope::Cluster => self.clusters[*other] == self.clusters[host],
            Scope::Host => *other == host,
        };
        let (window, hosts) = (Window::before(at, own.per), (0..self.limits.len()).filter(shares).collect::<Vec<_>>());
        let mut limits = hosts.iter().flat_map(|host| self.limits_in(*host, window));
        let limit = limits.try_fold(own, |highest, limit| {
            limit.filter(|it| it.scope == own.scope).map(|it| if it.gap() < highest.gap() { it } else { highest })
        })?;
        let after = |time| self.permits.partition_point(|permit| permit.at <= time);
        let permits = self.permits[after(window.from)..after(at)].iter().filter(|it| shares(&it.host)).copied();
        Some(Span { window, period: own.per, limit, hosts, permits: permits.collect() })
    }

    fn limits_in(&self, host: usize, window: Window) -> impl Iterator<Item = Option<RateLimit>> {
        let limits = &self.limits[host];
        let begun = |time| limits.partition_point(|(from, _)| *from <= time);
        limits[begun(window.from) - 1..begun(window.to)].iter().map(|(_, limit)| *limit)
    }
}

impl Span {
    /// The calls that the limit allows in some time.
    pub(crate) fn calls_in(&self, time: Duration) -> f64 {
        f64::from(self.limit.calls) * time.div_duration_f64(self.limit.per)
    }

    /// The same for the whole span.
    pub(crate) fn calls(&self) -> f64 {
        self.calls_in(self.period)
    }
}

pub(crate) fn class_of(callers: &Callers) -> WaitClass {
    match callers.pattern.wait {
        Duration::ZERO => WaitClass::Immediate,
        wait if is_job(wait) => WaitClass::Job,
        _ => WaitClass::Brief,
    }
}
