//! The median figures of several groups of runs, side by side, with the labels of a single run's account.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::account::figures::{Figure, GROUPS, REQUESTS};
use super::table::{PAGE, Spread, cut, short};
use crate::describe::thousands;
use crate::outcome::{CallerFigures, Outcome};

/// The runs of one mode or policy.
#[derive(Clone, Debug)]
pub struct Column<'o> {
    pub name: String,
    pub runs: Vec<&'o Outcome>,
}

/// A table with a column for each group of runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Medians {
    pub names: Vec<String>,
    pub groups: Vec<(String, Vec<Row>)>,
}

/// A label, and a cell for each column.
pub type Row = (String, Vec<String>);

/// A column for programs.
#[derive(Debug, Serialize)]
pub struct ColumnDocument {
    pub name: String,
    pub runs: usize,
    /// The median of each metric, over the runs that have it.
    pub medians: BTreeMap<String, f64>,
}

impl Column<'_> {
    fn values(&self, metric: &str) -> Vec<f64> {
        self.runs.iter().filter_map(|run| run.metrics.get(metric).copied().flatten()).collect()
    }

    pub fn median(&self, metric: &str) -> Option<f64> {
        Spread::of(&self.values(metric)).map(|spread| spread.median)
    }

    pub fn document(&self) -> ColumnDocument {
        let names = self.runs.iter().take(1).flat_map(|run| run.metrics.keys());
        let medians = names.filter_map(|name| Some((name.clone(), self.median(name)?))).collect();
        ColumnDocument { name: self.name.clone(), runs: self.runs.len(), medians }
    }

    fn cell(&self, figure: &Figure) -> String {
        let mark = if self.values(figure.metric).len() < self.runs.len() { PARTIAL } else { "" };
        self.median(figure.metric).map_or_else(|| "-".to_owned(), |median| figure.brief(median) + mark)
    }
}

impl Medians {
    pub fn of(columns: &[Column<'_>]) -> Self {
        let row = |figure: &Figure| {
            let is_shown =
                columns.iter().flat_map(|column| column.values(figure.metric)).any(|value| figure.shows(value));
            let cells = || columns.iter().map(|column| column.cell(figure)).collect();
            (is_shown && figure.metric != SUCCEEDED).then(|| (figure.label.to_owned(), cells()))
        };
        let group =
            |(heading, figures): &(&str, &[Figure])| ((*heading).to_owned(), figures.iter().filter_map(row).collect());
        let by_name = [
            ("Requests lost, by where they arrive".to_owned(), breakdown(columns, lost_requests)),
            ("Calls that failed or were rejected, by service".to_owned(), breakdown(columns, unsuccessful_calls)),
        ];
        let groups = [group(&REQUESTS)].into_iter().chain(by_name).chain(GROUPS.iter().map(group));
        Self {
            names: columns.iter().map(|column| column.name.clone()).collect(),
            groups: groups.filter(|(_, rows): &(_, Vec<_>)| !rows.is_empty()).collect(),
        }
    }

    /// Explains the mark of a figure that only some runs have, if the table has one.
    pub fn footnote(&self) -> Option<&'static str> {
        let mut cells = self.groups.iter().flat_map(|(_, rows)| rows).flat_map(|(_, cells)| cells);
        cells
            .any(|cell| cell.ends_with(PARTIAL))
            .then_some("* Some runs have no value, for example because they did not recover in time.")
    }
}

/// Returns the medians of a count by name, the largest first. One name alone would repeat the total.
fn breakdown(columns: &[Column<'_>], counts: fn(&CallerFigures) -> Vec<(String, u64)>) -> Vec<Row> {
    let mut by_name: BTreeMap<String, Vec<Vec<f64>>> = BTreeMap::new();
    for (index, column) in columns.iter().enumerate() {
        for (name, count) in column.runs.iter().flat_map(|run| counts(&run.callers)) {
            by_name.entry(name).or_insert_with(|| vec![Vec::new(); columns.len()])[index].push(count as f64);
        }
    }
    if by_name.len() < 2 {
        return Vec::new();
    }
    let medians =
        |values: Vec<Vec<f64>>| values.iter().map(|of| Spread::of(of).map(|it| it.median)).collect::<Vec<_>>();
    let mut rows: Vec<_> = by_name.into_iter().map(|(name, values)| (name, medians(values))).collect();
    let largest = |medians: &[Option<f64>]| medians.iter().flatten().copied().fold(0.0, f64::max);
    rows.sort_by(|(_, one), (_, other)| largest(other).total_cmp(&largest(one)));
    let cells =
        |medians: Vec<Option<f64>>| medians.iter().map(|it| it.map_or_else(|| "-".to_owned(), thousands)).collect();
    rows.into_iter().take(NAMES_MAX).map(|(name, medians)| (name, cells(medians))).collect()
}

fn lost_requests(callers: &CallerFigures) -> Vec<(String, u64)> {
    let entries = callers.entries.iter().filter(|_| callers.entries.len() > 1).map(|it| (it.name.clone(), it.lost));
    entries.chain(callers.pools.iter().map(|pool| (format!("in pool {}", pool.name), pool.lost))).collect()
}

fn unsuccessful_calls(callers: &CallerFigures) -> Vec<(String, u64)> {
    callers.services.iter().map(|service| (service.service.clone(), service.unsuccessful())).collect()
}

impl fmt::Display for Medians {
    /// A label that does not fit beside its cells gets a line of its own.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let room = PAGE.saturating_sub(CELL * self.names.len());
        let line = |label: &str, cells: &[String]| {
            let cells: String = cells.iter().map(|cell| format!("{:>CELL$}", fitted(cell))).collect();
            if label.chars().count() <= room {
                format!("{label:room$}{cells}")
            } else {
                format!("{}\n{:room$}{cells}", cut(label, PAGE), "")
            }
        };
        writeln!(f, "{}", line("", &self.names))?;
        for (index, (heading, rows)) in self.groups.iter().enumerate() {
            writeln!(f, "{}{heading}", if index == 0 { "" } else { "\n" })?;
            rows.iter().try_for_each(|(label, cells)| writeln!(f, "{}", line(&format!("  {label}"), cells)))?;
        }
        self.footnote().map_or(Ok(()), |footnote| writeln!(f, "\n{footnote}"))
    }
}

/// Shortens a cell that would touch its neighbour.
fn fitted(cell: &str) -> String {
    match cell.replace(',', "").parse() {
        Ok(count) if cell.len() >= CELL => short(count),
        _ => cut(cell, CELL - 1),
    }
}

const CELL: usize = 11;

const PARTIAL: &str = "*";

const NAMES_MAX: usize = 8;

/// Not compared, because a run that recovers sooner also ends sooner.
const SUCCEEDED: &str = "succeeded_calls";
