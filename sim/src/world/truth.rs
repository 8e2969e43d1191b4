//! The ground truth: what is really wrong, and since when. Agents never see it; their decisions are judged by it.
//!
//! It stores when faults and hosts changed, and is queried by time window, because a decision rests on the preceding
//! seconds. Doubtful cases count as faulty, so that no agent is blamed for our guess. Examples are a host in no group
//! of a partition, and a service with reduced capacity that may just cope.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::partition::blocks_calls;
use crate::plan::{Cuts, Endpoint, Fault, FaultKind, HostEffect};

use super::roster::{PathId, Roster};
use super::{FaultEdge, HostChange};

/// What is really wrong, and since when.
pub(crate) struct Truth {
    faults: Vec<FaultSpan>,
    hosts: Vec<HostTruth>,
    /// When a service last had more calls than it could serve.
    strained: BTreeMap<PathId, Duration>,
}

/// A fault and when it was in force.
struct FaultSpan {
    fault: Fault,
    begun: Option<Duration>,
    ended: Option<Duration>,
}

/// One host as it is.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HostTruth {
    pub(crate) is: HostStatus,
    pub(crate) since: Duration,
    /// How often its agent has started.
    pub(crate) lives: u64,
    /// When it was last stopped, or went on.
    pub(crate) last_pause: Option<Duration>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum HostStatus {
    /// Its agent does not run.
    #[default]
    Down,
    /// Its agent runs.
    Up,
    /// It is stopped.
    Paused,
}

/// A span of time, both ends in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    pub(crate) from: Duration,
    pub(crate) to: Duration,
}

impl Window {
    /// Returns the window of this length that ends at `at`.
    pub(crate) fn before(at: Duration, length: Duration) -> Self {
        Self { from: at.saturating_sub(length), to: at }
    }

    pub(crate) fn moment(at: Duration) -> Self {
        Self { from: at, to: at }
    }

    pub(crate) fn has(self, at: Duration) -> bool {
        self.from <= at && at <= self.to
    }
}

impl FaultSpan {
    fn overlaps(&self, window: Window) -> bool {
        self.begun.is_some_and(|begun| begun <= window.to) && self.ended.is_none_or(|ended| ended > window.from)
    }
}

impl Truth {
    pub(crate) fn new(hosts: usize, faults: &[Fault]) -> Self {
        let span = |fault: &Fault| FaultSpan { fault: fault.clone(), begun: None, ended: None };
        Self {
            faults: faults.iter().map(span).collect(),
            hosts: vec![HostTruth::default(); hosts],
            strained: BTreeMap::new(),
        }
    }

    /// A fault begins or ends.
    pub(crate) fn apply_edge(&mut self, at: Duration, index: usize, edge: FaultEdge) {
        let Some(span) = self.faults.get_mut(index) else { return };
        match edge {
            FaultEdge::Begins => span.begun = Some(at),
            FaultEdge::Ends => span.ended = Some(at),
        }
    }

    pub(crate) fn host_changed(&mut self, at: Duration, host: usize, lives: HostChange) {
        let Some(host) = self.hosts.get_mut(host) else { return };
        host.since = at;
        match lives {
            HostChange::Started => (host.is, host.lives) = (HostStatus::Up, host.lives + 1),
            HostChange::Crashed => host.is = HostStatus::Down,
            HostChange::Paused => (host.is, host.last_pause) = (HostStatus::Paused, Some(at)),
            HostChange::Resumed => (host.is, host.last_pause) = (HostStatus::Up, Some(at)),
        }
    }

    /// A service has more calls than it can serve.
    pub(crate) fn strain(&mut self, at: Duration, service: PathId) {
        self.strained.insert(service, at);
    }

    pub(crate) fn host(&self, host: usize) -> HostTruth {
        self.hosts.get(host).copied().unwrap_or_default()
    }

    pub(crate) fn is_live(&self, host: usize) -> bool {
        self.host(host).is == HostStatus::Up
    }

    pub(crate) fn live(&self) -> impl Iterator<Item = usize> {
        (0..self.hosts.len()).filter(|host| self.is_live(*host))
    }

    /// The hosts whose agent does not run, and since when.
    pub(crate) fn down(&self) -> impl Iterator<Item = (usize, Duration)> {
        let down = self.hosts.iter().enumerate().filter(|(_, host)| host.is == HostStatus::Down);
        down.map(|(number, host)| (number, host.since))
    }

    /// The faults that were in force at some time of the window. At the moment of its end a fault is not.
    pub(crate) fn in_force(&self, window: Window) -> impl Iterator<Item = &FaultKind> {
        self.faults.iter().filter(move |span| span.overlaps(window)).map(|span| &span.fault.what)
    }

