//! `breakerctl history`: each service's figures for the last hour, day, week and five weeks.

use std::time::SystemTime;

use breaker_client::documents::HistoryDocument;
use breaker_client::text::visible;
use breaker_client::wire::{Figures, HistoryPage, Incident, STRETCHES};
use breaker_client::{Client, Reach};

use super::exit::{CliError, Exit};
use super::output::Output;
use super::screen::Screen;
use super::table::{Column, Table};
use super::text::{brief, brief_us, count, percent, plural, time_ago};

pub(crate) async fn history(
    client: &Client,
    service: Option<&str>,
    here: bool,
    output: &Output,
) -> Result<Exit, CliError> {
    let page = client.history(service, if here { Reach::Host } else { Reach::Cluster }).await?;
    let now = SystemTime::now();
    output.answer(|screen| render(service, &page, now, screen), &HistoryDocument::new(&page, now))?;
    Ok(Exit::Ok)
}

fn render(service: Option<&str>, page: &HistoryPage, now: SystemTime, screen: Screen) -> String {
    let of = service.map_or("all services".to_owned(), |service| visible(service).into_owned());
    if page.stretches.is_empty() && page.incidents.is_empty() {
        return screen.sentence(&format!("No calls recorded for {of} in the last five weeks."));
    }
    let title = match page.hosts {
        1 => format!("{of}, on this host:"),
        hosts => format!("{of}, on {} of {hosts} hosts:", page.answered),
    };
    let columns = vec![
        Column::whole("LAST"),
        Column::right("CALLS"),
        Column::right("FAILED"),
        Column::right("REJECTED"),
        Column::right("AVOIDED"),
        Column::right("LATENCY"),
        Column::right("TRIPS"),
        Column::right("RECOVERY"),
    ];
    let mut table = Table::new(columns, "FALLBACKS");
    for (name, (lasting_ms, _)) in ROWS.into_iter().zip(STRETCHES) {
        let of_row = page.stretches.iter().filter(|stretch| stretch.lasting_ms == lasting_ms);
        table.push(row(name, of_row.fold(Figures::default(), |sum, stretch| sum.and(stretch.figures))));
    }
    let incidents = page.incidents.iter().map(|known| screen.sentence(&incident(known, now)));
    [screen.sentence(&title), table.render(screen)].into_iter().chain(incidents).collect()
}

fn row(name: &str, of: Figures) -> Vec<super::table::Cell> {
    let mean = |sum: u64, of: u64| sum.checked_div(of);
    let none = || "-".to_owned();
    let failed = (of.calls > 0).then(|| u32::try_from(of.failed * 1_000_000 / of.calls).unwrap_or_default());
    vec![
        name.into(),
        count(of.calls).into(),
        percent(failed).into(),
        count(of.refused).into(),
        count(of.spared_ppm / 1_000_000).into(),
        mean(of.took_us, of.timed).map_or_else(none, brief_us).into(),
        count(of.trips).into(),
        mean(of.recovering_ms, of.recovered).map_or_else(none, brief).into(),
        answered(of.answered, of.fallbacks).into(),
    ]
}

/// How many of the fallbacks that were tried had an answer.
pub(super) fn answered(answered: u64, tried: u64) -> String {
    if tried == 0 { "-".to_owned() } else { format!("{} of {} answered", count(answered), count(tried)) }
}

/// When a service was opened, who noticed, and when it was back.
fn incident(of: &Incident, now: SystemTime) -> String {
    let noticed = match (&of.noticed_by, of.noticed_ms) {
        (Some(by), Some(ms)) => format!(" {} after the first failure on {}", brief(ms), visible(by)),
        _ => String::new(),
    };
    let back = match of.lasted_ms {
        None => "ongoing".to_owned(),
        Some(ms) if of.recovered => format!("recovered after {}", brief(ms)),
        Some(ms) => format!("ended by an operator after {}", brief(ms)),
    };
    let hosts = plural(of.hosts, "host");
    let at = time_ago(now, of.ago_ms);
    let verb = if noticed.is_empty() { "was restricted" } else { "tripped" };
    format!("{at}  {} {verb} on {hosts}{noticed}; {back}", visible(&of.service))
}

/// What the rows of [`STRETCHES`] cover.
const ROWS: [&str; 4] = ["hour", "day", "week", "5 weeks"];
