//! `breakerctl incidents`: when breakers were open, where the first failure was, the root cause, and what it cost.

use std::time::SystemTime;

use breaker_client::documents::IncidentsDocument;
use breaker_client::text::visible;
use breaker_client::views::{HistoryView, INCIDENTS_LISTED, IncidentSummary, ViewRequest};
use breaker_client::wire::{Cost, Incident, IncidentReport, IncidentsPage};
use breaker_client::{Client, Reach};

use super::exit::{CliError, Exit};
use super::output::Output;
use super::screen::Screen;
use super::table::{Cell, Column, Table};
use super::text::{brief, count, plural, time_ago};

pub(crate) async fn incidents(
    client: &Client,
    service: Option<&str>,
    here: bool,
    output: &Output,
) -> Result<Exit, CliError> {
    let page = client.incidents(service, if here { Reach::Host } else { Reach::Cluster }).await?;
    // The view adds the causes. It lacks the hosts of earlier releases, so the figures come from the page.
    let request = ViewRequest::History { service: service.map(str::to_owned), since_ms: 0, cluster: !here };
    let view = if page.incidents.is_empty() { None } else { client.view(&request).await? }.unwrap_or_default();
    let now = SystemTime::now();
    let document = IncidentsDocument::new(&page, now).with_causes(&page, &view);
    output.answer(|screen| render(service, &page, &view, now, screen), &document)?;
    Ok(Exit::Ok)
}

fn render(service: Option<&str>, page: &IncidentsPage, view: &HistoryView, now: SystemTime, screen: Screen) -> String {
    if page.incidents.is_empty() {
        let what = service.map(|service| format!(" for {}", visible(service))).unwrap_or_default();
        return screen.sentence(&format!("No incidents recorded{what}."));
    }
    let columns = vec![
        Column::left("WHEN", 20),
        Column::left("SERVICE", 7),
        Column::right("HOSTS"),
        Column::right("FAILED"),
        Column::right("REJECTED"),
        Column::right("AVOIDED"),
        Column::right("DURATION"),
    ];
    let mut table = Table::new(columns, "DETAILS");
    page.incidents.iter().for_each(|report| table.push(row(report, view.find(report), now)));
    let missing = page.hosts - page.answered.min(page.hosts);
    let missing =
        (missing > 0).then(|| screen.sentence(&format!("{missing} of {} hosts did not respond.", page.hosts)));
    let partial = (page.incidents.len() >= INCIDENTS_LISTED).then(|| {
        screen.sentence(&format!("These are the latest {INCIDENTS_LISTED}. Name a service or instance to see its own."))
    });
    std::iter::once(table.render(screen)).chain(partial).chain(missing).collect()
}

fn row(
    IncidentReport { incident, first_cause, cost }: &IncidentReport,
    summary: Option<&IncidentSummary>,
    now: SystemTime,
) -> Vec<Cell> {
    let Cost { failed, refused, spared_ppm } = *cost;
    vec![
        time_ago(now, incident.ago_ms).into(),
        incident.service.as_str().into(),
        count(incident.hosts).into(),
        count(failed).into(),
        count(refused).into(),
        count(spared_ppm / 1_000_000).into(),
        incident.lasted_ms.map_or("-".to_owned(), brief).into(),
        story(incident, first_cause.as_deref(), summary).join("; ").into(),
    ]
}

/// Its cause, where it was detected, and how it ended.
fn story(incident: &Incident, first_cause: Option<&str>, summary: Option<&IncidentSummary>) -> Vec<String> {
    let noticed = match (&incident.noticed_by, incident.noticed_ms) {
        (Some(by), Some(ms)) => Some(format!("tripped {} after the first failure on {by}", brief(ms))),
        _ => None,
    };
    let cause = summary.and_then(|summary| summary.cause.clone());
    let cause = cause.or_else(|| first_cause.map(|cause| format!("caused by {cause}")));
    let would_reject = summary.map(|summary| summary.would_reject).filter(|calls| *calls > 0);
    let shadow = would_reject.map(|calls| format!("would have rejected {}", plural(calls, "call")));
    let ended = match incident.lasted_ms {
        None => Some("ongoing".to_owned()),
        Some(_) if incident.recovered || summary.is_some_and(|summary| summary.is_override) => None,
        Some(_) => Some("ended by an operator".to_owned()),
    };
    [cause, shadow, noticed, ended].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::screen::Palette;

    #[test]
    fn an_incident_is_a_row_with_its_story() {
        let incident = |lasted_ms, recovered| Incident {
            service: "cart".into(),
            ago_ms: 60_000,
            noticed_by: Some("web-2".into()),
            noticed_ms: Some(40),
            lasted_ms,
            recovered,
            hosts: 3,
        };
        let report = |incident, first_cause: Option<&str>| IncidentReport {
            incident,
            first_cause: first_cause.map(str::to_owned),
            cost: Cost { failed: 12, refused: 400, spared_ppm: 399_900_000 },
        };
        let incidents = vec![report(incident(None, false), Some("stock")), report(incident(Some(5_000), true), None)];
        let page = IncidentsPage { hosts: 3, answered: 2, incidents };
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_776_852_060);
        let screen = Screen { palette: Palette::Plain, width: Some(80) };
        let expected = "\
WHEN                  SERVICE  HOSTS  FAILED  REJECTED  AVOIDED  DURATION
2026-04-22T10:00:00Z  cart         3      12       400      399         -
  DETAILS: caused by stock; tripped 40ms after the first failure on web-2;
  ongoing
2026-04-22T10:00:00Z  cart         3      12       400      399        5s
  DETAILS: tripped 40ms after the first failure on web-2
1 of 3 hosts did not respond.
";
        let mut view = HistoryView::default();
        assert_eq!(render(None, &page, &view, now, screen), expected);
        let document = serde_json::to_value(IncidentsDocument::new(&page, now)).unwrap();
        let mut released = serde_json::to_value(&page).unwrap();
        for report in released["incidents"].as_array_mut().unwrap() {
            report["incident"]["started_at"] = "2026-04-22T10:00:00Z".into();
        }
        assert_eq!(document, released);

        let (report, cause) = (page.incidents[1].clone(), Some("HTTP 503".to_owned()));
        view.incidents.push(IncidentSummary { report, cause, is_override: false, would_reject: 175 });
        let report = page.incidents[0].clone();
        view.incidents.push(IncidentSummary { report, cause: None, is_override: false, would_reject: 0 });
        let text = render(None, &page, &view, now, screen);
        assert_eq!(text.matches("HTTP 503; would have rejected 175 calls; tripped").count(), 1, "{text}");
        let none = render(Some("cart"), &IncidentsPage::default(), &view, now, screen);
        assert_eq!(none, "No incidents recorded for cart.\n");
    }
}
