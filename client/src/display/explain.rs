//! Explains a service's state in sentences: what happens to its calls, since when and why, on whose evidence, where the
//! outage began, and what comes next. All functions are pure.
//!
//! The cause comes from past events, because a half-open breaker's status no longer says why it opened.

use crate::text::brief;
use crate::wire::{
    Event, Evidence, OpeningStep, PeerDigest, Phase, Reason, RecordedEvent, Recovery, Rejection, ServiceDetails,
    ServiceStatus, ShareChange, State,
};

/// Returns the sentences, most important first. `events` are the service's recent events, oldest first; `refusal` is
/// the rejection that a call would get now.
#[must_use]
pub fn explain(
    service: &ServiceStatus,
    details: Option<&ServiceDetails>,
    refusal: Option<&Rejection>,
    events: &[RecordedEvent],
) -> Vec<String> {
    let above = refusal.filter(|refusal| refusal.service != service.service);
    let sentences = [
        Some(what(service, details)),
        above.map(|refusal| format!("But {} above it refuses them: {}.", refusal.service, plain(&refusal.reason))),
        why(service, events),
        warning(service, events),
        deployed(events),
        refused_elsewhere(service),
        evidence(service),
        first(details),
        held_back(service, events),
        next(service),
    ];
    sentences.into_iter().flatten().collect()
}

/// What is done with its calls.
fn what(service: &ServiceStatus, details: Option<&ServiceDetails>) -> String {
    let name = &service.service;
    let shadow = details.is_some_and(|details| details.enforced_ppm == 0);
    match (service.state, service.recovery) {
        (State::Open | State::HalfOpen, _) if shadow => {
            format!("Calls to {name} go, though its breaker is open: its policy is in shadow mode (enforce: 0%).")
        }
        (State::Closed, _) => format!("Calls to {name} go."),
        (State::Open, _) => format!("Calls to {name} are refused."),
        (State::HalfOpen, _) => format!("Calls to {name} are refused, but for a few that probe it."),
        (State::Ramping, Some(Recovery::Ramping { share_ppm: 1_000_000, .. })) => {
            format!("All calls to {name} go again, and are watched.")
        }
        (State::Ramping, Some(Recovery::Ramping { share_ppm, .. })) => {
            format!("{name} comes back: {} of its calls go.", share(share_ppm))
        }
        (State::Ramping, _) => format!("{name} comes back: a share of its calls goes."),
        (State::ForcedOpen, _) => format!("An operator has all calls to {name} refused."),
        (State::Disabled, _) => format!("An operator has turned the breaker of {name} off: all calls go."),
        (State::MetricsOnly, _) => format!("An operator lets the breaker of {name} only count: all calls go."),
    }
}

/// Whether its calls are unusual, and which service began it.
fn warning(service: &ServiceStatus, events: &[RecordedEvent]) -> Option<String> {
    let last =
        events.iter().rev().find(|recorded| matches!(recorded.event, Event::Warning { .. } | Event::TooSlow { .. }))?;
    let ago = brief(last.ago_ms);
    let (what, first_cause) = match &last.event {
        Event::Warning { first_cause, failing: true, over: false, .. } => {
            (format!("It has failed more than usual for {ago}"), first_cause)
        }
        Event::Warning { first_cause, over: false, .. } => {
            (format!("It has been slower than usual for {ago}"), first_cause)
        }
        Event::TooSlow { first_cause, exceeded, .. } => {
            (format!("It has been slower than its policy says for {ago} ({exceeded})"), first_cause)
        }
        _ => return None,
    };
    let because = if *first_cause == service.service { String::new() } else { format!(", because {first_cause} is") };
    Some(format!("{what}{because}."))
}

/// Whether it is being deployed.
fn deployed(events: &[RecordedEvent]) -> Option<String> {
    let deploys = events.iter().rev().filter_map(|recorded| match &recorded.event {
        Event::Deploy { deploy, .. } => Some((recorded.ago_ms, deploy)),
        _ => None,
    });
    let (ago, deploy) = deploys.take(1).find(|(ago, deploy)| *ago < deploy.ends_in_ms)?;
    let said = deploy.reason.as_ref().map(|said| format!(": {said}")).unwrap_or_default();
    Some(format!("User {} said {} ago that it is being deployed{said}.", deploy.uid, brief(ago)))
}

/// Since when, and why.
fn why(service: &ServiceStatus, events: &[RecordedEvent]) -> Option<String> {
    if let Some(operator) = &service.operator {
        let said = operator.reason.as_ref().map(|said| format!(", who said: {said}")).unwrap_or_default();
        return Some(format!("That was user {}, {} ago{said}.", operator.uid, brief(service.since_ms)));
    }
    if service.state == State::Closed {
        let window = &service.window;
        let calls = match window.total {
            0 => "It had no calls lately".to_owned(),
            calls => format!("Of its last {} {} failed", many(calls), window.failed),
        };
        let since = |reason: &Reason| format!("; it closed {} ago: {}", brief(service.since_ms), plain(reason));
        let closed = service.reason.as_ref().map(since).unwrap_or_default();
        return Some(format!("{calls}{closed}."));
    }
    // Find the latest trip, ignoring failed probes.
    let opened = events.iter().rev().find_map(|recorded| match &recorded.event {
        Event::Transition {
            from: State::Closed | State::Ramping | State::MetricsOnly,
            to: State::Open,
            reason,
            ..
        } => Some((recorded.ago_ms, reason)),
        _ => None,
    });
    let now = || service.reason.as_ref().map(|reason| (service.since_ms, reason));
    opened.or_else(now).map(|(ago, reason)| format!("It opened {} ago: {}.", brief(ago), plain(reason)))
}

