//! Formats the result of a what-if as text. The page (`html`) uses the same sentences.

use std::fmt;

use super::account::figures::millis;
use super::table::{Indent, PAGE, cut, wrapped};
use crate::describe::{count, percent_of, thousands};
use crate::ranking::{CaseRun, FailedRun, RankedCase, Ranking};

/// The text of a what-if. Only commands exceed 80 columns, so that they can be copied.
#[derive(Clone, Copy, Debug)]
pub struct RankingText<'r>(pub &'r Ranking);

pub fn title(ranking: &Ranking) -> String {
    format!("{}: what if? {}, seed {}", ranking.scenario, count(ranking.hosts as f64, "host"), ranking.seed)
}

/// Names the worst fault, and those in which breakerd makes the most difference.
pub fn headline(ranking: &Ranking) -> String {
    let (ranked, _) = ranking.ranked_and_assumed();
    let Some(worst) = ranked.first() else { return "No fault has a result.".to_owned() };
    let against = |case: &RankedCase| {
        let total = &case.with_breakerd.callers.total;
        let (with, share) = (count(total.lost as f64, "request"), percent_of(total.lost, total.requests));
        format!("callers lose {with} ({share}) with breakerd, and {} without", losses(&case.without_breakerd))
    };
    let by_saving = |one: &&RankedCase, other: &&RankedCase| one.saved().total_cmp(&other.saved());
    let matters = |case: &&RankedCase| case.saved().abs() > NOTABLE * case.with_breakerd.callers.total.requests as f64;
    let best = ranked.iter().filter(|case| case.saved() > 0.0).filter(matters).max_by(by_saving);
    let costliest = ranked.iter().filter(|case| case.saved() < 0.0).filter(matters).min_by(by_saving);
    let first = match worst.lost() {
        (0, _) => "With breakerd, no ranked fault loses a request.".to_owned(),
        _ => format!("The worst case is that {}: {}.", worst.case.in_words(), against(worst)),
    };
    let best = best.map_or_else(
        || "In no case does breakerd save over 1 % of the requests.".to_owned(),
        |best| format!("breakerd saves the most if {}: {}.", best.case.in_words(), count(best.saved(), "request")),
    );
    let costliest = costliest
        .map(|case| format!("It costs the most if {}: {}.", case.case.in_words(), count(-case.saved(), "request")));
    [first, best].into_iter().chain(costliest).collect::<Vec<_>>().join(" ")
}

pub fn method(ranking: &Ranking) -> String {
    let [fault, after] = [ranking.fault_s, ranking.after_s].map(|seconds| millis(seconds * 1e3));
    let requests = ranking.cases.first().map_or(0, |case| case.with_breakerd.callers.total.requests);
    format!(
        "Each fault lasts {fault}. The figures cover the requests in that time and the next {after}, about {}. Latency \
         is their 99th percentile, whatever their result.",
        thousands(requests as f64)
    )
}

/// Says which figures are only as good as an assumed value; `None` if the scenario has none.
pub fn assumptions(ranking: &Ranking) -> Option<String> {
    let has_users = ranking.assumed.iter().any(|key| key.ends_with(".users.rate"));
    let shares =
        if has_users { " The rate of users is among them, and so each share of requests is a guess." } else { "" };
    let mut runs = ranking.cases.iter().flat_map(|case| [&case.with_breakerd, &case.without_breakerd]);
    let marks =
        if runs.any(|run| run.is_latency_assumed) { " A latency with * is only an assumed timeout." } else { "" };
    (!ranking.assumed.is_empty()).then(|| {
        format!(
            "The scenario has {} marked \"assumed\", which can change any figure.{shares}{marks} Enter the real values, \
             and remove their marks.",
            count(ranking.assumed.len() as f64, "value")
        )
    })
}

pub fn checks(ranking: &Ranking) -> String {
    let runs = |listed: &[FailedRun]| count(listed.len() as f64, "run");
    let invariants = match &ranking.broken_invariants[..] {
        [] => "Checks of the agents: no run broke an invariant.".to_owned(),
        broken => format!(
            "Checks of the agents: they missed one of their own bounds in {}, listed at the end. The figures include the effect.",
            runs(broken)
        ),
    };
    match &ranking.failures[..] {
        [] => invariants,
        failures => format!("{invariants} The ranking is incomplete: {} had no result.", runs(failures)),
    }
}

