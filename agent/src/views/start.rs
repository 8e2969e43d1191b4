//! Finds the start of a service's incident. Hosts that have since recovered or departed still count for this.

use breaker_client::views::Verdict;

use super::reports::ServiceOnHost;
use super::verdict::Judgement;
use crate::history::copies::IncidentCopy;
use crate::history::host_report::{Recovered, Timestamp};
use crate::history::incidents::{HANDOVER_MS, Origin, first_recognized};

/// The incident on one host.
#[derive(Clone, Copy)]
struct Part {
    began: Timestamp,
    undetected_ms: u64,
    ended_ago_ms: u64,
}

pub(super) fn of_current(
    judgement: &Judgement<'_>,
    on_hosts: &[ServiceOnHost<'_>],
    copies: &[IncidentCopy],
) -> Option<Timestamp> {
    // A failure digest has only an estimate.
    let has_report = judgement.affected.iter().any(|host| host.on_host.report.buckets.is_some());
    let current = judgement.affected.iter().filter(|host| host.on_host.report.buckets.is_some() == has_report);
    let current = current.map(|host| Part {
        began: aged(host.trouble.since, &host.on_host),
        undetected_ms: host.trouble.undetected_ms,
        ended_ago_ms: 0,
    });
    earliest(
        current.collect(),
        if judgement.verdict == Verdict::Overridden { Vec::new() } else { other_parts(on_hosts, copies) },
    )
}

pub(super) fn of_ended(
    last: &Recovered,
    host: &ServiceOnHost<'_>,
    on_hosts: &[ServiceOnHost<'_>],
    copies: &[IncidentCopy],
) -> Option<Timestamp> {
    earliest(vec![Part::ended(last, host)], other_parts(on_hosts, copies))
}

pub(super) fn aged(time: Timestamp, on_host: &ServiceOnHost<'_>) -> Timestamp {
    Timestamp { ago_ms: time.ago_ms.saturating_add(on_host.age_ms), ..time }
}

/// The incidents that have ended, and those that no report has. Overrides are incidents of their own.
fn other_parts(on_hosts: &[ServiceOnHost<'_>], copies: &[IncidentCopy]) -> Vec<Part> {
    let is_fault = |origin: &Option<Origin>| !origin.as_ref().is_some_and(Origin::is_override);
    let ended = |host: &ServiceOnHost<'_>| {
        host.report.recovered.as_deref().filter(|past| is_fault(&past.origin)).map(|past| Part::ended(past, host))
    };
    // A copy can lag behind its host.
    let is_outdated = |copy: &IncidentCopy| {
        let own = on_hosts.iter().find(|on_host| on_host.host.id.as_str() == copy.host).and_then(ended);
        own.is_some_and(|own| copy.matches(copy.service(), own.began.ago_ms))
    };
    let copied = copies.iter().filter(|copy| is_fault(&copy.incident.origin) && !is_outdated(copy));
    on_hosts.iter().filter_map(ended).chain(copied.map(Part::copied)).collect()
}

/// The start of the incident that consists of `parts` and the `others` that overlap them.
fn earliest(mut parts: Vec<Part>, mut others: Vec<Part>) -> Option<Timestamp> {
    others.sort_by_key(|part| part.ended_ago_ms);
    let mut began_ago_ms = parts.iter().map(|part| part.began.ago_ms).max()?;
    for part in others {
        if part.ended_ago_ms <= began_ago_ms {
            began_ago_ms = began_ago_ms.max(part.began.ago_ms);
            parts.push(part);
        }
    }
    first_recognized(&parts, |part| part.began.ago_ms.saturating_sub(part.undetected_ms)).map(|part| part.began).min()
}

impl Part {
    fn ended(past: &Recovered, host: &ServiceOnHost<'_>) -> Self {
        let (ended_ago_ms, lasted_ms) =
            (aged(past.ended, host).ago_ms, past.ended.unix_ms.saturating_sub(past.began_ms));
        let began = Timestamp { unix_ms: past.began_ms, ago_ms: ended_ago_ms.saturating_add(lasted_ms) };
        Self { began, undetected_ms: past.undetected_ms, ended_ago_ms }
    }

    fn copied(copy: &IncidentCopy) -> Self {
        Self {
            began: Timestamp { unix_ms: copy.began_unix_ms, ago_ms: copy.began_ago_ms() },
            undetected_ms: copy.incident.undetected_ms,
            ended_ago_ms: copy.ended_ago_ms().saturating_sub(if copy.is_ongoing() { HANDOVER_MS } else { 0 }),
        }
    }
}
