//! The view of the past.

use std::collections::BTreeMap;

use breaker_client::views::{HistoryView, Impact, IncidentSummary, Period, ServiceImpact, ServiceTotals, Step};
use breaker_client::wire::IncidentReport;

use super::reports::{HostReports, sum};
use super::wording::{cause_of_incident, with_dependency};
use crate::history::incidents::{IncidentNote, NotedIncident, Origin, merge_noted};
use crate::history::{impact, series};

pub(super) fn view(reports: &HostReports<'_>, period: Period) -> HistoryView {
    let histories = || reports.pages().filter_map(|(_, age_ms, page)| Some((age_ms, page.history.as_ref()?)));
    let mut steps: BTreeMap<u64, Step> = BTreeMap::new();
    let mut services: BTreeMap<&str, Impact> = BTreeMap::new();
    let mut itemized: BTreeMap<&str, Step> = BTreeMap::new();
    for (_, history) in histories() {
        for stretch in history.figures.iter().filter(|stretch| period.contains(stretch)) {
            let step = steps.entry(stretch.ago).or_default();
            step.figures = step.figures.and(stretch.figures);
        }
        for (ago, impact) in &history.impact {
            let step = steps.entry(*ago).or_default();
            step.impact = step.impact.and(*impact);
        }
        for (ago, estimated) in &history.estimated {
            let step = steps.entry(*ago).or_default();
            step.estimated = step.estimated.saturating_add(*estimated);
        }
        for ServiceTotals { service, totals } in &history.itemized {
            let sum = itemized.entry(service).or_default();
            *sum = sum.and(*totals);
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
        stretches: series::sum(histories().flat_map(|(_, history)| history.figures.iter().copied())),
        itemized: itemized.into_iter().map(|(name, totals)| ServiceTotals { service: name.into(), totals }).collect(),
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
        is_override: origins.clone().next().is_some_and(Origin::is_override),
        is_overload: origins.clone().any(depends_on_load),
        would_reject: sum(notes.iter().map(|note| note.unenforced)),
        report,
    }
}

fn depends_on_load(origin: &Origin) -> bool {
    origin.is_overload() || matches!(origin.kind.as_deref(), Some("throttled" | "http_429"))
}
