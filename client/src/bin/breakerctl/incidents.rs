//! `breakerctl incidents`: when calls were refused, who noticed, what began it, and what it cost.

use std::time::SystemTime;

use breaker_client::text::visible;
use breaker_client::wire::{Cost, Incident, IncidentReport, IncidentsPage};
use breaker_client::{Client, Reach};

use super::exit::{CliError, Exit};
use super::output::Output;
use super::screen::Screen;
use super::table::{Cell, Column, Table};
use super::text::{brief, count, time_ago};

pub(crate) async fn incidents(
    client: &Client,
    service: Option<&str>,
    here: bool,
    output: &Output,
) -> Result<Exit, CliError> {
    let page = client.incidents(service, if here { Reach::Host } else { Reach::Cluster }).await?;
    let now = SystemTime::now();
    output.answer(|screen| render(service, &page, now, screen), &page)?;
    Ok(Exit::Ok)
}

fn render(service: Option<&str>, page: &IncidentsPage, now: SystemTime, screen: Screen) -> String {
    if page.incidents.is_empty() {
        let what = service.map_or("anything".to_owned(), |service| visible(service).into_owned());
        return screen.sentence(&format!("No calls to {what} were refused, as far as is known."));
    }
    let columns = vec![
        Column::left("WHEN", 20),
        Column::left("SERVICE", 7),
        Column::right("HOSTS", 5),
        Column::right("FAILED", 6),
        Column::right("REFUSED", 7),
        Column::right("SPARED", 6),
        Column::right("LASTED", 6),
    ];
    let mut table = Table::new(columns, "WHAT HAPPENED");
    page.incidents.iter().for_each(|report| table.push(row(report, now)));
    let missing = page.hosts - page.answered.min(page.hosts);
    let missing = (missing > 0).then(|| screen.sentence(&format!("{missing} of {} hosts did not answer.", page.hosts)));
    std::iter::once(table.render(screen)).chain(missing).collect()
}

fn row(IncidentReport { incident, first_cause, cost }: &IncidentReport, now: SystemTime) -> Vec<Cell> {
    let Cost { failed, refused, spared_ppm } = *cost;
    vec![
        time_ago(now, incident.ago_ms).into(),
        incident.service.as_str().into(),
        count(incident.hosts).into(),
        count(failed).into(),
        count(refused).into(),
        count(spared_ppm / 1_000_000).into(),
        incident.lasted_ms.map_or("-".to_owned(), brief).into(),
        story(incident, first_cause.as_deref()).into(),
    ]
}

/// Who noticed it, what began it, and how it ended.
fn story(incident: &Incident, first_cause: Option<&str>) -> String {
    let noticed = match (&incident.noticed_by, incident.noticed_ms) {
        (Some(by), Some(ms)) => Some(format!("refused {} after {by} noticed", brief(ms))),
        _ => None,
    };
    let began = first_cause.map(|cause| format!("{cause} began it"));
    let ended = match incident.lasted_ms {
        None => Some("not over yet".to_owned()),
        Some(_) if incident.recovered => None,
        Some(_) => Some("an operator ended it".to_owned()),
    };
    let said: Vec<String> = [noticed, began, ended].into_iter().flatten().collect();
    if said.is_empty() { "-".to_owned() } else { said.join("; ") }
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
        let screen = Screen { palette: Palette::Plain, width: None };
        let expected = "\
WHEN                  SERVICE  HOSTS  FAILED  REFUSED  SPARED  LASTED  WHAT HAPPENED
2026-04-22T10:00:00Z  cart         3      12      400     399       -  refused 40ms after web-2 noticed; stock began it; not over yet
2026-04-22T10:00:00Z  cart         3      12      400     399      5s  refused 40ms after web-2 noticed
1 of 3 hosts did not answer.
";
        assert_eq!(render(None, &page, now, screen), expected);
        let none = render(Some("cart"), &IncidentsPage::default(), now, screen);
        assert_eq!(none, "No calls to cart were refused, as far as is known.\n");
    }
}