    /// Returns what a service does to the calls of one caller on a host, with the index of each fault.
    pub(crate) fn host_effects(
        &self,
        (host, caller): (usize, Option<&str>),
        name: &str,
        at: Duration,
    ) -> impl Iterator<Item = (usize, HostEffect)> {
        self.faults.iter().enumerate().filter_map(move |(index, span)| {
            let FaultKind::PerHost { service, hosts, caller: victim, effect } = &span.fault.what else { return None };
            let is_struck = hosts.contains(&host) && victim.as_deref().is_none_or(|victim| Some(victim) == caller);
            (span.overlaps(Window::moment(at)) && service == name && is_struck).then_some((index, *effect))
        })
    }

    /// Faults with the time each began and ended.
    pub(crate) fn faults(&self) -> impl Iterator<Item = (&Fault, Option<Duration>, Option<Duration>)> {
        self.faults.iter().map(|span| (&span.fault, span.begun, span.ended))
    }

    /// Whether every fault that ever begins has begun, and every fault that ends has ended.
    pub(crate) fn is_all_over(&self) -> bool {
        self.faults.iter().all(|span| span.begun.is_some() && (span.ended.is_some() || span.fault.lasts.is_none()))
    }

    /// Returns when a fault last began or ended.
    pub(crate) fn last_change(&self) -> Option<Duration> {
        self.faults.iter().filter_map(|span| span.ended.max(span.begun)).max()
    }

    /// Whether calls that reach a path could fail by the path's own fault at some time of the window.
    pub(crate) fn is_unwell(&self, roster: &Roster, path: PathId, seen: Viewpoint) -> bool {
        let Viewpoint { by, window } = seen;
        let strained = |service: &PathId| self.strained.get(service).is_some_and(|at| window.has(*at));
        self.in_force(window).any(|what| harms(roster, path, what, by))
            || roster.covers(path).iter().any(strained)
            || roster.usual_errors(path) > by.errors_well_max()
    }

    /// Whether the network kept a host from a path, or might have, at some time of the window.
    pub(crate) fn is_cut(&self, roster: &Roster, host: usize, path: PathId, window: Window) -> bool {
        roster.covers(path).iter().any(|service| self.blocks_calls(host, roster.name(*service), window))
    }

    /// Like [`Self::is_cut`], for exactly one service.
    pub(crate) fn blocks_calls(&self, host: usize, service: &str, window: Window) -> bool {
        self.in_force(window).any(|what| blocks_calls(what, host, service))
    }

    /// The part of a host's calls that the scenario makes fail at a time.
    pub(crate) fn host_failure_rate(&self, host: usize, at: Duration) -> f64 {
        let shares = self.in_force(Window::moment(at)).filter_map(|what| match what {
            FaultKind::SickHost { hosts, fails } if hosts.contains(&host) => Some(*fails),
            _ => None,
        });
        shares.fold(0.0, f64::max)
    }

    /// Returns the factor by which the demand for a service differs from the usual.
    pub(crate) fn demand_factor(&self, service: &str, at: Duration) -> f64 {
        self.in_force(Window::moment(at)).filter_map(|what| what.demand_factor(service)).product()
    }

    /// Returns when the first fault at or after `at` began, if one has.
    pub(crate) fn next_fault_after(&self, at: Duration) -> Option<Duration> {
        self.faults.iter().filter_map(|span| span.begun).filter(|begun| *begun >= at).min()
    }

    /// Whether a host's calls to a path were made to fail, or to look so, at some time of the window: it was sick, its
    /// clients lied, the service singled it out, or it was stopped while calls were on their way.
    pub(crate) fn is_made_to_fail(&self, roster: &Roster, host: usize, path: PathId, window: Window) -> bool {
        let is_covered =
            |service: &str| roster.find(service).is_some_and(|service| roster.covers(path).contains(&service));
        let stopped = self.host(host).last_pause.is_some_and(|pause| window.has(pause));
        let harmed = self.in_force(window).any(|what| match what {
            FaultKind::SickHost { hosts, .. } => hosts.contains(&host),
            FaultKind::Liar { hosts, service } | FaultKind::PerHost { hosts, service, .. } => {
                hosts.contains(&host) && is_covered(service)
            }
            _ => false,
        });
        harmed || stopped || self.host(host).is == HostStatus::Paused
    }

    /// Whether some network fault was in force at some time of the window: gossip may have come late, or not at all.
    pub(crate) fn is_network_troubled(&self, window: Window) -> bool {
        self.in_force(window).any(is_of_network)
    }

