//! The same seeds in each mode, side by side in one table.
//!
//! Every seed runs in gossip mode; the other modes may get only the first seeds. Cells are medians and 95th percentiles
//! over the seeds. The oracle, which knows the capacity, is the reference for recovery: a run's excess over the oracle
//! with the same seed is computed here if the run lacks it. A metric that some runs lack, for example because they
//! never recovered, is marked, since its percentiles cover only the lucky runs.
//!
//! The table exists to show where a lone breaker does badly. So a comparison fails only if a run crashes or gossip mode
//! misbehaves. It ends with the standings against the simple rivals (`standings`). Several scenarios get only those.

mod standings;

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroUsize;
use std::ops::ControlFlow;

use super::journal::{Journal, JournalError};
use super::runner::{Runner, in_parallel};
use super::sweep::{Progress, values};
use crate::describe::count;
use crate::outcome::Outcome;
use crate::output::account::figures::{Figure, GROUPS};
use crate::output::html::Medians;
use crate::output::table::{Indent, Spread, cut, short, wrapped};
use crate::plan::Mode;
use crate::scenario::request::Request;
use standings::{RIVALS, Standings};

/// What is compared.
#[derive(Debug)]
pub struct Comparison {
    /// One run per scenario and seed; its mode is ignored.
    pub requests: Vec<Request>,
    /// How many of the first seeds also run in the other modes.
    pub others: usize,
    /// The number of parallel runs.
    pub jobs: NonZeroUsize,
}

/// The results of a comparison.
#[derive(Debug, Default)]
pub struct Compared {
    title: String,
    ran: BTreeMap<Mode, BTreeMap<u64, Outcome>>,
    standings: Standings,
    failures: Vec<(Request, String)>,
}

impl Comparison {
    /// Returns every pair of seed and mode to run.
    pub fn planned(&self) -> Vec<Request> {
        let modes = if self.scenarios().count() > 1 { &MODES[..1] } else { &MODES };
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
        MODES.iter().filter_map(of).collect()
    }

    /// Runs the comparison.
    ///
    /// # Errors
    /// If the journal cannot be written.
    pub fn run(
        self,
        runner: &Runner<'_>,
        journal: &mut Journal,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Compared, JournalError> {
        let standings = Standings::of(self.scenarios().map(|requests| requests[0].scenario.to_string()));
        let mut compared = Compared { title: self.title(), standings, ..Compared::default() };
        let planned = self.planned();
        let of = planned.len();
        let (done, work): (Vec<_>, Vec<_>) = planned.into_iter().partition(|one| journal.finished(one).is_some());
        for request in done {
            let ran = journal.finished(&request).cloned();
            ran.into_iter().for_each(|ran| compared.add(&request, ran));
        }
        let mut at = Progress { done: of - work.len(), of, failed: compared.failures.len() };
        progress(at);
        let mut trouble = None;
        in_parallel(
            self.jobs,
            work,
            |request| runner(request),
            |request, ran| {
                if let Err(error) = journal.add(&request, &ran) {
                    trouble = Some(error);
                    return ControlFlow::Break(());
                }
                compared.add(&request, ran);
                at = Progress { done: at.done + 1, failed: compared.failures.len(), ..at };
                progress(at);
                ControlFlow::Continue(())
            },
        );
        compared.measure_against_the_oracle();
        trouble.map_or(Ok(compared), Err)
    }

    fn title(&self) -> String {
        let first = self.requests.first().map(|request| request.scenario.to_string()).unwrap_or_default();
        let seeds = self.requests.len();
        let others =
            if self.others < seeds { format!(", of {} in the other modes", self.others) } else { String::new() };
        format!("{first}: median and 95th percentile of {}{others}", count(seeds as f64, "seed"))
    }
}

impl Compared {
    /// Whether every run has a result, and the cluster's were good.
    pub fn is_good(&self) -> bool {
        self.failures.is_empty()
    }

    /// Returns the median of each figure in each mode.
    pub fn medians(&self) -> Medians {
        let runs = |mode: Mode| self.ran.get(&mode).into_iter().flat_map(BTreeMap::values);
        let row = |figure: &Figure| {
            let measured = MODES.map(|mode| values(runs(mode)).remove(figure.metric).unwrap_or_default());
            let cell = |(mode, values): (&Mode, &Vec<f64>)| {
                let median = Spread::of(values).map(|spread| (figure.format)(spread.median));
                match (median, runs(*mode).count()) {
                    (None, _) => "none".to_owned(),
                    (Some(median), all) if values.len() < all => {
                        format!("{median} (in {} of {all} runs)", values.len())
                    }
                    (Some(median), _) => median,
                }
            };
            let is_shown = measured.iter().flatten().any(|value| figure.shows(*value)) && figure.metric != SUCCEEDED;
            is_shown.then(|| (figure.label, MODES.iter().zip(&measured).map(cell).collect()))
        };
        let heads = [
            ("mode", MODES.map(|mode| mode.as_str().to_owned()).to_vec()),
            ("median of", MODES.map(|mode| count(runs(mode).count() as f64, "run")).to_vec()),
        ];
        let rows = heads.into_iter().chain(GROUPS.iter().flat_map(|(_, figures)| *figures).filter_map(row)).collect();
        let failed = if self.is_good() {
            String::new()
        } else {
            format!(" {} failed.", count(self.failures.len() as f64, "run"))
        };
        Medians { rows, caption: format!("{MODES_IN_WORDS} {}{failed}", self.standings.conclusion()) }
    }

