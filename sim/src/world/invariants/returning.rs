//! Checks that a host joins the majority's cluster trip after a restart (L6) or a pause (L7).
//!
//! The host must join the trip that more than half of the live callers are in, unless they leave it first. There are
//! exceptions: a restarted host knows a service only once it is called, may trust its own successes, and opens only a
//! limited number of breakers on its peers' reports.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::core::breaker::notice::Notice;

use crate::world::HostChange;
use crate::world::facts::{Facts, WorldEvent};
use crate::world::roster::PathId;
use crate::world::truth::Window;

use super::{Invariant, breaker_label};

/// L6 and L7.
pub(super) struct Returning {
    from: Absence,
    awaited: BTreeMap<(usize, PathId), Awaited>,
    stopped: BTreeMap<usize, Duration>,
}

/// What a host comes back from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Absence {
    Restart,
    Stop,
}

/// A host that is expected to join.
#[derive(Clone, Copy)]
struct Awaited {
    /// When it came back.
    back: Duration,
    /// Since when the majority's cluster trip has existed and the host has known the service.
    since: Duration,
    /// The number of the cluster trip that most callers are in.
    number: Option<u64>,
}

impl Returning {
    pub(super) fn restarted() -> Self {
        Self { from: Absence::Restart, awaited: BTreeMap::new(), stopped: BTreeMap::new() }
    }

    pub(super) fn resumed() -> Self {
        Self { from: Absence::Stop, ..Self::restarted() }
    }

    fn host_changed(&mut self, facts: &Facts, at: Duration, host: usize, lives: HostChange) {
        let stop = self.stopped.remove(&host).map(|since| at.saturating_sub(since));
        self.awaited.retain(|(of, _), _| *of != host);
        let returns = match (lives, self.from) {
            (HostChange::Paused, _) => {
                self.stopped.insert(host, at);
                false
            }
            (HostChange::Started, Absence::Restart) => facts.truth.host(host).lives > 1,
            (HostChange::Resumed, Absence::Stop) => stop.is_some_and(|stop| stop >= STOP_MIN),
            (HostChange::Started | HostChange::Resumed | HostChange::Crashed, _) => false,
        };
        if returns {
            let called = facts.roster.paths().filter(|path| facts.roster.callers(*path).contains_key(&host));
            self.awaited.extend(called.map(|path| ((host, path), Awaited { back: at, since: at, number: None })));
        }
    }
}

impl Invariant for Returning {
    fn name(&self) -> &'static str {
        match self.from {
            Absence::Restart => "L6",
            Absence::Stop => "L7",
        }
    }

    fn description(&self) -> &'static str {
        match self.from {
            Absence::Restart => "restarted while most are in an opening: adopted within 3 s + 2 intervals",
            Absence::Stop => "after a long pause, a host joins the cluster's state within 3 s + 2 intervals",
        }
    }

    fn applies(&self, _: &Facts, _: Duration, _: &WorldEvent<'_>) -> bool {
        self.awaited.values().any(|awaited| awaited.number.is_some())
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        match what {
            WorldEvent::HostChange { host, lives } => self.host_changed(facts, at, *host, *lives),
            WorldEvent::Notice { host, path, notice: Notice::Cluster(_), .. }
                if is_in_cluster_trip(facts, *host, *path) =>
            {
                self.awaited.remove(&(*host, *path));
            }
            WorldEvent::Sweep => {
                let bound = PROPAGATION + facts.roster.interval * 2 + SLACK;
                let from = self.from;
                self.awaited.retain(|(host, path), awaited| is_awaited(facts, at, from, *host, *path, awaited));
                let late = self.awaited.iter().find(|(_, awaited)| at.saturating_sub(awaited.since) > bound)?;
                let ((host, path), awaited) = late;
                let (label, since) =
                    (breaker_label(facts, *host, *path), at.saturating_sub(awaited.since).as_secs_f64());
                let number = awaited.number?;
                return Some(format!(
                    "{label} is not in the majority's opening {number} {since:.1} s after it returned"
                ));
            }
            _ => {}
        }
        None
    }
}

/// Updates which cluster trip the host must join, and returns whether it is still expected to.
fn is_awaited(facts: &Facts, at: Duration, from: Absence, host: usize, path: PathId, awaited: &mut Awaited) -> bool {
    let window = Window::before(at, SETTLING);
    let breaker = facts.agents.of(host, path);
    let last = facts.roster.covers(path).iter().map(|service| facts.ledger.last(host, *service));
    let (asked, good) = last.fold((None, None), |(asked, good), last| (asked.max(last.asked), good.max(last.good)));
    let outlier = facts.truth.in_force(window).any(|what| {
        matches!(what, crate::plan::FaultKind::SickHost { hosts, .. } | crate::plan::FaultKind::Liar { hosts, .. } if hosts.contains(&host))
    });
    let knows_better = good.is_some_and(|good| good >= awaited.back);
    let is_overridden = facts.overrides.on(path).next().is_some();
    if facts.truth.is_network_troubled(window) || outlier || knows_better || is_overridden {
        return false;
    }
    let Some(number) = most(facts, path) else { return at.saturating_sub(awaited.back) < SETTLING };
    if breaker.number() == Some(number) {
        return false;
    }
    let not_asked = from == Absence::Restart && asked.is_none_or(|asked| asked < awaited.back);
    if awaited.number != Some(number) || not_asked {
        (awaited.since, awaited.number) = (at, Some(number));
    }
    true
}

/// Whether a host is in the cluster trip that most callers are in.
fn is_in_cluster_trip(facts: &Facts, host: usize, path: PathId) -> bool {
    facts.agents.number(host, path).is_some_and(|number| Some(number) == most(facts, path))
}

/// Returns the number of the cluster trip that more than half of the live callers are in.
fn most(facts: &Facts, path: PathId) -> Option<u64> {
    let callers: Vec<usize> =
        facts.roster.callers(path).keys().copied().filter(|host| facts.truth.is_live(*host)).collect();
    let mut counts: BTreeMap<u64, usize> = BTreeMap::new();
    for number in callers.iter().filter_map(|host| facts.agents.number(*host, path)) {
        *counts.entry(number).or_default() += 1;
    }
    counts.into_iter().find(|(_, count)| count * 2 > callers.len()).map(|(number, _)| number)
}

/// The time until peers count as heard, and a resumed host as hearing.
const PROPAGATION: Duration = Duration::from_secs(3);

/// States are checked once per bin, and an adoption waits for the next judgement.
const SLACK: Duration = Duration::from_secs(1);

/// A shorter stop leaves a host where it was.
const STOP_MIN: Duration = Duration::from_secs(5);

/// Nothing is promised for this long after a network fault. A host also counts as returning only for this long.
const SETTLING: Duration = Duration::from_secs(10);
