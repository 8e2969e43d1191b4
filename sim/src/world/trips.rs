//! Records what opened breakers: a policy's conditions on one host, or the cluster's judgement. The metrics cover both,
//! but a user who tests a policy needs to know which it was.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use breaker_agent::core::breaker::notice::{Notice, Transition};
use breaker_agent::core::breaker::state::StateKind;
use breaker_agent::core::reason::Reason;

use crate::outcome::{OpenedBy, TripOutcome};

use super::facts::{Facts, WorldEvent};
use super::roster::PathId;

/// All breakers that opened, by service and by what did it.
#[derive(Default)]
pub(super) struct Trips(BTreeMap<(PathId, OpenedBy), Opened>);

struct Opened {
    times: u64,
    hosts: BTreeSet<usize>,
    first: Duration,
    reason: String,
}

impl Trips {
    pub(super) fn see(&mut self, at: Duration, what: &WorldEvent<'_>) {
        let WorldEvent::Notice { host, path, notice: Notice::Changed(changed), .. } = what else { return };
        let Some(by) = opened_by(changed) else { return };
        let opened = self.0.entry((*path, by)).or_insert_with(|| Opened {
            times: 0,
            hosts: BTreeSet::new(),
            first: at,
            reason: changed.reason.to_string(),
        });
        opened.times += 1;
        opened.hosts.insert(*host);
    }

    /// In order of time.
    pub(super) fn outcomes(&self, facts: &Facts) -> Vec<TripOutcome> {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_by_key(|(key, opened)| (opened.first, **key));
        let outcome = |((path, by), opened): (&(PathId, OpenedBy), &Opened)| TripOutcome {
            service: facts.roster.name(*path).to_owned(),
            by: *by,
            times: opened.times,
            hosts: opened.hosts.len(),
            first_s: opened.first.as_secs_f64(),
            reason: opened.reason.clone(),
        };
        all.into_iter().map(outcome).collect()
    }
}

/// Returns what opened a breaker, or `None` if the transition is not a new trip. A failed probe only prolongs a trip,
/// and an operator's override does not count.
pub(super) fn opened_by(changed: &Transition) -> Option<OpenedBy> {
    if changed.to != StateKind::Open || changed.from == StateKind::HalfOpen {
        return None;
    }
    match changed.reason.condition() {
        Reason::ConsecutiveFailures { .. }
        | Reason::Rate { .. }
        | Reason::Count { .. }
        | Reason::AverageResponseTime { .. } => Some(OpenedBy::Policy),
        Reason::ClusterOpened { .. }
        | Reason::ClusterAdopted { .. }
        | Reason::ClusterHastened { .. }
        | Reason::FleetHastened { .. } => Some(OpenedBy::Cluster),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use breaker_agent::core::time::MonoTime;

    use super::super::tests::{Fixture, run};
    use super::*;

    #[test]
    fn policy_trips_are_counted_apart_from_cluster_trips() {
        let fixture = Fixture::of(&run(3, &["pay"], Vec::new()));
        let change = |host, from, to, reason| {
            let changed = Transition { at: MonoTime::START, from, to, reason, retry_after: None };
            fixture.notice(host, "pay", &Notice::Changed(changed));
        };
        let own = || Reason::ConsecutiveFailures { failures: 2, threshold: 2 };
        fixture.until(1_500);
        change(0, StateKind::Closed, StateKind::Open, own());
        change(0, StateKind::Open, StateKind::HalfOpen, Reason::RecoveryTimeoutOver);
        change(0, StateKind::HalfOpen, StateKind::Open, Reason::ProbeFailed);
        change(1, StateKind::Closed, StateKind::Open, own());
        change(2, StateKind::Closed, StateKind::Open, Reason::ClusterAdopted { number: 1, hosts: 2, callers: 3 });
        let trips = fixture.finish().trips;
        let reported: Vec<_> = trips.iter().map(|one| (one.by, one.times, one.hosts, one.first_s)).collect();
        assert_eq!(reported, [(OpenedBy::Policy, 2, 2, 1.5), (OpenedBy::Cluster, 1, 1, 1.5)]);
        assert_eq!(trips[0].reason, "2 failures in a row (limit 2)");
    }
}
