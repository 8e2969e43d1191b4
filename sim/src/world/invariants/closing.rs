//! Checks that the breakers of healthy services close (L2, and the second half of L8), and that hosts agree again after
//! a partition (L5).
//!
//! A breaker may stay open for its announced time, plus the time its probes may take. The bound starts at the later of
//! two moments: the end of the last fault that could keep it open, and the end of its Open state at that time. Another
//! trip moves that end only if a call failed, even if the breaker closed in between. Probes are calls, so the bound
//! includes the time until enough calls must have arrived.
//!
//! L5 has the same bound: without a majority, hosts in different cluster trips leave them through their own probes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use breaker_agent::core::breaker::notice::{ClusterNotice, Notice};
use breaker_agent::core::breaker::state::StateKind;

use crate::plan::FaultKind;
use crate::world::HostChange;
use crate::world::facts::{Facts, WorldEvent};
use crate::world::roster::PathId;
use crate::world::truth::{HostStatus, Window};

use super::readmission::{hold, triplings};
use super::{Invariant, breaker_label};

/// L2, and L8 for hosts that were sick.
pub(super) struct Closing {
    of: JudgedHosts,
    ends: OpenDeadlines,
}

/// Which hosts are judged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum JudgedHosts {
    /// Those that never were sick.
    Well,
    /// Those that were.
    Cured,
}

/// When the Open of each breaker ends at the latest.
#[derive(Default)]
struct OpenDeadlines(BTreeMap<(usize, PathId), OpenDeadline>);

/// The latest end of an Open, as announced at its last justified trip.
#[derive(Clone, Copy)]
struct OpenDeadline {
    until: Duration,
    /// When the breaker closed, if it has.
    closed: Option<Duration>,
}

impl Closing {
    pub(super) fn of_the_well() -> Self {
        Self { of: JudgedHosts::Well, ends: OpenDeadlines::default() }
    }

    pub(super) fn of_the_cured() -> Self {
        Self { of: JudgedHosts::Cured, ends: OpenDeadlines::default() }
    }

    fn judges(&self, facts: &Facts, host: usize) -> bool {
        let was_outlier = facts.truth.faults().any(|(fault, begun, _)| {
            begun.is_some() && matches!(&fault.what, FaultKind::SickHost { hosts, .. } if hosts.contains(&host))
        });
        was_outlier == (self.of == JudgedHosts::Cured)
    }
}

impl Invariant for Closing {
    fn name(&self) -> &'static str {
        match self.of {
            JudgedHosts::Well => "L2",
            JudgedHosts::Cured => "L8",
        }
    }

    fn description(&self) -> &'static str {
        match self.of {
            JudgedHosts::Well => {
                "when healthy and connected, every breaker closes within its remaining Open time, a probe wait and \
                 its probes"
            }
            JudgedHosts::Cured => "an outlier detects it within 10 s, and closes one Open time after its fault ends",
        }
    }

    fn applies(&self, facts: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        let has_bound =
            |&(host, path): &(usize, PathId)| self.judges(facts, host) && self.ends.bound(facts, host, path).is_some();
        matches!(what, WorldEvent::Sweep | WorldEvent::Notice { .. }) && self.ends.0.keys().any(has_bound)
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        self.ends.see(facts, at, what);
        let WorldEvent::Sweep = what else { return None };
        let late = self.ends.0.keys().find(|(host, path)| {
            self.judges(facts, *host) && self.ends.bound(facts, *host, *path).is_some_and(|bound| at > bound)
        });
        late.map(|(host, path)| {
            let (breaker, label) = (facts.agents.of(*host, *path), breaker_label(facts, *host, *path));
            let since = breaker.since.as_secs_f64();
            format!(
                "{label} is {} since {since:.3} s, although everything has been healthy for long enough",
                breaker.state.as_str()
            )
        })
    }
}

