//! `breakerctl incidents`: when services were in trouble, where the first failure was, the root cause, and what it cost.

use std::time::{Duration, SystemTime};

use breaker_client::Client;
use breaker_client::documents::IncidentsDocument;
use breaker_client::views::{Avoided, HistoryQuery, HistoryView, INCIDENTS_LISTED, IncidentSummary};
use breaker_client::wire::{Incident, IncidentReport};

use super::exit::{CliError, Exit};
use super::history::{avoided, avoided_note, scope, story};
use super::output::Output;
use super::screen::Screen;
use super::table::{Cell, Column, Table};
use super::text::{brief, count, time_ago};

pub(crate) async fn incidents(
    client: &Client,
    service: Option<&str>,
    here: bool,
    since: Option<Duration>,
    output: &Output,
) -> Result<Exit, CliError> {
    let mut view = client.history_view(&HistoryQuery::new(service, !here)).await?;
    if let Some(since) = since {
        let listed = view.incidents.len();
        view.incidents.retain(|summary| lasted_into(&summary.report.incident, since));
        if view.incidents.len() < listed {
            output.note(&format!(
                "--since leaves out {} of the {listed} listed incidents",
                listed - view.incidents.len()
            ));
        }
    }
    let now = SystemTime::now();
    output.answer(|screen| render(service, &view, now, screen), &IncidentsDocument::new(&view, now))?;
    if let Some(service) = service.filter(|_| view.incidents.is_empty())
        && let Ok(details) = client.details(Some(service)).await
        && let Some(of) = details.services.first().filter(|of| !of.similar.is_empty())
    {
        output.note(&format!("services with similar names: {}", of.similar.join(", ")));
    }
    Ok(Exit::Ok)
}

fn lasted_into(incident: &Incident, period: Duration) -> bool {
    incident
        .lasted_ms
        .is_none_or(|lasted_ms| Duration::from_millis(incident.ago_ms.saturating_sub(lasted_ms)) <= period)
}

fn render(service: Option<&str>, view: &HistoryView, now: SystemTime, screen: Screen) -> String {
    if view.incidents.is_empty() {
        return screen.sentence(&format!("No incidents recorded for {}.", scope(service, view)));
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
    view.incidents.iter().for_each(|summary| table.push(row(summary, now)));
    let names = || view.incidents.iter().map(|summary| &summary.report.incident.service);
    let are_nested = names().any(|above| names().any(|name| name.starts_with(&format!("{above}/"))));
    let notes = [
        Some(format!("This covers {}.", scope(service, view))),
        (view.incidents.len() >= INCIDENTS_LISTED)
            .then(|| format!("The list is limited to {INCIDENTS_LISTED}. Name a service or endpoint to see its own.")),
        are_nested.then(|| "FAILED of a service includes the failures of its endpoints at that time.".to_owned()),
        avoided_note(view.incidents.iter().map(|summary| Avoided::of(summary.report.cost))),
    ];
    std::iter::once(table.render(screen)).chain(notes.iter().flatten().map(|note| screen.sentence(note))).collect()
}

fn row(summary: &IncidentSummary, now: SystemTime) -> Vec<Cell> {
    let IncidentReport { incident, cost, .. } = &summary.report;
    vec![
        time_ago(now, incident.ago_ms).into(),
        incident.service.as_str().into(),
        count(incident.hosts).into(),
        count(cost.failed).into(),
        count(cost.refused).into(),
        avoided(Avoided::of(*cost)).into(),
        incident.lasted_ms.map_or("-".to_owned(), brief).into(),
        story(summary).into_iter().chain(ending(summary).map(str::to_owned)).collect::<Vec<_>>().join("; ").into(),
    ]
}

/// How an incident ended, unless it did so by itself or was an override.
fn ending(IncidentSummary { report, is_override, is_end_unknown, .. }: &IncidentSummary) -> Option<&'static str> {
    match report.incident.lasted_ms {
        None => Some("ongoing"),
        Some(_) if *is_end_unknown => Some("end unknown: its agents stopped"),
        Some(_) => (!report.incident.recovered && !is_override).then_some("ended by an operator"),
    }
}

#[cfg(test)]
mod tests {
    use breaker_client::views::Coverage;
    use breaker_client::wire::Cost;

    use super::*;
    use crate::screen::Palette;

    #[test]
    fn rows_claim_only_what_is_known() {
        let summary = |cause: &str, noticed_ms, lasted_ms, spared_ppm| {
            let (service, noticed_by) = ("cart".into(), Some("web-2".into()));
            let incident =
                Incident { service, ago_ms: 60_000, noticed_by, noticed_ms, lasted_ms, recovered: true, hosts: 3 };
            let report =
                IncidentReport { incident, first_cause: None, cost: Cost { failed: 12, refused: 400, spared_ppm } };
            let is_overload = cause == "overload";
            IncidentSummary {
                report,
                cause: Some(cause.into()),
                is_override: false,
                is_end_unknown: false,
                is_overload,
                would_reject: 7,
                shadow: None,
                outage: None,
            }
        };
        let coverage = Coverage { hosts: 3, answered: 2, missing: vec!["web-3".into()], ..Coverage::default() };
        let mut view = HistoryView { coverage, ..HistoryView::default() };
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_776_852_060);
        let screen = Screen { palette: Palette::Plain, width: Some(80) };
        let empty = render(Some("cart"), &view, now, screen);
        assert_eq!(empty, "No incidents recorded for cart on 2 of 3 hosts (no answer from web-3).\n");

        view.incidents =
            vec![summary("overload", None, None, 0), summary("HTTP 503", Some(40), Some(5_000), 399_900_000)];
        let recent = |seconds| {
            view.incidents.iter().filter(|of| lasted_into(&of.report.incident, Duration::from_secs(seconds))).count()
        };
        assert_eq!([54, 55].map(recent), [1, 2]);
        let expected = "\
WHEN                  SERVICE  HOSTS  FAILED  REJECTED  AVOIDED  DURATION
2026-04-22T10:00:00Z  cart         3      12       400  unknown         -
  DETAILS: overload; would have limited calls; began on web-2; ongoing
2026-04-22T10:00:00Z  cart         3      12       400      399        5s
  DETAILS: HTTP 503; would have rejected 7 calls; tripped 40ms after it began on
  web-2
This covers all services on 2 of 3 hosts (no answer from web-3).
AVOIDED is unknown";
        let text = render(None, &view, now, screen);
        assert!(text.starts_with(expected), "{text}");
        let document = serde_json::to_value(IncidentsDocument::new(&view, now)).unwrap();
        assert_eq!(document["incidents"][0]["incident"]["started_at"], "2026-04-22T10:00:00Z");
        assert_eq!(view.incidents_page(), serde_json::from_value(document).unwrap());

        let overlaps = ["carts", "cart/add"].map(|name| {
            view.incidents[1].report.incident.service = name.into();
            render(None, &view, now, screen).contains("includes the failures of its endpoints")
        });
        assert_eq!(overlaps, [false, true]);
    }
}
