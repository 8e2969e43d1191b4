//! A run, a comparison or a what-if as one self-contained page.
//!
//! The plots are written by hand as SVG: a library would be more to read than they are, and would still leave the lanes
//! to us. Nothing is fetched and nothing runs, so the page can be kept with a report and opened anywhere. A state has a
//! colour and a letter, so that it can be told without seeing colours. Names come from scenarios, so all text is escaped.

use super::account::callers::FigureTable;
use super::account::{self, figures, sides};
use super::medians::{Medians, Row};
use crate::describe::count;
use crate::outcome::{CallerFigures, Outcome};
use crate::series::ServiceSeries;

use self::frame::Frame;
use self::markup::{document, element, escaped, list, table};

pub use self::what_if::what_if;

mod call_graph;
mod calls;
mod frame;
mod lanes;
mod markup;
mod what_if;

/// The page of a run.
pub fn page(outcome: &Outcome) -> String {
    let frame = Frame::new(WIDE, outcome.sim_seconds, &outcome.series.bands);
    let mut body = verdict(outcome) + &plots(outcome, frame, &[outcome]) + &story(outcome);
    body += &caller_tables(&outcome.callers, "h2");
    for (heading, rows) in figures::of(&outcome.metrics) {
        body += &element("h2", heading);
        body += &table("", rows.into_iter().map(|(label, value)| (label, vec![value])));
    }
    let trips = account::trips(outcome);
    if !trips.is_empty() {
        body += &(element("h2", "Trips") + &list(&trips));
    }
    let invariants = outcome
        .invariants
        .iter()
        .map(|invariant| (invariant.name.as_str(), vec![invariant.verdict().to_owned(), invariant.says.clone()]));
    body += &format!("<details><summary>Invariants</summary>{}</details>\n", table("", invariants));
    body += &element("p", &format!("Trace hash {}", outcome.trace_hash));
    document(&account::title(outcome), "single", &body)
}

/// A comparison as its page shows it.
#[derive(Clone, Debug, Default)]
pub struct ComparisonPage {
    pub title: String,
    pub headline: String,
    pub medians: Medians,
    /// The paragraphs below the table.
    pub notes: Vec<String>,
}

/// The page of a comparison: the medians, and one run of each column on the same axes.
pub fn comparison(page: &ComparisonPage, runs: &[Outcome]) -> String {
    let ComparisonPage { title, headline, medians, notes } = page;
    let all: Vec<_> = runs.iter().collect();
    let end = runs.iter().map(|run| run.sim_seconds).fold(0.0, f64::max);
    let panel = |(name, run): (&String, &Outcome)| {
        let heading = element("h2", &format!("{name}, seed {}", run.seed));
        let plots = plots(run, Frame::new(NARROW, end, &run.series.bands), &all);
        let story = format!("<details><summary>Timeline and sides</summary>\n{}</details>", story(run));
        let summary = element("p", &account::headline(run));
        format!("<section>{heading}<div>{summary}</div><div>{plots}</div>{story}</section>\n")
    };
    let group = |(heading, rows): &(String, Vec<Row>)| {
        let rows = rows.iter().map(|(label, cells)| (label.as_str(), cells.clone()));
        table("headed medians", [(heading.as_str(), medians.names.clone())].into_iter().chain(rows))
    };
    let notes = medians.footnote().into_iter().chain(notes.iter().map(String::as_str));
    let body = format!(
        "<p class=\"verdict\">{}</p>\n{}{}<div class=\"modes\">\n{}</div>\n",
        escaped(headline),
        medians.groups.iter().map(group).collect::<String>(),
        notes.map(|note| element("p", note)).collect::<String>(),
        medians.names.iter().zip(runs).map(panel).collect::<String>()
    );
    document(title, "wide", &body)
}

/// The headline is green only if the callers lost nothing.
fn verdict(outcome: &Outcome) -> String {
    let total = &outcome.callers.total;
    let class = match (outcome.warnings.is_empty(), total.lost == 0 && total.requests > 0) {
        (true, true) => "passed",
        (true, false) => "",
        (false, _) => "warned",
    };
    format!(
        "<p class=\"verdict {class}\">{}</p>\n<p class=\"{}\">{}</p>\n{}",
        escaped(&account::headline(outcome)),
        if outcome.is_good() { "" } else { "verdict failed" },
        escaped(&account::checks(outcome)),
        list(&outcome.complaints())
    )
}

/// The requests by entry and by pool, and the calls by service.
fn caller_tables(callers: &CallerFigures, heading: &str) -> String {
    let of = |FigureTable { heading: title, rows, more }: FigureTable| {
        let rows =
            rows.iter().filter_map(|row| row.split_first()).map(|(label, cells)| (label.as_str(), cells.to_vec()));
        let more = if more > 0 {
            element("p", &format!("Not shown: {}.", count(more as f64, "more row")))
        } else {
            String::new()
        };
        element(heading, &title) + &table("headed numbers", rows) + &more
    };
    account::callers::tables(callers, ROWS_MAX).into_iter().map(of).collect()
}

/// Draws a run. A service has the same scale as in all runs of `beside`.
fn plots(outcome: &Outcome, frame: Frame<'_>, beside: &[&Outcome]) -> String {
    let series = &outcome.series;
    let mut html = String::new();
    for service in &series.services {
        let all = beside.iter().flat_map(|run| &run.series.services);
        let alike: Vec<&ServiceSeries> = all.filter(|other| other.name == service.name).collect();
        html += &element("h3", &format!("Calls to {}", service.name));
        html += &calls::plots(frame, series.step_s, service, &alike);
    }
    if series.more_services > 0 {
        html += &element("p", &format!("Not shown: {}.", count(series.more_services as f64, "more service")));
    }
    if !series.lanes.is_empty() {
        html += &(element("h3", "Breakers of each host") + &lanes::plot(frame, &series.lanes, outcome.sim_seconds));
        if outcome.hosts > series.lanes.len() {
            let more = (outcome.hosts - series.lanes.len()) as f64;
            html += &element("p", &format!("Not shown: {}.", count(more, "more host")));
        }
    }
    html
}

/// The timeline, and the sides of each partition.
fn story(outcome: &Outcome) -> String {
    let timeline = account::timeline(outcome);
    let rows = timeline.iter().map(|(at, text)| (at.as_str(), vec![text.clone()]));
    let mut html = element("h2", "Timeline") + &table("timeline", rows);
    for partition in &outcome.partitions {
        html += &element("h2", &account::partition_title(partition));
        html += &table("headed", sides::rows(outcome, partition).into_iter());
    }
    html
}

/// The most rows of one kind in a table.
const ROWS_MAX: usize = 50;

/// The widths of a plot alone and beside another, in points.
const WIDE: f64 = 1_000.0;
const NARROW: f64 = 640.0;

#[cfg(test)]
mod tests;
