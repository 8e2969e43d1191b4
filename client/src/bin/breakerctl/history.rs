//! `breakerctl history`: each service's figures for the last hour, day, week and five weeks.

use std::time::SystemTime;

use breaker_client::Client;
use breaker_client::documents::HistoryDocument;
use breaker_client::text::visible;
use breaker_client::views::{Avoided, HistoryQuery, HistoryView, IncidentSummary, Period, ShadowCalls};
use breaker_client::wire::{Cost, Figures, IncidentReport, STRETCHES};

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
    let view = client.history_view(&HistoryQuery::new(service, !here)).await?;
    let now = SystemTime::now();
    output.answer(|screen| render(service, &view, now, screen), &HistoryDocument::new(&view, now))?;
    Ok(Exit::Ok)
}

/// What an answer covers, as in `all services on 3 of 4 hosts (no answer from web-4)`.
pub(super) fn scope(service: Option<&str>, view: &HistoryView) -> String {
    let scope = format!("{} on {}", service.map_or("all services".into(), visible), view.coverage.describe());
    match view.departed {
        0 if view.restarted > 0 => {
            format!("{scope} (totals lack the last calls before the restart of {})", plural(view.restarted, "host"))
        }
        0 => scope,
        hosts => format!("{scope} (plus the incidents, but not the totals, of {})", plural(hosts, "departed host")),
    }
}

fn render(service: Option<&str>, view: &HistoryView, now: SystemTime, screen: Screen) -> String {
    let scope = scope(service, view);
    if view.stretches.is_empty() && view.incidents.is_empty() {
        return screen.sentence(&format!("No calls recorded in the last five weeks for {scope}."));
    }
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
    let totals = STRETCHES.map(|(step_ms, steps)| Period { step_ms, steps }.total(view.stretches.iter().copied()));
    ROWS.into_iter().zip(totals).for_each(|(name, figures)| table.push(row(name, figures)));
    let incidents = view.incidents.iter().map(|summary| incident(summary, now));
    let lines = avoided_note(totals.into_iter().map(avoided_in)).into_iter().chain(incidents);
    let lines = lines.map(|line| screen.sentence(&line));
    [screen.sentence(&format!("{scope}:")), table.render(screen)].into_iter().chain(lines).collect()
}

fn avoided_in(Figures { failed, refused, spared_ppm, .. }: Figures) -> Avoided {
    Avoided::of(Cost { failed, refused, spared_ppm })
}

/// A cell of the column `AVOIDED`.
pub(super) fn avoided(avoided: Avoided) -> String {
    match avoided {
        Avoided::About(calls) => count(calls),
        Avoided::AtLeast(calls) => format!("{}+", count(calls)),
        Avoided::Unknown => "unknown".to_owned(),
    }
}

/// Explains the column `AVOIDED` unless all of its cells are zero.
pub(super) fn avoided_note(cells: impl Iterator<Item = Avoided>) -> Option<String> {
    let note = "AVOIDED is unknown for calls that were rejected during an overload, a quota, a ramp or an override, \
                and may be for those of a hang or of an earlier release. + marks a lower bound.";
    let cells: Vec<Avoided> = cells.collect();
    let is_incomplete = cells.iter().any(|cell| !matches!(cell, Avoided::About(_)));
    let has_estimate = cells.iter().any(|cell| matches!(cell, Avoided::About(1..) | Avoided::AtLeast(_)));
    match (is_incomplete, has_estimate) {
        (true, true) => Some(format!("{note} Its numbers are estimates.")),
        (true, false) => Some(note.to_owned()),
        (false, _) => has_estimate.then(|| "AVOIDED is an estimate.".to_owned()),
    }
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
        avoided(avoided_in(of)).into(),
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

fn incident(summary: &IncidentSummary, now: SystemTime) -> String {
    let incident = &summary.report.incident;
    let mut story = story(summary);
    story.push(match incident.lasted_ms {
        None => "ongoing".to_owned(),
        Some(ms) if summary.is_end_unknown => format!("lasted at least {}", brief(ms)),
        Some(ms) if summary.is_override => format!("lasted {}", brief(ms)),
        Some(ms) if incident.recovered => format!("recovered after {}", brief(ms)),
        Some(ms) => format!("ended by an operator after {}", brief(ms)),
    });
    let (at, hosts) = (time_ago(now, incident.ago_ms), plural(incident.hosts, "host"));
    format!("{at}  {} on {hosts}: {}", visible(&incident.service), story.join("; "))
}

/// An incident's cause, and how it began.
pub(super) fn story(summary: &IncidentSummary) -> Vec<String> {
    let IncidentReport { incident, first_cause, .. } = &summary.report;
    let cause = summary.cause.clone().or_else(|| first_cause.as_ref().map(|cause| format!("caused by {cause}")));
    let is_limited = summary.pool_full() > 0;
    let least = if is_limited { "at least " } else { "" };
    let shadow = match (summary.would_reject, summary.shadow) {
        (0, _) if !is_limited => None,
        (calls, _) if calls == 0 || summary.is_overload => Some("would have limited calls".to_owned()),
        (calls, None) => Some(format!("would have rejected {}", plural(calls, "call"))),
        (calls, Some(ShadowCalls { would_avoid, would_save_ms, .. })) => {
            let saved =
                if would_save_ms > 0 { format!(", {} of waiting saved", brief(would_save_ms)) } else { String::new() };
            let (lost, avoided) =
                (plural(calls.saturating_sub(would_avoid), "good call"), plural(would_avoid, "failure"));
            Some(format!(
                "would have rejected {least}{} ({lost} lost, {avoided} avoided{saved})",
                plural(calls, "call")
            ))
        }
    };
    let began = match (&incident.noticed_by, incident.noticed_ms) {
        (Some(by), Some(ms)) => Some(format!("tripped {} after it began on {by}", brief(ms))),
        (Some(by), None) => Some(format!("began on {by}")),
        (None, ms) => ms.map(|ms| format!("tripped after {}", brief(ms))),
    };
    [cause, shadow, began].into_iter().flatten().collect()
}

/// What the rows of [`STRETCHES`] cover.
const ROWS: [&str; 4] = ["hour", "day", "week", "5 weeks"];
