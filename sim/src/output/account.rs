//! Formats a run's summary in 80 columns: what happened to the callers, the checks, the timeline and the figures.
//!
//! The same run always prints the same bytes. The page (`html`) shows the same rows.

pub mod callers;
pub mod figures;
pub mod sides;

use std::fmt;

use super::table::{Indent, PAGE, Table, cut, wrapped};
use crate::describe::{count, percent_of, sentence, thousands};
use crate::metric::plain;
use crate::outcome::{Outcome, PartitionOutcome, RequestFigures};

/// The account of a run.
#[derive(Clone, Copy, Debug)]
pub struct Account<'o>(pub &'o Outcome);

/// Names a run.
pub fn title(outcome: &Outcome) -> String {
    let Outcome { scenario, mode, hosts, seed, .. } = outcome;
    format!("{scenario}: {}, mode {mode}, seed {seed}", count(*hosts as f64, "host"))
}

/// Says what happened to the callers.
pub fn headline(outcome: &Outcome) -> String {
    let RequestFigures { requests, lost, .. } = outcome.callers.total;
    let since = if outcome.faults.is_empty() {
        String::new()
    } else {
        format!(" in the {:.0} s from the first fault on", outcome.sim_seconds - outcome.callers.from_s)
    };
    let all = count(requests as f64, "request");
    let losses = match (requests, lost) {
        (0, _) => format!("No request was made{since}."),
        (_, 0) => format!("Callers lost none of {all}{since}."),
        _ => format!("Callers lost {} of {all} ({}){since}.", thousands(lost as f64), percent_of(lost, requests)),
    };
    let warning = (!outcome.warnings.is_empty()).then(|| format!("Warning: {}.", outcome.warnings.join("; ")));
    let twin = outcome.twin.map(|totals| format!("By the end, {totals}."));
    [losses].into_iter().chain(warning).chain([sentence(&outcome.summary)]).chain(twin).collect::<Vec<_>>().join(" ")
}

/// Says whether the invariants held and the expectations were met, which decides the exit status.
pub fn checks(outcome: &Outcome) -> String {
    let not_applicable = outcome.invariants.iter().filter(|invariant| invariant.not_applicable).count();
    let (judged, broken) = (outcome.invariants.len() - not_applicable, outcome.broken().count());
    let others = if not_applicable > 0 { format!("; {not_applicable} more not applicable") } else { String::new() };
    let invariants = format!("{} of {} held{others}", judged - broken, count(judged as f64, "invariant"));
    match outcome.complaints().len() {
        0 => format!("Checks of the agents: {invariants}."),
        failed => format!("Failed {}: {invariants}.", count(failed as f64, "check")),
    }
}

/// Returns the timeline as times and events, with the end of the run.
pub fn timeline(outcome: &Outcome) -> Vec<(String, String)> {
    let end =
        outcome.ended_early.as_ref().map_or("The run ends".to_owned(), |why| format!("The run ends early: {why}"));
    let moments = outcome.timeline.iter().map(|moment| (moment.at_s, moment.text.clone()));
    moments.chain([(outcome.sim_seconds, end)]).map(|(at, text)| (format!("{at:.2} s"), text)).collect()
}

/// Returns which kind of rule opened the breakers of each service, because a user who tests a policy needs to know.
pub fn trips(outcome: &Outcome) -> Vec<String> {
    let mut lines: Vec<_> = outcome.openings.iter().take(TRIPS_MAX).map(ToString::to_string).collect();
    lines.extend(
        (outcome.openings.len() > TRIPS_MAX).then(|| format!("and {} more", outcome.openings.len() - TRIPS_MAX)),
    );
    lines
}

/// Returns the heading of a partition's figures.
pub fn partition_title(partition: &PartitionOutcome) -> String {
    let overlap = if partition.overlaps { ", including the effects of another partition" } else { "" };
    format!(
        "Sides of the partition at {} s, measured until {} s{overlap}",
        plain(partition.at_s),
        plain(partition.until_s)
    )
}

impl fmt::Display for Account<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = self.0;
        writeln!(f, "{}\n", wrapped(&title(outcome), Indent::LINE))?;
        writeln!(f, "{}\n", wrapped(&headline(outcome), Indent::NONE))?;
        writeln!(f, "{}", wrapped(&checks(outcome), Indent::NONE))?;
        section(f, "Failed checks", &outcome.complaints())?;
        writeln!(f, "\nTimeline")?;
        let timeline = timeline(outcome);
        let width = timeline.iter().map(|(at, _)| at.len()).max().unwrap_or_default() + MARGIN;
        for (at, text) in timeline {
            let text = wrapped(&text, Indent { first: width + MARGIN, others: width + MARGIN });
            writeln!(f, "{at:>width$}  {}", text.trim_start())?;
        }
        for partition in &outcome.partitions {
            writeln!(f, "\n{}", wrapped(&partition_title(partition), Indent::LINE))?;
            let rows = sides::rows(outcome, partition);
            for first in (0..partition.sides.len()).step_by(SIDES_IN_A_ROW) {
                let last = partition.sides.len().min(first + SIDES_IN_A_ROW);
                writeln!(f, "{}", side_by_side(&rows, first..last))?;
            }
        }
        for table in callers::tables(&outcome.callers, LINES_MAX) {
            write!(f, "\n{}\n{}", table.heading, Table::indented(table.rows))?;
            if table.more > 0 {
                writeln!(f, "  and {} more", table.more)?;
            }
        }
        for (heading, rows) in figures::of(&outcome.metrics) {
            writeln!(f, "\n{heading}")?;
            rows.iter().try_for_each(|(label, value)| writeln!(f, "  {label:LABEL_WIDTH$}  {value}"))?;
        }
        section(f, "Trips", &trips(outcome))?;
        if let Some(policy) = &outcome.advised {
            writeln!(f, "\n{}", wrapped(&format!("advised: {policy}"), Indent::LINE))?;
        }
        writeln!(f, "\n--format table lists all metrics.")?;
        writeln!(f, "trace_hash {}", outcome.trace_hash)
    }
}

fn section(f: &mut fmt::Formatter<'_>, heading: &str, lines: &[String]) -> fmt::Result {
    if !lines.is_empty() {
        writeln!(f, "\n{heading}")?;
    }
    let indent = Indent { first: MARGIN, others: 2 * MARGIN };
    lines.iter().take(LINES_MAX).try_for_each(|line| writeln!(f, "{}", wrapped(line, indent)))?;
    match lines.len().saturating_sub(LINES_MAX) {
        0 => Ok(()),
        more => writeln!(f, "  and {more} more"),
    }
}

/// Formats some columns of a partition's rows.
fn side_by_side(rows: &[(&str, Vec<String>)], columns: std::ops::Range<usize>) -> String {
    let labels = rows.iter().map(|(label, _)| label.len()).max().unwrap_or_default();
    let width = ((PAGE - MARGIN - labels) / columns.len() - MARGIN).min(SIDE_WIDTH_MAX);
    let line = |(label, cells): &(&str, Vec<String>)| {
        let cells: String =
            cells[columns.clone()].iter().map(|cell| format!("  {:width$}", cut(cell, width))).collect();
        format!("  {label:labels$}{cells}").trim_end().to_owned()
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

const MARGIN: usize = 2;
const LABEL_WIDTH: usize = 42;
const SIDES_IN_A_ROW: usize = 3;
const SIDE_WIDTH_MAX: usize = 24;
const TRIPS_MAX: usize = 6;
const LINES_MAX: usize = 12;

#[cfg(test)]
mod tests;
