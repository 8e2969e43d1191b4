//! Merges the incidents of several hosts: a service that three hosts refused at the same time had one outage.

use std::collections::BTreeMap;

use breaker_client::wire::{Incident, IncidentReport};
use serde::{Deserialize, Serialize};

use crate::core::reason::Reason;

/// An incident with what the binary protocol has no fields for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotedIncident {
    pub report: IncidentReport,
    pub note: IncidentNote,
    /// How long its calls had suffered before the start given here. Zero from earlier releases.
    #[serde(skip)]
    pub undetected_ms: u64,
}

/// The state file stores this, so it may only gain optional fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IncidentNote {
    pub origin: Option<Origin>,
    /// Completed calls that a fully enforced policy would have rejected.
    pub unenforced: u64,
}

/// What began an incident: the breaker's reason, and the most frequent kind of failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub code: String,
    pub text: String,
    pub kind: Option<String>,
}

impl Origin {
    pub fn of(reason: &Reason) -> Self {
        Self { code: reason.code().to_owned(), text: reason.to_string(), kind: None }
    }

    /// Whether calls are limited without a trip.
    pub fn is_limit(&self) -> bool {
        self.code == "calls_overdue" || self.is_overload()
    }

    pub fn is_overload(&self) -> bool {
        self.code == "overloaded"
    }

    pub fn is_override_or_expiry(&self) -> bool {
        matches!(self.code.as_str(), "operator" | "operator_hold_over")
    }
}

/// Merges a service's overlapping incidents from different hosts. Returns the newest first, each with the notes of its
/// hosts in their order.
pub fn merge_noted(hosts: impl Iterator<Item = Vec<NotedIncident>>) -> Vec<(IncidentReport, Vec<IncidentNote>)> {
    let mut incidents: BTreeMap<String, Vec<Merged>> = BTreeMap::new();
    for (host, mut reports) in hosts.enumerate() {
        // An override can follow an outage within moments, so several may overlap. The closest pairs are merged first.
        reports.sort_by_cached_key(|NotedIncident { report, .. }| {
            let known = incidents.get(&report.incident.service).into_iter().flatten();
            known.map(|known| apart(&known.report, report)).min()
        });
        for NotedIncident { report, note, .. } in reports {
            let of_service = incidents.entry(report.incident.service.clone()).or_default();
            let is_it =
                |known: &&mut Merged| known.last_host != host && is_same(&known.report.incident, &report.incident);
            match of_service.iter_mut().filter(is_it).min_by_key(|known| apart(&known.report, &report)) {
                Some(Merged { last_host, report: known, notes }) => {
                    *last_host = host;
                    merge(&mut known.incident, report.incident);
                    known.first_cause = known.first_cause.take().or(report.first_cause);
                    known.cost = known.cost.and(report.cost);
                    notes.push(note);
                }
                None => of_service.push(Merged { last_host: host, report, notes: vec![note] }),
            }
        }
    }
    let mut incidents: Vec<_> = incidents.into_values().flatten().map(|merged| (merged.report, merged.notes)).collect();
    incidents.sort_by(|(IncidentReport { incident: a, .. }, _), (IncidentReport { incident: b, .. }, _)| {
        a.ago_ms.cmp(&b.ago_ms).then_with(|| a.service.cmp(&b.service))
    });
    incidents.truncate(INCIDENTS_MAX);
    incidents
}

struct Merged {
    /// The last host that reported it, so that one host's separate incidents stay separate.
    last_host: usize,
    report: IncidentReport,
    notes: Vec<IncidentNote>,
}

/// The milliseconds between the first failures of two incidents. Hosts agree on those better than on the trip.
fn apart(one: &IncidentReport, other: &IncidentReport) -> u64 {
    began(&one.incident).abs_diff(began(&other.incident))
}

/// How many milliseconds ago its first call failed, or else it was opened.
fn began(incident: &Incident) -> u64 {
    incident.ago_ms + incident.noticed_ms.unwrap_or_default()
}

/// Whether two incidents overlap in time, and so are the same outage.
fn is_same(known: &Incident, other: &Incident) -> bool {
    let over = |incident: &Incident| incident.lasted_ms.map_or(0, |took| incident.ago_ms.saturating_sub(took));
    known.ago_ms + SLACK_MS >= over(other) && other.ago_ms + SLACK_MS >= over(known)
}

fn merge(known: &mut Incident, other: Incident) {
    known.hosts += other.hosts;
    let (first, second) = (began(known).max(began(&other)), known.ago_ms.max(other.ago_ms));
    if began(&other) > began(known) {
        known.noticed_by = other.noticed_by;
    }
    known.recovered &= other.recovered;
    known.lasted_ms = match (known.lasted_ms, other.lasted_ms) {
        // From the first opening to the end on the last host.
        (Some(known_took), Some(other_took)) => {
            let back = (known.ago_ms.saturating_sub(known_took)).min(other.ago_ms.saturating_sub(other_took));
            Some(second - back)
        }
        _ => None,
    };
    known.ago_ms = second;
    known.noticed_ms = known.noticed_by.is_some().then_some(first - second);
}

/// Most incidents in an answer.
pub const INCIDENTS_MAX: usize = breaker_client::views::INCIDENTS_LISTED;

/// The largest gap that still counts as overlap. Hosts open a service within moments of each other.
const SLACK_MS: u64 = 2_000;

#[cfg(test)]
mod tests;
