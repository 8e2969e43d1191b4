//! The JSON forms of history and incidents. The protocol carries ages; these documents add the time of each incident.

use std::time::SystemTime;

use serde::Serialize;

use crate::text::time_ago;
use crate::views::HistoryView;
use crate::wire::{Cost, HistoryPage, Incident, IncidentReport, IncidentsPage, Stretch};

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
    #[serde(skip_serializing_if = "Option::is_none")]
    would_reject: Option<u64>,
}

/// A period in which a breaker was open.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema), schemars(rename = "Incident"))]
struct IncidentDocument<'a> {
    #[serde(flatten)]
    incident: &'a Incident,
    /// When the breaker opened, in RFC 3339.
    started_at: String,
}

impl<'a> IncidentsDocument<'a> {
    /// Converts a page of incidents. `now` is the wall-clock time.
    #[must_use]
    pub fn new(page: &'a IncidentsPage, now: SystemTime) -> Self {
        let report = |IncidentReport { incident, first_cause, cost }: &'a IncidentReport| ReportDocument {
            incident: IncidentDocument::new(incident, now),
            first_cause: first_cause.as_deref(),
            cost: *cost,
            cause: None,
            would_reject: None,
        };
        Self { hosts: page.hosts, answered: page.answered, incidents: page.incidents.iter().map(report).collect() }
    }

    /// Adds what `view` knows about the incidents of `page`, from which the document was made.
    #[must_use]
    pub fn with_causes(mut self, page: &IncidentsPage, view: &'a HistoryView) -> Self {
        for (document, report) in self.incidents.iter_mut().zip(&page.incidents) {
            let summary = view.find(report);
            document.cause = summary.and_then(|summary| summary.cause.as_deref());
            document.would_reject = summary.map(|summary| summary.would_reject);
        }
        self
    }
}

impl<'a> HistoryDocument<'a> {
    /// Converts a page of history. `now` is the wall-clock time.
    #[must_use]
    pub fn new(page: &'a HistoryPage, now: SystemTime) -> Self {
        let HistoryPage { hosts, answered, stretches, incidents } = page;
        let incidents = incidents.iter().map(|incident| IncidentDocument::new(incident, now)).collect();
        Self { hosts: *hosts, answered: *answered, stretches, incidents }
    }
}

impl<'a> IncidentDocument<'a> {
    fn new(incident: &'a Incident, now: SystemTime) -> Self {
        Self { incident, started_at: time_ago(now, incident.ago_ms) }
    }
}
