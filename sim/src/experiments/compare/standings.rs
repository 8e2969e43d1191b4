//! Ranks breakerd against the simple rival rules by cost, and gives a conclusion in one sentence.

use std::collections::BTreeMap;
use std::fmt;

use crate::describe::count;
use crate::outcome::Outcome;
use crate::output::table::{cut, short};
use crate::plan::Mode;
use crate::scenario::builtin::RIVALS_PREFIX;
use crate::scenario::request::Request;

/// The rivals and their names.
pub(super) const RIVALS: [(Mode, &str); 4] = [
    (Mode::Unguarded, "no breaker"),
    (Mode::ShortBreaker, "1 s breaker"),
    (Mode::Throttle, "throttle"),
    (Mode::Aimd, "AIMD limit"),
];

/// The scores in each scenario, in the order given.
#[derive(Debug, Default)]
pub(super) struct Standings(Vec<Case>);

#[derive(Debug)]
struct Case {
    name: String,
    /// By seed, then by mode.
    scores: BTreeMap<u64, BTreeMap<Mode, Score>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Score {
    served: f64,
    failed: f64,
    cost: f64,
    /// The metric `unrelated_served`, in scenarios with users.
    unrelated: Option<f64>,
}

/// The mean score of each contender, breakerd first.
type Row = [Score; 1 + RIVALS.len()];

impl Standings {
    pub(super) fn of(scenarios: impl Iterator<Item = String>) -> Self {
        Self(scenarios.map(|name| Case { name, scores: BTreeMap::new() }).collect())
    }

    pub(super) fn is_of_one_scenario(&self) -> bool {
        self.0.len() == 1
    }

    pub(super) fn add(&mut self, request: &Request, outcome: &Outcome) {
        let metrics = ["served_share", "failed_calls", "cost"].map(|name| outcome.metrics.get(name).copied().flatten());
        let name = request.scenario.to_string();
        if let ([Some(served), Some(failed), Some(cost)], Some(case)) =
            (metrics, self.0.iter_mut().find(|case| case.name == name))
        {
            let unrelated = outcome.metrics.get("unrelated_served").copied().flatten();
            case.scores
                .entry(request.seed)
                .or_default()
                .insert(request.mode, Score { served, failed, cost, unrelated });
        }
    }

    pub(super) fn conclusion(&self) -> String {
        let rows: Vec<_> = self.rows().collect();
        let (total, scenarios) = (total(rows.iter().map(|(_, row)| row)), rows.len());
        let (rival, best) = best_rival(&total);
        let costs = format!("{} against {} for the best rival ({rival})", tenths(total[0].cost), tenths(best));
        let behind: Vec<_> = rows.iter().filter(|(_, row)| is_behind(row)).map(|(name, _)| *name).collect();
        match (scenarios, behind.len()) {
            (0, _) => "No seed has a result for every rival, so there is no conclusion.".to_owned(),
            (1, 1) => format!("breakerd is behind here: its cost is {costs}."),
            (1, _) if is_clearly_above(best, total[0].cost) => format!("breakerd is ahead here: its cost is {costs}."),
            (1, _) => format!("breakerd is tied here: its cost is {costs}."),
            (_, 0) => format!("breakerd is behind in none of {scenarios} scenarios, and its total cost is {costs}."),
            (_, lost) => format!(
                "breakerd is behind in {lost} of {scenarios} scenarios ({}), and its total cost is {costs}.",
                behind.join(", ")
            ),
        }
    }

    /// Returns the scenarios that have a result, by their short names.
    fn rows(&self) -> impl Iterator<Item = (&str, Row)> {
        self.0
            .iter()
            .filter_map(|case| Some((case.name.rsplit('/').next()?.trim_start_matches(RIVALS_PREFIX), case.row()?)))
    }
}

impl Case {
    /// Returns the seeds that every contender has finished.
    fn complete(&self) -> impl Iterator<Item = Row> {
        self.scores.values().filter_map(|of_modes| {
            let scores: Option<Vec<_>> = contenders().map(|(mode, _)| of_modes.get(&mode).copied()).collect();
            scores?.try_into().ok()
        })
    }

    fn row(&self) -> Option<Row> {
        let rows: Vec<_> = self.complete().collect();
        let seeds = rows.len() as f64;
        let mean = |sum: Score| Score {
            served: sum.served / seeds,
            failed: sum.failed / seeds,
            cost: sum.cost / seeds,
            unrelated: sum.unrelated.map(|sum| sum / seeds),
        };
        (!rows.is_empty()).then(|| total(rows.iter()).map(mean))
    }
}

impl fmt::Display for Standings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(seeds @ 1..) = self.0.iter().map(|case| case.complete().count()).max() else { return Ok(()) };
        writeln!(
            f,
            "Cost, and the share of demand served, from the first fault on; mean of {}\n",
            count(seeds as f64, "seed")
        )?;
        writeln!(f, "{:17}{}", "", contenders().map(|(_, name)| format!("{name:>12}")).collect::<String>())?;
        for (name, row) in self.rows() {
            let cells = row
                .map(|score| format!("{:>7}{:>4.0}%", tenths(score.cost), score.served.clamp(0.0, 1.0) * 100.0))
                .concat();
            writeln!(f, "{:17}{cells}{}", cut(name, 17), if is_behind(&row) { " <" } else { "" })?;
            let unrelated =
                row.iter().map(|score| Some(format!("{:>11.1}%", score.unrelated?.clamp(0.0, 1.0) * 100.0)));
            if let Some(cells) = unrelated.collect::<Option<String>>() {
                writeln!(f, "{:17}{cells}", "unrelated served")?;
            }
        }
        let total = total(self.rows().map(|(_, row)| row).collect::<Vec<_>>().iter());
        writeln!(f, "{:17}{}", "failed calls", total.map(|score| format!("{:>12}", short(score.failed))).concat())?;
        writeln!(f, "\n{LEGEND}")
    }
}

/// Formats a cost in at most seven columns.
fn tenths(cost: f64) -> String {
    if cost.abs() < 10_000.0 { format!("{cost:.1}") } else { short(cost) }
}

fn contenders() -> impl Iterator<Item = (Mode, &'static str)> {
    [(Mode::Gossip, "breakerd")].into_iter().chain(RIVALS)
}

fn total<'r>(rows: impl Iterator<Item = &'r Row>) -> Row {
    rows.fold(Row::default(), |sum, row| {
        std::array::from_fn(|at| {
            let (sum, one) = (sum[at], row[at]);
            Score {
                served: sum.served + one.served,
                failed: sum.failed + one.failed,
                cost: sum.cost + one.cost,
                unrelated: sum.unrelated.into_iter().chain(one.unrelated).reduce(|sum, one| sum + one),
            }
        })
    })
}

/// Returns the name and the cost of the cheapest rival.
fn best_rival(row: &Row) -> (&'static str, f64) {
    let costs = RIVALS.iter().zip(&row[1..]).map(|((_, name), score)| (*name, score.cost));
    costs.min_by(|(_, one), (_, other)| one.total_cmp(other)).unwrap_or_default()
}

fn is_behind(row: &Row) -> bool {
    is_clearly_above(row[0].cost, best_rival(row).1)
}

/// Whether a cost exceeds another by more than seeds differ.
fn is_clearly_above(cost: f64, other: f64) -> bool {
    cost > 1.1 * other + 1.0
}

const LEGEND: &str = "\
Cost is per 100 calls: 1 for a call without a good answer, 0.1 more if it was
sent and failed, 1 more if it timed out. < marks where breakerd costs more than
1.1 times the best rival, plus 1.";
