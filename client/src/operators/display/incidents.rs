//! The JSON forms of history and incidents. The protocol carries ages; these documents add the time of each incident.

use std::time::SystemTime;

use serde::Serialize;

use crate::namespace::namespace_of;
use crate::operators::text::time_ago;
use crate::operators::views::{Avoided, HistoryView, IncidentSummary, ShadowCalls};
use crate::wire::{Cost, Incident, Stretch};

/// The latest incidents, newest first.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema), schemars(rename = "IncidentsPage"))]
pub struct IncidentsDocument<'a> {
    /// The hosts that were queried, including this one.
    hosts: u64,
    /// The hosts that replied.
    answered: u64,
    /// The incidents.
    incidents: Vec<ReportDocument<'a>>,
}

/// The history of one service, or of all.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema), schemars(rename = "PastPage"))]
pub struct HistoryDocument<'a> {
    /// The hosts that were queried, including this one.
    hosts: u64,
    /// The hosts that replied.
    answered: u64,
    /// The last hour in five-minute steps, the last day in hours, the last week in days and the last five weeks in
    /// weeks. Periods without activity are omitted.
    stretches: &'a [Stretch],
    /// The latest incidents, newest first.
    incidents: Vec<IncidentDocument<'a>>,
}

/// An incident with its root cause and its cost.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema), schemars(rename = "IncidentReport"))]
struct ReportDocument<'a> {
    incident: IncidentDocument<'a>,
    /// A dependency of this service that was slow or failing.
    first_cause: Option<&'a str>,
    cost: Cost,
    /// Why it began, such as `HTTP 503`.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'a str>,
    /// Calls that were made, and that a fully enforced policy would have rejected.
    would_reject: u64,
    /// What became of them, if that is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    shadow: Option<ShadowCalls>,
    /// Whether the service was overloaded or throttled calls. `would_reject` then does not predict enforcement.
    is_overload: bool,
    /// Whether its hosts departed before it ended. `lasted_ms` is then a lower bound.
    is_end_unknown: bool,
    /// Whether `cost.spared_ppm` covers most of the rejected calls. Otherwise it is a lower bound.
    is_spared_complete: bool,
}

/// An incident with its start time.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema), schemars(rename = "Incident"))]
struct IncidentDocument<'a> {
    #[serde(flatten)]
    incident: &'a Incident,
    /// The service's namespace, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<&'a str>,
    /// When it began, in RFC 3339.
    started_at: String,
}

impl<'a> IncidentsDocument<'a> {
    /// `now` is the wall-clock time.
    #[must_use]
    pub fn new(HistoryView { coverage, incidents, .. }: &'a HistoryView, now: SystemTime) -> Self {
        let report = |summary: &'a IncidentSummary| ReportDocument {
            incident: IncidentDocument::new(&summary.report.incident, now),
            first_cause: summary.report.first_cause.as_deref(),
            cost: summary.report.cost,
            cause: summary.cause.as_deref(),
            would_reject: summary.would_reject,
            shadow: summary.shadow,
            is_overload: summary.is_overload,
            is_end_unknown: summary.is_end_unknown,
            is_spared_complete: matches!(Avoided::of(summary.report.cost), Avoided::About(_)),
        };
        Self { hosts: coverage.hosts, answered: coverage.answered, incidents: incidents.iter().map(report).collect() }
    }
}

impl<'a> HistoryDocument<'a> {
    /// `now` is the wall-clock time.
    #[must_use]
    pub fn new(HistoryView { coverage, stretches, incidents, .. }: &'a HistoryView, now: SystemTime) -> Self {
        let incidents = incidents.iter().map(|summary| IncidentDocument::new(&summary.report.incident, now)).collect();
        Self { hosts: coverage.hosts, answered: coverage.answered, stretches, incidents }
    }
}

impl<'a> IncidentDocument<'a> {
    fn new(incident: &'a Incident, now: SystemTime) -> Self {
        Self { incident, namespace: namespace_of(&incident.service), started_at: time_ago(now, incident.ago_ms) }
    }
}
