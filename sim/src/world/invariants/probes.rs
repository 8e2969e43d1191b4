//! Checks that probes stay within their budget (S6), and are sent in time (L3).
//!
//! The budget follows from the agents' pace, per service and group of connected hosts, and is higher after a first
//! success. Any 60 s may exceed it by a quarter, for claims that cross in transit, unless the scenario sets its own
//! bound. While hosts are HalfOpen and calls arrive, a probe must follow the pace within 100 ms per doubling of the
//! ranks.
//!
//! Probes on a kept turn are outside the budget. Each probe that did not fail earns its host at most three of them.
//! A success also lets it keep its turn for five seconds, because the service may work in part. The later calls
//! of a request that has had a success are outside the budget too.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use breaker_agent::core::breaker::notice::{ClusterNotice, Notice};
use breaker_agent::core::digest::Phase;
use breaker_agent::core::recovery::probes::{GAP_FIRST, GAP_MAX};

use crate::world::facts::{Facts, WorldEvent};
use crate::world::roster::PathId;
use crate::world::truth::Window;

use super::trips::is_quorum;
use super::{Invariant, breaker_label};

/// The hosts that hear each other, as the ground truth names them.
type Group = Vec<Option<usize>>;

/// S6.
#[derive(Default)]
pub(super) struct ProbeBudget {
    /// Probes of the last minute, with the group they came from.
    probes: BTreeMap<PathId, VecDeque<(Duration, Group)>>,
    /// Since when, and until when, a service is probed at the faster pace.
    fast: BTreeMap<PathId, Vec<(Duration, Option<Duration>)>>,
    /// The probes that each host has sent on a kept turn.
    extra: BTreeMap<(usize, PathId), u64>,
}

impl Invariant for ProbeBudget {
    fn name(&self) -> &'static str {
        "S6"
    }

    fn description(&self) -> &'static str {
        "probes per service within a connected group <= 1.25 x budget over any 60 s"
    }

    fn applies(&self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        matches!(what, WorldEvent::Notice { notice: Notice::Cluster(ClusterNotice::Probe { .. }), .. })
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let WorldEvent::Notice { host, path, notice: Notice::Cluster(notice), .. } = what else { return None };
        let fast = self.fast.entry(*path).or_default();
        match notice {
            ClusterNotice::Probed { good: true, .. } if fast.last().is_none_or(|(_, until)| until.is_some()) => {
                fast.push((at, None));
            }
            ClusterNotice::Probed { good: false, .. } | ClusterNotice::Left { .. } => {
                if let Some((_, until @ None)) = fast.last_mut() {
                    *until = Some(at);
                }
            }
            ClusterNotice::ExtraProbe { .. } => return self.extra_probe(facts, at, *host, *path),
            ClusterNotice::Probe { .. } => {
                let isolated = facts.agents.host(*host).is_some_and(|agent| agent.isolated_since.is_some());
                let alone = vec![Some(*host)];
                let mut group = if isolated { alone } else { facts.truth.group(*host, Window::moment(at)) };
                group.push(facts.roster.pool(*host));
                return self.probe(facts, at, *path, &group);
            }
            _ => {}
        }
        None
    }
}

impl ProbeBudget {
    fn extra_probe(&mut self, facts: &Facts, at: Duration, host: usize, path: PathId) -> Option<String> {
        let mut calls = facts.roster.covers(path).iter().map(|it| facts.ledger.last(host, *it));
        if calls.any(|last| last.unrefuted_probes > 0 && last.good.is_some_and(|good| at <= good + KEPT_TURN)) {
            return None;
        }
        let extra = self.extra.entry((host, path)).or_default();
        *extra += 1;
        let earned: u64 =
            facts.roster.covers(path).iter().map(|it| 3 * facts.ledger.last(host, *it).unrefuted_probes).sum();
        let earned = earned + facts.ledger.last(host, path).continued_probes;
        (*extra > earned)
            .then(|| format!("{} sent {extra} extra probes and earned {earned}", breaker_label(facts, host, path)))
    }

    fn probe(&mut self, facts: &Facts, at: Duration, path: PathId, group: &Group) -> Option<String> {
        let window = Window::before(at, MINUTE);
        let probes = self.probes.entry(path).or_default();
        probes.push_back((at, group.clone()));
        while probes.front().is_some_and(|(at, _)| *at <= window.from) && !window.from.is_zero() {
            probes.pop_front();
        }
        let count = probes.iter().filter(|(_, of)| of == group).count();
        let fast = self.fast.get(&path).into_iter().flatten();
        let overlap = |(from, until): &(Duration, Option<Duration>)| {
            until.unwrap_or(at).min(at).saturating_sub((*from).max(window.from))
        };
        let fast: Duration = fast.map(overlap).sum();
        let budget = (MINUTE - fast.min(MINUTE)).as_secs_f64() / GAP_MAX.as_secs_f64()
            + fast.as_secs_f64() / GAP_FIRST.as_secs_f64();
        let name = facts.roster.name(path);
        (count as f64 > budget * TOLERANCE && !facts.roster.bounded.contains("probes"))
            .then(|| format!("{count} probes of {name} in 60 s from one group, where {budget:.0} are the budget"))
    }
}

