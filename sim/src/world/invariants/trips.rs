//! Checks that every trip is justified (S1 and S2).
//!
//! S1 checks a cluster trip against the ledger: enough hosts had failures or were Open on their own. The window is the
//! judged span, plus three seconds for a failure digest in transit, plus the three quarters of a span for which
//! reported counts stay in use (`core/src/calls/spans.rs`). S2 is the converse: while the service is healthy and sick
//! or lying hosts are short of a quorum, no other host trips. It looks back over the longest span, to rule out earlier
//! faults.

use std::collections::BTreeSet;
use std::time::Duration;

use breaker_agent::core::breaker::notice::{ClusterNotice, Notice, WayIn};
use breaker_agent::core::breaker::state::StateKind;

use crate::world::facts::{Facts, WorldEvent};
use crate::world::roster::{PathId, Roster};
use crate::world::truth::{JudgedBy, Viewpoint, Window};

use super::{Invariant, breaker_label, is_entry};

/// S1.
pub(super) struct Warranted;

impl Invariant for Warranted {
    fn name(&self) -> &'static str {
        "S1"
    }

    fn description(&self) -> &'static str {
        WARRANTED
    }

    fn applies(&self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        is_entry(what)
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let WorldEvent::Notice { host, path, notice: Notice::Cluster(notice), .. } = what else { return None };
        let ClusterNotice::Entered { number, how: WayIn::Started | WayIn::Joined, judged, .. } = notice else {
            return None;
        };
        let window = Window::before(at, judged.span + judged.span.mul_f64(RECEIVED_LATE) + ON_ITS_WAY);
        let failing = (0..facts.roster.hosts()).filter(|caller| may_fail(facts, *caller, *path, window)).count();
        let needed = usize::try_from(judged.hosts_needed).unwrap_or(usize::MAX).max(FAILING_MIN);
        (failing < needed).then(|| {
            let label = breaker_label(facts, *host, *path);
            format!("{label} entered opening {number}, but calls had failed on {failing} hosts of the {needed} needed")
        })
    }
}

/// Returns whether a host may have looked failing in the window. One that restarted in it may have been Open before.
fn may_fail(facts: &Facts, host: usize, path: PathId, window: Window) -> bool {
    let failed = |service: &PathId| facts.ledger.last(host, *service).failed.is_some_and(|at| window.has(at));
    facts.roster.covers(path).iter().any(failed)
        || facts.agents.at(host, path).is_some_and(|breaker| breaker.tripped_locally_since(window.from))
        || (facts.truth.host(host).lives > 1 && window.has(facts.truth.host(host).since))
}

/// S2.
pub(super) struct OthersStayClosed;

impl Invariant for OthersStayClosed {
    fn name(&self) -> &'static str {
        "S2"
    }

    fn description(&self) -> &'static str {
        "with under 30 % faulty or lying hosts and a healthy service, no other host leaves Closed"
    }

    fn applies(&self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> bool {
        let WorldEvent::Granted { path, .. } = what else { return false };
        let viewpoint = Viewpoint { by: JudgedBy::Itself, window: Window::before(at, REMEMBERED) };
        !facts.truth.is_unwell(&facts.roster, *path, viewpoint)
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let WorldEvent::Notice { host, path, notice: Notice::Changed(changed), .. } = what else { return None };
        let leaves = changed.from == StateKind::Closed && matches!(changed.to, StateKind::Open | StateKind::HalfOpen);
        let window = Window::before(at, REMEMBERED);
        let by = if facts.agents.number(*host, *path).is_some() { JudgedBy::Pooled } else { JudgedBy::Itself };
        let (truth, roster) = (&facts.truth, &facts.roster);
        if !leaves
            || truth.is_unwell(roster, *path, Viewpoint { by, window })
            || truth.is_network_troubled(window)
            || truth.is_made_to_fail(roster, *host, *path, window)
        {
            return None;
        }
        let (_, bad) = truth.callers(roster, *path, window);
        let callers: BTreeSet<usize> = roster.callers(*path).keys().copied().filter(|at| truth.is_live(*at)).collect();
        if is_quorum(roster, *host, &bad, &callers) {
            return None;
        }
        let (label, bad, callers) = (breaker_label(facts, *host, *path), bad.len(), callers.len());
        let reason = changed.reason.code();
        Some(format!("{label} left Closed ({reason}) while {bad} of {callers} callers were faulty, lying or stopped"))
    }
}

/// Returns whether some of the callers are enough for a trip, among all of them or in a host's zone.
pub(super) fn is_quorum(roster: &Roster, host: usize, some: &BTreeSet<usize>, callers: &BTreeSet<usize>) -> bool {
    let in_zone = |hosts: &BTreeSet<usize>| hosts.iter().filter(|of| roster.zone(**of) == roster.zone(host)).count();
    let suffice = |some: usize, callers: usize| some as f64 >= (QUORUM * callers as f64).max(FAILING_MIN as f64);
    suffice(in_zone(some), in_zone(callers)) || suffice(some.len(), callers.len())
}

/// What S1 says: this, and what `first_hand` holds.
pub(super) const WARRANTED: &str =
    "a host enters an opening only if enough callers see failures, and never against its own successful calls";

/// The part of a span's length for which its reported counts stay in use.
const RECEIVED_LATE: f64 = 0.75;

/// How old a peer report may be and still count.
const ON_ITS_WAY: Duration = Duration::from_secs(3);

/// Two hosts at least must find a service failing.
pub(super) const FAILING_MIN: usize = 2;

/// And this part of its callers.
const QUORUM: f64 = 0.3;

/// The longest span is 65.5 s, and what it tells may be 3 s old.
const REMEMBERED: Duration = Duration::from_secs(70);