    fn add(&mut self, request: &Request, ran: Result<Outcome, String>) {
        match ran {
            Err(died) => self.failures.push((request.clone(), died)),
            Ok(outcome) => {
                let complaint = outcome.complaints().into_iter().next().filter(|_| is_judged(request.mode));
                self.failures.extend(complaint.map(|complaint| (request.clone(), complaint)));
                self.standings.add(request, &outcome);
                if MODES.contains(&request.mode) && self.standings.is_of_one_scenario() {
                    self.ran.entry(request.mode).or_default().insert(request.seed, outcome);
                }
            }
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

    /// Returns a mode's cell for a metric, and whether only some runs had a value.
    fn cell(&self, mode: Mode, metric: &str) -> (String, bool) {
        let outcomes = self.ran.get(&mode).into_iter().flat_map(BTreeMap::values);
        let runs = outcomes.clone().count();
        let values = values(outcomes).remove(metric).unwrap_or_default();
        match Spread::of(&values) {
            None => (format!("{:>13} ", "-"), false),
            Some(spread) => {
                let lacks = values.len() < runs;
                let mark = if lacks { "*" } else { " " };
                (format!("{:>6}{:>7}{mark}", short(spread.median), short(spread.p95)), lacks)
            }
        }
    }
}

/// Returns whether runs in this mode must meet the scenario's expectations.
pub fn is_judged(mode: Mode) -> bool {
    mode == Mode::Gossip
}

impl fmt::Display for Compared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.standings.is_of_one_scenario() {
            self.write_metrics(f)?;
        }
        write!(f, "{}", self.standings)?;
        let mut failures: Vec<_> = self.failures.iter().collect();
        failures.sort_by_key(|(request, _)| (request.mode, request.seed));
        for (request, why) in failures.into_iter().take(FAILURES_SHOWN_MAX) {
            writeln!(f, "\nfailed: {request}\n{}", wrapped(why, Indent::BELOW))?;
        }
        if let more @ 1.. = self.failures.len().saturating_sub(FAILURES_SHOWN_MAX) {
            writeln!(f, "\nand {more} more failed")?;
        }
        writeln!(f, "\n{}", wrapped(&self.standings.conclusion(), Indent::LINE))
    }
}

impl Compared {
    fn write_metrics(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n", wrapped(&self.title, Indent::LINE))?;
        write!(f, "{:24}", "")?;
        let titles: Vec<_> = MODES.iter().map(|mode| format!("{:>13} ", mode.as_str())).collect();
        writeln!(f, "{}", titles.concat().trim_end())?;
        let mut some_lack = false;
        for name in self.names() {
            let cells = MODES.iter().map(|mode| self.cell(*mode, &name));
            let (cells, lack): (Vec<_>, Vec<_>) = cells.unzip();
            some_lack |= lack.contains(&true);
            writeln!(f, "{:24}{}", cut(&name, 24), cells.concat().trim_end())?;
        }
        if some_lack {
            writeln!(f, "\n* some runs have no value, for example because recovery did not complete in time")?;
        }
        writeln!(f)
    }

    /// Metrics of which any run of any mode has a value, in order.
    fn names(&self) -> Vec<String> {
        let outcomes = self.ran.values().flat_map(BTreeMap::values);
        let measured: BTreeMap<_, _> =
            values(outcomes).into_iter().filter(|(name, values)| !values.is_empty() && *name != SUCCEEDED).collect();
        crate::metric::in_order(&measured).into_iter().map(|(name, _)| name.to_owned()).collect()
    }
}

/// The columns.
const MODES: [Mode; 4] = [Mode::Gossip, Mode::Local, Mode::Steps, Mode::Oracle];

const MODES_IN_WORDS: &str = "Modes: gossip is breakerd as shipped; local is a separate breaker on each host; steps is \
                              gossip with fixed steps of recovery; the oracle knows the capacity and every fault.";

/// Not compared, because a mode that recovers sooner also ends sooner.
const SUCCEEDED: &str = "succeeded_calls";

const RECOVERED: &str = "recovered_ms";

/// Failures shown: the first ones are enough to begin with.
const FAILURES_SHOWN_MAX: usize = 5;

#[cfg(test)]
mod tests;
