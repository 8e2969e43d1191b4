//! Runs the same seeds in each mode, and shows the results side by side.
//!
//! Every seed runs in gossip mode; the other modes may get only the first seeds. The account has the medians over the
//! seeds, and `metrics` lists the 95th percentiles too. The oracle, which knows the capacity, is the reference for
//! recovery: a run's excess over the oracle with the same seed is computed here if the run lacks it.
//!
//! The comparison exists to show where a lone breaker does badly. So it fails only if a run crashes or gossip mode
//! misbehaves. It ends with the standings against the simple rivals (`standings`). Several scenarios get only those.

mod failures;
mod metrics;
pub mod policies;
mod standings;

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::batch::Batch;
use super::journal::JournalError;
use crate::describe::{count, list, thousands};
use crate::outcome::Outcome;
use crate::output::account::figures::millis;
use crate::output::html::ComparisonPage;
use crate::output::medians::{Column, ColumnDocument, Medians};
use crate::output::table::{Indent, wrapped};
use crate::plan::Mode;
use crate::ranking::FailedRun;
use crate::scenario::request::Request;
use failures::Failures;
use standings::{RIVALS, Standings};

pub use failures::is_judged;
pub use metrics::MetricsTable;

/// What is compared.
#[derive(Debug)]
pub struct Comparison {
    /// One run per scenario and seed; its mode is ignored.
    pub requests: Vec<Request>,
    /// How many of the first seeds also run in the other modes.
    pub others: usize,
}

/// The results of a comparison.
#[derive(Debug, Default)]
pub struct Compared {
    title: String,
    ran: BTreeMap<Mode, BTreeMap<u64, Outcome>>,
    standings: Standings,
    failures: Failures,
}

/// A comparison for programs.
#[derive(Debug, Serialize)]
pub struct ComparisonDocument {
    pub conclusion: String,
    /// The position of the better policy among the columns, if two policies differ clearly.
    pub better: Option<usize>,
    pub columns: Vec<ColumnDocument>,
    pub failures: Vec<FailedRun>,
}

impl Comparison {
    /// Returns every pair of seed and mode to run.
    pub fn planned(&self) -> Vec<Request> {
        let modes = if self.scenarios().count() > 1 { &MODES[..1] } else { &MODES[..] };
        let of = |mode: &'static Mode| {
            let seeds = if *mode == Mode::Gossip { usize::MAX } else { self.others };
            let requests = self.scenarios().flat_map(move |requests| requests.iter().take(seeds));
            requests.map(|request| Request { mode: *mode, ..request.clone() })
        };
        modes.iter().chain(RIVALS.iter().map(|(mode, _)| mode)).flat_map(of).collect()
    }

    /// Returns the requests of each scenario.
    fn scenarios(&self) -> impl Iterator<Item = &[Request]> {
        self.requests.chunk_by(|one, next| one.scenario == next.scenario)
    }

    /// Returns the runs that a page plots: the first seed in each mode.
    pub fn plotted(&self) -> Vec<Request> {
        let of = |mode: &Mode| self.requests.first().map(|request| Request { mode: *mode, ..request.clone() });
        COLUMNS.iter().map(|(mode, _)| mode).filter_map(of).collect()
    }

    /// Runs the comparison.
    ///
    /// # Errors
    /// If the journal cannot be written.
    pub fn run(&self, batch: Batch<'_>) -> Result<Compared, JournalError> {
        let standings = Standings::of(self.scenarios().map(|requests| requests[0].scenario.to_string()));
        let mut compared = Compared { title: self.title(), standings, ..Compared::default() };
        batch.run(self.planned(), |request, ran| {
            let has_failed = compared.failures.check(request, &ran);
            ran.into_iter().for_each(|outcome| compared.add(request, outcome));
            has_failed
        })?;
        compared.measure_against_the_oracle();
        Ok(compared)
    }

    fn title(&self) -> String {
        let first = self.requests.first().map(|request| request.scenario.to_string()).unwrap_or_default();
        let seeds = self.requests.len();
        let others =
            if self.others < seeds { format!(", of {} in the other modes", self.others) } else { String::new() };
        format!("{first}: medians of {}{others}", count(seeds as f64, "seed"))
    }
}

impl Compared {
    /// Whether every run has a result, and the cluster's were good.
    pub fn is_good(&self) -> bool {
        self.failures.is_empty()
    }

    pub fn page(&self) -> ComparisonPage {
        let notes = vec![MODES_IN_WORDS.to_owned(), self.failures.checks(), self.standings.conclusion()];
        ComparisonPage {
            title: self.title.clone(),
            headline: self.headline(),
            medians: Medians::of(&self.columns()),
            notes,
        }
    }

