//! Checks that a limit that applies without a trip has a real cause (S15).
//!
//! A rejection with `calls_overdue` needs something that delays calls or leaves them unanswered, no longer ago than a
//! call can last. So such a limit also has to end. A ramp from Closed with `overloaded` needs a recent queue, slowdown or
//! quota. Errors that come at once, long polls and the pause of a caller justify neither.

use std::time::Duration;

use breaker_agent::core::breaker::notice::Notice;
use breaker_agent::core::reason::Reason;

use super::{Invariant, breaker_label};
use crate::partition::blocks_calls;
use crate::plan::{Down, FaultKind, HostEffect};
use crate::world::facts::{Facts, WorldEvent};
use crate::world::ledger::bin_of;
use crate::world::roster::PathId;
use crate::world::truth::Window;

/// S15.
pub(super) struct LimitsHaveCause;

impl Invariant for LimitsHaveCause {
    fn name(&self) -> &'static str {
        "S15"
    }

    fn description(&self) -> &'static str {
        "calls are limited without a trip only after a hang, a slowdown, a queue or a quota"
    }

    fn applies(&self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        is_limit(what)
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let (host, path, reason) = match what {
            WorldEvent::Limited { host, path, reason } => {
                // The limit may be that of a parent.
                let top = *facts.roster.levels(*path).first()?;
                (!has_cause(facts, at, top, can_hang)).then(|| (host, path, reason.to_string()))?
            }
            WorldEvent::Notice { host, path, notice: Notice::Changed(change), .. }
                if matches!(change.reason, Reason::Overloaded(_)) && !has_cause(facts, at, *path, throttles) =>
            {
                (host, path, change.reason.to_string())
            }
            _ => return None,
        };
        Some(format!("{} limits calls without a cause: {reason}", breaker_label(facts, *host, *path)))
    }
}

/// Returns whether a host limits calls without a trip.
pub(super) fn is_limit(what: &WorldEvent<'_>) -> bool {
    match what {
        WorldEvent::Notice { notice: Notice::Changed(change), .. } => matches!(change.reason, Reason::Overloaded(_)),
        what => matches!(what, WorldEvent::Limited { .. }),
    }
}

/// Returns whether a service that the path relies on was recently slow, or had a fault that `explains` the limit.
fn has_cause(facts: &Facts, at: Duration, path: PathId, explains: fn(&Facts, PathId, &FaultKind) -> bool) -> bool {
    let longest = facts.roster.relies_on(path).map(|it| facts.roster.longest_call(it)).max().unwrap_or_default();
    let window = Window::before(at, longest + EVIDENCE);
    facts.roster.relies_on(path).any(|service| {
        let slows = |what: &FaultKind| {
            matches!(what, FaultKind::ServiceSlow { .. } | FaultKind::Capacity { .. }) && is_of(facts, service, what)
        };
        // A cold pool is slow even without a queue.
        let pool = facts.roster.service(service).filter(|it| it.shape.workers.is_some());
        let is_cold = |capacity: f64| pool.is_some_and(|pool| capacity > 0.0 && capacity < pool.capacity);
        let mut bins = facts.ledger.bins(service).iter().skip(bin_of(window.from));
        facts.truth.in_force(window).any(|what| slows(what) || explains(facts, service, what))
            || bins.any(|bin| bin.delay >= QUEUED || is_cold(bin.capacity))
    })
}

fn can_hang(facts: &Facts, service: PathId, what: &FaultKind) -> bool {
    let roster = &facts.roster;
    let instances = roster.application(service).map_or(&[][..], |it| &it.hosts);
    match what {
        FaultKind::ServiceDown { mode: Down::Hang, .. }
        | FaultKind::ServiceErrors { mode: Down::Hang, .. }
        | FaultKind::PerHost { effect: HostEffect::Errors { mode: Down::Hang, .. }, .. } => is_of(facts, service, what),
        FaultKind::Crash { hosts, .. } | FaultKind::Pause { hosts } | FaultKind::Leave { hosts } => {
            hosts.iter().any(|host| instances.contains(host))
        }
        _ => {
            roster.callers(service).keys().chain(instances).any(|host| blocks_calls(what, *host, roster.name(service)))
        }
    }
}

fn throttles(facts: &Facts, service: PathId, what: &FaultKind) -> bool {
    matches!(what, FaultKind::RateLimit { .. } | FaultKind::PerHost { effect: HostEffect::Quota { .. }, .. })
        && is_of(facts, service, what)
}

fn is_of(facts: &Facts, service: PathId, what: &FaultKind) -> bool {
    what.service() == Some(facts.roster.name(service))
}

/// The time for which an agent's samples and its peers' digests stay in use.
const EVIDENCE: Duration = Duration::from_secs(10);

/// A shorter wait is no queue.
const QUEUED: Duration = Duration::from_millis(100);