/// Returns the runs without a result and those with a broken invariant, each with a label.
pub fn problems(ranking: &Ranking) -> impl Iterator<Item = (&'static str, &FailedRun)> {
    let broken = ranking.broken_invariants.iter().map(|run| ("missed a bound", run));
    ranking.failures.iter().map(|run| ("failed", run)).chain(broken)
}

/// Returns the requests lost, with their share.
pub fn losses(run: &CaseRun) -> String {
    let total = &run.callers.total;
    format!("{} ({})", thousands(total.lost as f64), percent_of(total.lost, total.requests))
}

pub fn latency(run: &CaseRun) -> String {
    let mark = if run.is_latency_assumed { "*" } else { "" };
    run.callers.total.latency.p99_ms.map_or_else(|| "-".to_owned(), millis) + mark
}

/// Returns the warnings of a case, such as a service that does not recover.
pub fn warnings(case: &RankedCase) -> impl Iterator<Item = String> {
    let runs = [("With breakerd", &case.with_breakerd), ("Without breakerd", &case.without_breakerd)];
    let of_runs = runs
        .into_iter()
        .filter(|(_, run)| !run.warnings.is_empty())
        .map(|(mode, run)| format!("{mode}, {}.", run.warnings.join("; ")));
    case.assumed.iter().map(|key| format!("Assumed: {key}.")).chain(of_runs)
}

impl fmt::Display for RankingText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranking = self.0;
        let paragraphs = [title(ranking), headline(ranking), checks(ranking), method(ranking)];
        for paragraph in paragraphs.into_iter().chain(assumptions(ranking)) {
            writeln!(f, "{}\n", wrapped(&paragraph, Indent::NONE))?;
        }
        writeln!(f, "{:LABEL$}{:>RUN$}{:>RUN$}", "", "with breakerd", "without")?;
        let titles = cells("requests lost", "latency");
        writeln!(f, "{:LABEL$}{titles}{titles}", "")?;
        let (ranked, assumed) = ranking.ranked_and_assumed();
        for (rank, case) in (1..).zip(ranked) {
            row(f, &format!("{rank}."), case)?;
        }
        ranking.baseline.iter().try_for_each(|baseline| row(f, "", baseline))?;
        if !assumed.is_empty() {
            writeln!(f, "\n{UNRANKED}:")?;
        }
        assumed.iter().try_for_each(|case| row(f, "?", case))?;
        writeln!(f, "\nAdd --mode unguarded to a command for the run without breakerd.")?;
        for (label, run) in problems(ranking) {
            writeln!(f, "\n{label}: {}\n{}", run.command, wrapped(&run.error, Indent::BELOW))?;
        }
        Ok(())
    }
}

fn row(f: &mut fmt::Formatter<'_>, rank: &str, case: &RankedCase) -> fmt::Result {
    let label = format!("{rank:>3} {}", case.case.in_words());
    let figures = [&case.with_breakerd, &case.without_breakerd].map(|run| cells(&losses(run), &latency(run))).concat();
    if label.chars().count() <= LABEL {
        writeln!(f, "\n{label:LABEL$}{figures}")?;
    } else {
        writeln!(f, "\n{}\n{:LABEL$}{figures}", cut(&label, PAGE), "")?;
    }
    warnings(case).try_for_each(|warning| writeln!(f, "{}", wrapped(&warning, Indent { first: 4, others: 4 })))?;
    writeln!(f, "    {}", case.with_breakerd.command)
}

fn cells(lost: &str, latency: &str) -> String {
    format!(" {lost:>16} {latency:>8}")
}

/// The heading of the cases without a rank.
pub const UNRANKED: &str = "Not ranked, because each result follows from an assumed value";

/// The columns of a row's label, and of the figures of one run.
const LABEL: usize = PAGE - 2 * RUN;
const RUN: usize = 26;

/// A smaller difference, as a share of the requests, may be chance.
const NOTABLE: f64 = 0.01;