impl OpenDeadlines {
    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) {
        match what {
            WorldEvent::Notice { host, path, notice: Notice::Changed(changed), .. } => {
                let who = (*host, *path);
                match changed.to {
                    StateKind::Open => self.opens(facts, at, *host, *path, facts.agents.of(*host, *path).open_until),
                    StateKind::HalfOpen => self.opens(facts, at, *host, *path, at),
                    StateKind::Closed | StateKind::Ramping => {
                        if let Some(end) = self.0.get_mut(&who) {
                            end.closed = Some(at);
                        }
                    }
                    // Overrides are not judged.
                    StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly => drop(self.0.remove(&who)),
                }
            }
            WorldEvent::Notice { host, path, notice: Notice::Cluster(ClusterNotice::Entered { .. }), before }
                if before.rejects() =>
            {
                let until = facts.agents.of(*host, *path).open_until;
                self.opens(facts, at, *host, *path, until);
            }
            WorldEvent::HostChange { host, lives: HostChange::Started } => self.0.retain(|(of, _), _| of != host),
            _ => {}
        }
    }

    /// Records that a breaker rejects calls until `until`. An unjustified repeated trip keeps the old deadline.
    fn opens(&mut self, facts: &Facts, at: Duration, host: usize, path: PathId, until: Duration) {
        let who = (host, path);
        let again = self.0.get(&who).filter(|end| end.closed.is_none_or(|closed| closed + APART > at)).copied();
        let warranted =
            facts.truth.calm_since(&facts.roster, host, path).is_none() || has_failed(facts, at, host, path);
        let until = again.filter(|_| !warranted).map_or(until, |end| end.until);
        self.0.insert(who, OpenDeadline { until, closed: None });
    }

    /// When a breaker must have closed; `None` while something may keep it.
    fn bound(&self, facts: &Facts, host: usize, path: PathId) -> Option<Duration> {
        let end = self.0.get(&(host, path)).filter(|end| end.closed.is_none())?;
        let calm = facts.truth.calm_since(&facts.roster, host, path)?;
        let life = facts.truth.host(host);
        if life.is != HostStatus::Up {
            return None;
        }
        let in_cluster_trip = facts.agents.number(host, path).is_some();
        let callers = facts.roster.callers(path).iter().filter(|(of, _)| in_cluster_trip || **of == host);
        let rate: f64 = callers
            .filter(|(of, _)| facts.truth.is_live(**of))
            .map(|(of, _)| facts.roster.patient_rate(*of, path))
            .sum();
        let rounds = PROBES + f64::from(triplings(&facts.roster, host, path));
        let calls =
            Duration::try_from_secs_f64(rounds * CALLS / rate).ok()? + hold(&facts.roster, host, path).mul_f64(rounds);
        let asked_to_wait = facts.ledger.last(host, path).waits_until.unwrap_or_default();
        let doublings = (facts.roster.hosts() as f64).log2().ceil();
        let probes = PROBE_WAIT + RANK.mul_f64(doublings) + SPACED + facts.roster.timeout(path);
        Some(end.until.max(asked_to_wait).max(calm).max(life.since) + PROPAGATION + probes + calls)
    }
}

/// Returns whether recent failures justify a trip: the host's own or, in a cluster trip, those of any host without
/// injected failures.
fn has_failed(facts: &Facts, at: Duration, host: usize, path: PathId) -> bool {
    let window = Window::before(at, PROPAGATION);
    let failed = |of: usize, service: PathId| facts.ledger.last(of, service).failed.is_some_and(|at| window.has(at));
    let is_pooled = facts.agents.number(host, path).is_some();
    let rests_on =
        |of: &usize| *of == host || (is_pooled && !facts.truth.is_made_to_fail(&facts.roster, *of, path, window));
    let hosts = (0..facts.roster.hosts()).filter(rests_on);
    hosts.into_iter().any(|of| facts.roster.covers(path).iter().any(|service| failed(of, *service)))
}

/// L5.
#[derive(Default)]
pub(super) struct OneNumber {
    ends: OpenDeadlines,
    /// Since when hosts are in different cluster trips.
    divided: BTreeMap<PathId, Duration>,
}

impl Invariant for OneNumber {
    fn name(&self) -> &'static str {
        "L5"
    }

    fn description(&self) -> &'static str {
        "after a partition heals, hosts share one opening number or close within the bound of L2"
    }

    fn applies(&self, _: &Facts, _: Duration, _: &WorldEvent<'_>) -> bool {
        !self.divided.is_empty()
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        self.ends.see(facts, at, what);
        if let WorldEvent::Notice { path, notice: Notice::Cluster(_), .. } = what {
            let divided = numbers(facts, *path).len() > 1;
            if divided {
                self.divided.entry(*path).or_insert(at);
            } else {
                self.divided.remove(path);
            }
        }
        let WorldEvent::Sweep = what else { return None };
        self.divided.iter().find_map(|(path, since)| {
            let numbers = numbers(facts, *path);
            let bounds = facts.truth.live().filter(|host| facts.agents.number(*host, *path).is_some());
            let bounds: Option<Vec<_>> = bounds.map(|host| self.ends.bound(facts, host, *path)).collect();
            let bound = bounds?.into_iter().max()?.max(*since + AGREED);
            (numbers.len() > 1 && at > bound).then(|| {
                let (name, since) = (facts.roster.name(*path), since.as_secs_f64());
                format!("hosts are in openings {numbers:?} of {name} since {since:.3} s")
            })
        })
    }
}

/// Returns the numbers of the cluster trips that live hosts are in, for the pool that has the most of them.
fn numbers(facts: &Facts, path: PathId) -> BTreeSet<u64> {
    let mut pools: BTreeMap<_, BTreeSet<u64>> = BTreeMap::new();
    for host in facts.truth.live() {
        pools.entry(facts.roster.pool(host)).or_default().extend(facts.agents.number(host, path));
    }
    pools.into_values().max_by_key(BTreeSet::len).unwrap_or_default()
}

/// The time a restarted or isolated host needs to regain contact.
const PROPAGATION: Duration = Duration::from_secs(4);

/// The longest wait for the first probe, even if few hosts want one.
const PROBE_WAIT: Duration = Duration::from_secs(3);

/// Twice as many hosts may probe after each of these.
const RANK: Duration = Duration::from_millis(250);

/// Three probes at the slow pace.
const SPACED: Duration = Duration::from_secs(3);

/// Calls that must have been expected for each of three probes: by chance none comes once in 3,000 times.
const PROBES: f64 = 3.0;
const CALLS: f64 = 8.0;

/// Once a breaker has been closed for this long, its next trip counts as a new one.
const APART: Duration = Duration::from_secs(10);

/// The time for connected hosts to agree on one cluster trip: 3 s to regain contact, plus two gossip intervals.
const AGREED: Duration = Duration::from_secs(5);