    pub fn document(&self) -> ComparisonDocument {
        let columns = self.columns().iter().filter(|column| !column.runs.is_empty()).map(Column::document).collect();
        ComparisonDocument {
            conclusion: self.standings.conclusion(),
            better: None,
            columns,
            failures: self.failures.list(),
        }
    }

    fn runs(&self, mode: Mode) -> impl Iterator<Item = &Outcome> + Clone {
        self.ran.get(&mode).into_iter().flat_map(BTreeMap::values)
    }

    fn columns(&self) -> [Column<'_>; COLUMNS.len()] {
        COLUMNS.map(|(mode, name)| Column { name: name.to_owned(), runs: self.runs(mode).collect() })
    }

    /// Says what happened to the callers.
    fn headline(&self) -> String {
        let columns = self.columns();
        let each = |metric, format: fn(f64) -> String| {
            let phrases = ["with breakerd", "with no breaker", "with a breaker on each host"];
            let values = columns
                .iter()
                .zip(phrases)
                .map(|(it, phrase)| Some(format!("{} {phrase}", format(it.median(metric)?))));
            Some(list(&values.collect::<Option<Vec<_>>>()?))
        };
        let lost = each("lost_requests", thousands).map(|each| format!("The requests that callers lost were {each}."));
        let latency =
            each("latency_p99_ms", millis).map(|each| format!("The 99th percentile of their latency was {each}."));
        let sentences: Vec<_> = lost.into_iter().chain(latency).chain(warning(&columns[0])).collect();
        if sentences.is_empty() { "Some modes have no figures for requests.".to_owned() } else { sentences.join(" ") }
    }

    fn add(&mut self, request: &Request, outcome: Outcome) {
        self.standings.add(request, &outcome);
        if COLUMNS.iter().any(|(mode, _)| *mode == request.mode) && self.standings.is_of_one_scenario() {
            self.ran.entry(request.mode).or_default().insert(request.seed, outcome);
        }
    }

    fn measure_against_the_oracle(&mut self) {
        let oracle = self.ran.get(&Mode::Oracle).cloned().unwrap_or_default();
        for (mode, outcomes) in &mut self.ran {
            for (seed, outcome) in outcomes.iter_mut().filter(|_| *mode != Mode::Oracle) {
                let recovered = |outcome: &Outcome| outcome.metrics.get(RECOVERED).copied().flatten();
                let Some(best) = oracle.get(seed).and_then(recovered) else { continue };
                let excess = recovered(outcome).map(|took| (took - best).max(0.0));
                for (name, value) in [("oracle_recovered_ms", Some(best)), ("recovered_excess_ms", excess)] {
                    let known = outcome.metrics.entry(name.to_owned()).or_default();
                    *known = known.or(value);
                }
            }
        }
    }

    fn write_standings(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.standings, self.failures)?;
        writeln!(f, "\n{}", wrapped(&self.standings.conclusion(), Indent::LINE))
    }
}

/// Returns the first warning of a column's runs, so that a median cannot hide it.
fn warning(column: &Column<'_>) -> Option<String> {
    let warned: Vec<_> = column.runs.iter().filter_map(|run| run.warnings.first()).collect();
    let runs = count(column.runs.len() as f64, "run");
    warned.first().map(|first| format!("Warning for {} in {} of {runs}: {first}.", column.name, warned.len()))
}

impl fmt::Display for Compared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.standings.is_of_one_scenario() {
            for paragraph in [&self.title, &self.headline(), &self.failures.checks()] {
                writeln!(f, "{}\n", wrapped(paragraph, Indent::NONE))?;
            }
            writeln!(f, "{}\n{}\n", Medians::of(&self.columns()), wrapped(MODES_IN_WORDS, Indent::NONE))?;
        }
        self.write_standings(f)
    }
}

/// The modes that run beside the rivals.
const MODES: [Mode; 4] = [Mode::Gossip, Mode::Local, Mode::Steps, Mode::Oracle];

const COLUMNS: [(Mode, &str); 5] = [
    (Mode::Gossip, "breakerd"),
    (Mode::Unguarded, "no breaker"),
    (Mode::Local, "per host"),
    (Mode::Steps, "steps"),
    (Mode::Oracle, "oracle"),
];

const MODES_IN_WORDS: &str = "Per host is a conventional breaker on each host (--mode local). Steps is breakerd with \
                              fixed steps of recovery. The oracle knows the capacity and every fault.";

const RECOVERED: &str = "recovered_ms";

#[cfg(test)]
mod tests;
