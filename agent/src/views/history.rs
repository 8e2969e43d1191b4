//! The view of recorded history.

use std::collections::{BTreeMap, BTreeSet};

use breaker_client::views::{
    HistoryView, Impact, IncidentSummary, Period, ServiceImpact, ServiceTotals, ShadowCalls, Step,
};
use breaker_client::wire::IncidentReport;

use super::reports::{HostReports, sum};
use super::wording::{cause_of_incident, with_dependency};
use crate::history::copies::{IncidentCopy, distinct};
use crate::history::incidents::{HostIncident, INCIDENTS_MAX, Origin, merge_hosts};
use crate::history::{impact, series};

/// Lists the incidents of the services in `listed`, or of all if that is empty.
pub(super) fn view(reports: &HostReports<'_>, period: Period, listed: &[String]) -> HistoryView {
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
    let (incidents, only_copied) = incidents_by_host(reports);
    let restarted = reports.pages().filter(|(host, ..)| only_copied.contains(host.id.as_str())).count() as u64;
    HistoryView {
        coverage: reports.coverage(),
        departed: (only_copied.len() as u64).saturating_sub(restarted),
        restarted,
        step_ms: period.step_ms,
        steps: (0..period.steps).rev().map(|ago| steps.get(&ago).copied().unwrap_or_default()).collect(),
        services: impact::largest(services.collect()),
        stretches: series::sum(histories().flat_map(|(_, history)| history.figures.iter().copied())),
        itemized: itemized.into_iter().map(|(name, totals)| ServiceTotals { service: name.into(), totals }).collect(),
        incidents: merge_hosts(incidents.into_values(), listed).into_iter().map(summary).collect(),
    }
}

/// Each host's incidents, and the hosts that have some only in copies.
fn incidents_by_host(reports: &HostReports<'_>) -> (BTreeMap<String, Vec<HostIncident>>, BTreeSet<String>) {
    let mut hosts: BTreeMap<String, Vec<HostIncident>> = BTreeMap::new();
    for (host, age_ms, page) in reports.pages() {
        let incidents = page.history.iter().flat_map(|history| &history.incidents);
        hosts.entry(host.id.to_string()).or_default().extend(incidents.map(|incident| aged(incident, age_ms)));
    }
    let mut only_copied = BTreeSet::new();
    for (host, mut copies) in distinct(reports.copies()) {
        let own = hosts.entry(host.clone()).or_default();
        copies.retain(|copy| !own.iter().any(|own| copy.matches(&own.service, own.began_ago_ms())));
        // A full answer may only have left them out.
        only_copied.extend((!copies.is_empty() && own.len() < INCIDENTS_MAX).then_some(host));
        own.extend(copies.iter().map(of_departed));
    }
    (hosts, only_copied)
}

/// An incident in progress lasted at least until its last record.
fn of_departed(copy: &IncidentCopy) -> HostIncident {
    let mut incident = aged(&copy.incident, copy.age_ms);
    incident.is_end_unknown = copy.is_ongoing();
    incident.lasted_ms.get_or_insert(copy.incident.ago_ms);
    incident
}

fn aged(incident: &HostIncident, age_ms: u64) -> HostIncident {
    let mut aged = incident.clone();
    aged.ago_ms = aged.ago_ms.saturating_add(age_ms);
    aged
}

pub(crate) fn summary((report, parts): (IncidentReport, Vec<HostIncident>)) -> IncidentSummary {
    let origins = parts.iter().filter_map(|part| part.origin.as_ref());
    let (would_reject, shadow) = (sum(parts.iter().map(|part| part.unenforced)), shadow_calls(&parts));
    // Enforcing would have kept the slow calls below the limit, and so allowed many of these.
    let is_only_slow = origins.clone().all(|origin| origin.symptom().is_some())
        && shadow.is_some_and(|shadow| shadow.would_avoid < would_reject / 2);
    IncidentSummary {
        cause: cause_of_incident(origins.clone()).map(|cause| with_dependency(cause, report.first_cause.as_deref())),
        is_override: origins.clone().next().is_some_and(Origin::is_override),
        is_overload: is_only_slow || origins.clone().any(depends_on_load),
        is_end_unknown: parts.iter().any(|part| part.is_end_unknown),
        would_reject,
        shadow,
        outage: parts.first().filter(|_| parts.len() == 1).and_then(|part| part.outage),
        report,
    }
}

/// Returns `None` if shadow mode allowed no call, or if a host did not record the outcomes.
fn shadow_calls(parts: &[HostIncident]) -> Option<ShadowCalls> {
    let has_calls = |part: &&HostIncident| part.unenforced > 0 || part.shadow.is_some_and(|of| of.pool_full > 0);
    let parts: Vec<ShadowCalls> = parts.iter().filter(has_calls).map(|part| part.shadow).collect::<Option<_>>()?;
    (!parts.is_empty()).then(|| ShadowCalls {
        would_avoid: sum(parts.iter().map(|part| part.would_avoid)),
        would_save_ms: sum(parts.iter().map(|part| part.would_save_ms)),
        pool_full: sum(parts.iter().map(|part| part.pool_full)),
    })
}

fn depends_on_load(origin: &Origin) -> bool {
    origin.is_overload() || matches!(origin.kind.as_deref(), Some("throttled" | "http_429"))
}