    /// Which hosts a host shares its gossip with, as a key: equal for hosts that hear each other.
    pub(crate) fn group(&self, host: usize, window: Window) -> Vec<Option<usize>> {
        let alone = Some(host);
        let here = Endpoint::Host(host);
        let of = |what: &FaultKind| match what {
            FaultKind::Partition { cuts: Cuts::Calls, .. } => None,
            FaultKind::Partition { groups, .. } => Some(
                groups
                    .iter()
                    .position(|group| group.contains(&here))
                    .map_or(alone, |group| Some(group + self.hosts.len())),
            ),
            FaultKind::GossipDead { hosts } => Some(hosts.contains(&host).then_some(host)),
            FaultKind::OneWay { from, to } => Some((from.contains(&here) || to.contains(&here)).then_some(host)),
            _ => None,
        };
        self.in_force(window).filter_map(of).collect()
    }

    /// Since when nothing is wrong with a path as a host sees it, and gossip works; `None` if something is.
    pub(crate) fn calm_since(&self, roster: &Roster, host: usize, path: PathId) -> Option<Duration> {
        if roster.usual_errors(path) > JudgedBy::Itself.errors_well_max() {
            return None;
        }
        let mut calm = Duration::ZERO;
        for span in &self.faults {
            let Some(begun) = span.begun else { continue };
            let bad = match &span.fault.what {
                FaultKind::SickHost { hosts, .. } => hosts.contains(&host) || hosts.len() > 1,
                FaultKind::Liar { hosts, .. } | FaultKind::PerHost { hosts, .. } => {
                    hosts.contains(&host) || hosts.len() > 1
                }
                // These are covered by the hosts' status.
                FaultKind::Crash { .. } | FaultKind::Pause { .. } | FaultKind::RollingRestart { .. } => continue,
                what => is_of_network(what) || harms(roster, path, what, JudgedBy::Itself),
            };
            if bad {
                calm = calm.max(begun).max(span.ended?);
            }
        }
        let strained = roster.covers(path).iter().filter_map(|service| self.strained.get(service));
        Some(strained.fold(calm, |calm, at| calm.max(*at)))
    }

    /// Splits a path's live callers into those whose reports can be trusted and the rest.
    pub(crate) fn callers(&self, roster: &Roster, path: PathId, window: Window) -> (BTreeSet<usize>, BTreeSet<usize>) {
        let live = roster.callers(path).keys().copied().filter(|host| self.is_live(*host));
        live.partition(|host| !self.is_made_to_fail(roster, *host, path, window))
    }
}

/// Whose judgement of a service is checked, and in which window.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Viewpoint {
    pub(crate) by: JudgedBy,
    pub(crate) window: Window,
}

/// Whether one host or the cluster judges a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JudgedBy {
    /// One host: its breaker decides on 20 calls.
    Itself,
    /// All together: with a margin that grows with the calls.
    Pooled,
}

impl JudgedBy {
    /// Returns the highest injected error rate that still counts as healthy. A lone breaker with the default 50 %
    /// threshold trips on ten failures in its first twenty calls: on one host in 140,000 at 10 % errors, but one in 400
    /// at 20 %. Pooled evidence needs 50 % plus 1.5 times the square root of the calls, which 25 % never reaches.
    fn errors_well_max(self) -> f64 {
        match self {
            Self::Itself => 0.10,
            Self::Pooled => 0.25,
        }
    }
}

/// Whether a fault is one of the service's own, or of a service that it calls.
fn harms(roster: &Roster, path: PathId, what: &FaultKind, by: JudgedBy) -> bool {
    let service = match what {
        FaultKind::ServiceDown { service, .. }
        | FaultKind::RateLimit { service, .. }
        | FaultKind::ServiceSlow { service, .. }
        | FaultKind::Capacity { service, .. } => service,
        FaultKind::ServiceErrors { service, rate, .. } if *rate > by.errors_well_max() => service,
        _ => return false,
    };
    roster.relies_on(path).any(|it| roster.name(it) == service.as_str())
}

fn is_of_network(what: &FaultKind) -> bool {
    match what {
        FaultKind::Partition { .. }
        | FaultKind::OneWay { .. }
        | FaultKind::Loss { .. }
        | FaultKind::Duplicate { .. }
        | FaultKind::Reorder { .. }
        | FaultKind::Delay { .. }
        | FaultKind::GossipDead { .. } => true,
        FaultKind::ServiceDown { .. }
        | FaultKind::ServiceErrors { .. }
        | FaultKind::NotFound { .. }
        | FaultKind::RateLimit { .. }
        | FaultKind::PerHost { .. }
        | FaultKind::ServiceSlow { .. }
        | FaultKind::Capacity { .. }
        | FaultKind::Demand { .. }
        | FaultKind::SickHost { .. }
        | FaultKind::Liar { .. }
        | FaultKind::Crash { .. }
        | FaultKind::Pause { .. }
        | FaultKind::RollingRestart { .. }
        | FaultKind::Operator { .. }
        | FaultKind::Join { .. }
        | FaultKind::Leave { .. }
        | FaultKind::ClockSkew { .. } => false,
    }
}