/// Warns that other hosts refuse a service that this host has not called yet.
fn refused_elsewhere(service: &ServiceStatus) -> Option<String> {
    let refuses = |peer: &&PeerDigest| matches!(peer.state, State::Open | State::HalfOpen);
    let others = service.peers.iter().filter(refuses).count();
    let is_unused = service.state == State::Closed && service.window.total == 0;
    let (hosts, refuse) = if others == 1 { ("host", "refuses") } else { ("hosts", "refuse") };
    (is_unused && others > 0)
        .then(|| format!("But {others} other {hosts} {refuse} them, and this one may do so from the next call on."))
}

/// On whose evidence.
fn evidence(service: &ServiceStatus) -> Option<String> {
    if service.operator.is_some() || !matches!(service.state, State::Open | State::HalfOpen) {
        return None;
    }
    let opening = service.cluster.as_ref().and_then(|cluster| cluster.opening.as_ref());
    let opening = opening.filter(|opening| opening.phase != Phase::Closed);
    Some(match opening.map(|opening| opening.evidence) {
        Some(Evidence::Hearsay) => "The calls of other hosts say so; this host's own did not fail.".to_owned(),
        Some(_) => "The calls of this host and of its peers say so.".to_owned(),
        None if service.is_refused_for_its_checks() => "No call says so, but its health checks.".to_owned(),
        None => "This host's own calls say so.".to_owned(),
    })
}

/// Names the first known failure.
fn first(details: Option<&ServiceDetails>) -> Option<String> {
    let first = details?.first_failure.as_ref()?;
    let kind = first.kind.as_ref().map(|kind| format!(" ({kind})")).unwrap_or_default();
    Some(format!("The first failure that this host knows of was {} ago on {}{kind}.", brief(first.ago_ms), first.node))
}

/// Describes the latest step or setback of the recovery.
fn held_back(service: &ServiceStatus, events: &[RecordedEvent]) -> Option<String> {
    if !matches!(service.state, State::Open | State::HalfOpen | State::Ramping) {
        return None;
    }
    events
        .iter()
        .rev()
        .find_map(|recorded| {
            let ago = brief(recorded.ago_ms);
            match &recorded.event {
                Event::Share { share_ppm, why, .. } if service.state == State::Ramping => Some(match why {
                    ShareChange::Borne => format!("It got its share {ago} ago, because its calls went well."),
                    ShareChange::Delay => {
                        format!("It was cut to {} {ago} ago, because calls were delayed.", share(*share_ppm))
                    }
                    ShareChange::Failures => {
                        format!("It was cut to {} {ago} ago, because calls failed.", share(*share_ppm))
                    }
                }),
                Event::Transition { from: State::HalfOpen, to: State::Open, reason, .. } => {
                    Some(format!("It was probed {ago} ago, and stays open: {}.", plain(reason)))
                }
                Event::Opening { step: OpeningStep::Entered { .. }, .. }
                | Event::Transition { from: State::Closed, to: State::Open, .. } => Some(String::new()),
                _ => None,
            }
        })
        // Nothing has happened since it opened.
        .filter(|sentence| !sentence.is_empty())
}

/// What happens next, and when.
fn next(service: &ServiceStatus) -> Option<String> {
    if let Some(operator) = &service.operator {
        return Some(match operator.ends_in_ms {
            Some(ms) => format!("That ends in {}.", brief(ms)),
            None => format!("That holds until `breakerctl force-close {}`.", service.service),
        });
    }
    Some(match service.recovery? {
        Recovery::Waiting { ms } if ms > 0 && service.is_refused_for_its_checks() => {
            format!("It is probed once a health check is good, or {} after the next call at the latest.", brief(ms))
        }
        Recovery::Waiting { ms } => format!("In {} it is probed.", brief(ms)),
        Recovery::Probing { good, needed } => {
            format!("{good} of {needed} probes that it needs have succeeded; then its calls come back step by step.")
        }
        Recovery::Ramping { share_ppm: 1_000_000, next_ms } => {
            format!("It is closed in {} if they go well.", brief(next_ms))
        }
        Recovery::Ramping { next_ms, .. } => format!("More go in {} if these go well.", brief(next_ms)),
    })
}

/// A reason as a part of a sentence.
fn plain(reason: &Reason) -> &str {
    reason.text.trim_end_matches('.')
}

fn many(calls: u64) -> String {
    if calls == 1 { "call".to_owned() } else { format!("{calls} calls") }
}

fn share(ppm: u32) -> String {
    format!("{} %", ppm.div_ceil(10_000))
}

#[cfg(test)]
mod tests;