/// L3.
#[derive(Default)]
pub(super) struct InTime {
    /// When something last happened to the cluster trips of a path.
    moved: BTreeMap<PathId, Duration>,
}

impl Invariant for InTime {
    fn name(&self) -> &'static str {
        "L3"
    }

    fn description(&self) -> &'static str {
        "HalfOpen and calls arriving: a probe within 0.4 s + 100 ms x log2 N"
    }

    fn applies(&self, facts: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        let WorldEvent::Notice { host, path, .. } = what else { return false };
        facts.agents.of(*host, *path).participation.is_some_and(|participation| participation.phase == Phase::HalfOpen)
            && facts.roster.lines_to(*host, *path).any(|line| !line.uses_workers)
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        match what {
            WorldEvent::Notice { path, notice: Notice::Cluster(_), .. } => {
                self.moved.insert(*path, at);
                None
            }
            WorldEvent::Fault | WorldEvent::HostChange { .. } => {
                self.moved.values_mut().for_each(|moved| *moved = at);
                None
            }
            WorldEvent::Sweep => self.moved.iter_mut().find_map(|(path, moved)| look(facts, at, *path, moved)),
            _ => None,
        }
    }
}

fn look(facts: &Facts, at: Duration, path: PathId, moved: &mut Duration) -> Option<String> {
    let fit = |host: &usize| {
        facts.agents.host(*host).is_some_and(|it| it.isolated_since.is_none() && it.outlier_since.is_none())
    };
    let halfway = |host: &usize| {
        facts.agents.of(*host, path).participation.is_some_and(|participation| participation.phase == Phase::HalfOpen)
    };
    let waits =
        |host: &usize| facts.roster.covers(path).iter().any(|it| facts.ledger.last(*host, *it).waits_until > Some(at));
    let is_limited =
        |host: &usize| facts.roster.covers(path).iter().any(|it| facts.ledger.last(*host, *it).limited >= Some(*moved));
    let is_below_open = |host: &usize| {
        facts.roster.levels(path).iter().any(|level| *level != path && facts.agents.rejects(*host, *level))
    };
    let may_probe =
        |host: &usize| fit(host) && halfway(host) && !waits(host) && !is_limited(host) && !is_below_open(host);
    let callers: Vec<usize> = facts.truth.live().filter(may_probe).collect();
    let all = facts.roster.callers(path).keys().copied().filter(|host| facts.truth.is_live(*host)).collect();
    let waiting = facts.roster.callers(path).keys().copied().filter(waits).collect::<BTreeSet<_>>();
    let asks_to_wait = waiting.iter().any(|host| is_quorum(&facts.roster, *host, &waiting, &all));
    if callers.is_empty() || asks_to_wait || facts.truth.is_network_troubled(Window::before(at, SETTLING)) {
        *moved = at;
        return None;
    }
    let rate: f64 = callers
        .iter()
        .flat_map(|host| facts.roster.lines_to(*host, path))
        .filter(|line| !line.uses_workers)
        .map(|line| line.rate * facts.roster.demand_range.0)
        .sum();
    let doublings = (facts.roster.hosts() as f64).log2().ceil();
    let bound = GAP_MAX + RANK.mul_f64(doublings) + SLACK;
    let with_calls = Duration::try_from_secs_f64(CALLS / rate).ok()?.saturating_add(bound);
    let asked = |host: &usize| {
        facts.roster.covers(path).iter().any(|it| facts.ledger.last(*host, *it).asked > Some(*moved + bound))
    };
    let late = at.saturating_sub(*moved) > with_calls && callers.iter().any(asked);
    late.then(|| {
        let (name, since) = (facts.roster.name(path), at.saturating_sub(*moved).as_secs_f64());
        format!("{} hosts are HalfOpen for {name} and receive calls, but sent no probe for {since:.1} s", callers.len())
    })
}

const MINUTE: Duration = Duration::from_secs(60);

/// Five seconds, and one for the last probe to arrive.
const KEPT_TURN: Duration = Duration::from_secs(6);

/// Claims cross on their way, and the one that rolled lower still goes.
const TOLERANCE: f64 = 1.25;

/// Twice as many hosts may probe after each of these.
const RANK: Duration = Duration::from_millis(100);

/// For hosts that enter HalfOpen one after another.
const SLACK: Duration = Duration::from_secs(1);

/// The expected calls needed for a verdict: by chance none arrives once in 20,000 times.
const CALLS: f64 = 10.0;

/// After a network fault, hosts may rely for this long on others to probe.
const SETTLING: Duration = Duration::from_secs(10);
