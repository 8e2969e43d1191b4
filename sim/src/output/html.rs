//! A run, or the modes of a comparison, as one self-contained page.
//!
//! The plots are written by hand as SVG: a library would be more to read than they are, and would still leave the lanes
//! to us. Nothing is fetched and nothing runs, so the page can be kept with a report and opened anywhere. A state has a
//! colour and a letter, so that it can be told without seeing colours. Names come from scenarios, so all text is escaped.

use super::account::{self, figures, sides};
use crate::describe::count;
use crate::outcome::Outcome;
use crate::series::ServiceSeries;

use self::frame::Frame;
use self::markup::{document, element, escaped, list, table};

mod calls;
mod frame;
mod lanes;
mod markup;

/// The page of a run.
pub fn page(outcome: &Outcome) -> String {
    let frame = Frame::new(WIDE, outcome.sim_seconds, &outcome.series.bands);
    let mut body = verdict(outcome) + &plots(outcome, frame, &[outcome]) + &story(outcome);
    for (heading, rows) in figures::of(&outcome.metrics) {
        body += &element("h2", heading);
        body += &table("", rows.into_iter().map(|(label, value)| (label, vec![value])));
    }
    let trips = account::trips(outcome);
    if !trips.is_empty() {
        body += &(element("h2", "Trips") + &list(&trips));
    }
    let invariants = outcome.invariants.iter().map(|invariant| {
        let held = if invariant.held { "held" } else { "broken" };
        (invariant.name.as_str(), vec![held.to_owned(), invariant.says.clone()])
    });
    body += &format!("<details><summary>Invariants</summary>{}</details>\n", table("", invariants));
    body += &element("p", &format!("Trace hash {}", outcome.trace_hash));
    document(&account::title(outcome), "single", &body)
}

/// The medians of a comparison, with a column for each mode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Medians {
    /// The first row names the modes.
    pub rows: Vec<(&'static str, Vec<String>)>,
    /// Explains the table.
    pub caption: String,
}

/// The page of a comparison: the medians, and one run of each mode on the same axes.
pub fn comparison(title: &str, medians: &Medians, runs: &[Outcome]) -> String {
    let all: Vec<_> = runs.iter().collect();
    let end = runs.iter().map(|run| run.sim_seconds).fold(0.0, f64::max);
    let panel = |run: &Outcome| {
        let heading = element("h2", &format!("Mode {}, seed {}", run.mode, run.seed));
        let plots = plots(run, Frame::new(NARROW, end, &run.series.bands), &all);
        let story = format!("<details><summary>Timeline and sides</summary>\n{}</details>", story(run));
        let summary = element("p", &format!("In this run, {}.", run.summary));
        format!("<section>{heading}<div>{summary}</div><div>{plots}</div>{story}</section>\n")
    };
    let body = format!(
        "{}{}<div class=\"modes\">\n{}</div>\n",
        table("headed", medians.rows.iter().cloned()),
        element("p", &medians.caption),
        runs.iter().map(panel).collect::<String>()
    );
    document(title, "wide", &body)
}

fn verdict(outcome: &Outcome) -> String {
    let class = match (outcome.is_good(), outcome.warnings.is_empty()) {
        (true, true) => "passed",
        (true, false) => "warned",
        (false, _) => "failed",
    };
    format!("<p class=\"verdict {class}\">{}</p>\n{}", escaped(&account::verdict(outcome)), list(&outcome.complaints()))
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

/// The widths of a plot alone and beside another, in points.
const WIDE: f64 = 1_000.0;
const NARROW: f64 = 640.0;

#[cfg(test)]
mod tests;
