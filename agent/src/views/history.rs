//! The view of the past.

use std::collections::BTreeMap;

use breaker_client::views::{HistoryView, Impact, IncidentSummary, Period, ServiceImpact, Step};
use breaker_client::wire::IncidentReport;

use super::reports::{HostReports, sum};
use super::wording::{cause_of_incident, is_override, with_dependency};
use crate::history::impact;
use crate::history::incidents::{IncidentNote, NotedIncident, merge_noted};

pub(super) fn view(reports: &HostReports<'_>, period: Period) -> HistoryView {
    let histories = || reports.pages().filter_map(|(_, age_ms, page)| Some((age_ms, page.history.as_ref()?)));
    let mut steps: BTreeMap<u64, Step> = BTreeMap::new();
    let mut services: BTreeMap<&str, Impact> = BTreeMap::new();
    for (_, history) in histories() {
        for stretch in &history.figures {
            let step = steps.entry(stretch.ago).or_default();
            step.figures = step.figures.and(stretch.figures);
        }
        for (ago, impact) in &history.impact {
            let step = steps.entry(*ago).or_default();
            step.impact = step.impact.and(*impact);
        }
        for ServiceImpact { service, impact } in &history.services {
            let total = services.entry(service).or_default();
            *total = total.and(*impact);
        }
    }
    let services = services.into_iter().map(|(service, impact)| ServiceImpact { service: service.to_owned(), impact });
    let incidents = histories().map(|(age_ms, history)| history.incidents.iter().map(|of| aged(of, age_ms)).collect());
    HistoryView {
        coverage: reports.coverage(),
        step_ms: period.step_ms,
        steps: (0..period.steps).rev().map(|ago| steps.get(&ago).copied().unwrap_or_default()).collect(),
        services: impact::largest(services.collect()),
        incidents: merge_noted(incidents).into_iter().map(summary).collect(),
    }
}

fn aged(incident: &NotedIncident, age_ms: u64) -> NotedIncident {
    let mut aged = incident.clone();
    aged.report.incident.ago_ms = aged.report.incident.ago_ms.saturating_add(age_ms);
    aged
}

fn summary((report, notes): (IncidentReport, Vec<IncidentNote>)) -> IncidentSummary {
    let origins = notes.iter().filter_map(|note| note.origin.as_ref());
    IncidentSummary {
        cause: cause_of_incident(origins.clone()).map(|cause| with_dependency(cause, report.first_cause.as_deref())),
        is_override: origins.clone().next().is_some_and(is_override),
        would_reject: sum(notes.iter().map(|note| note.unenforced)),
        report,
    }
}
