//! Runs the same seeds under two policy files and without a breaker, and concludes which policy is better, and why.
//!
//! The policies are judged by `cost`, seed by seed. One is better only if its lead is too large and too steady for chance.

use std::collections::BTreeMap;
use std::fmt;

use super::failures::Failures;
use super::{ComparisonDocument, warning};
use crate::describe::{count, list, thousands};
use crate::experiments::batch::Batch;
use crate::experiments::journal::JournalError;
use crate::outcome::Outcome;
use crate::output::account::figures::millis;
use crate::output::html::ComparisonPage;
use crate::output::medians::{Column, Medians};
use crate::output::table::{Indent, wrapped};
use crate::plan::Mode;
use crate::scenario::request::Request;

/// What is compared.
#[derive(Debug)]
pub struct PolicyComparison {
    /// One run per seed; its mode and its policy are ignored.
    pub requests: Vec<Request>,
    pub policies: [String; 2],
    /// The settings that differ, as `key: first -> second`.
    pub differences: Vec<String>,
}

/// The results of a comparison of policies.
#[derive(Debug)]
pub struct ComparedPolicies {
    plan: PolicyComparison,
    /// The runs of each column, by seed.
    ran: [BTreeMap<u64, Outcome>; 3],
    failures: Failures,
}

impl PolicyComparison {
    pub fn planned(&self) -> Vec<Request> {
        self.requests.iter().flat_map(|request| self.variants(request)).collect()
    }

    /// Returns the runs that a page plots: the first seed of each column.
    pub fn plotted(&self) -> Vec<Request> {
        self.requests.iter().take(1).flat_map(|request| self.variants(request)).collect()
    }

    fn variants(&self, request: &Request) -> [Request; 3] {
        let of = |mode, policy: &String| Request { mode, policy: Some(policy.clone()), ..request.clone() };
        let [first, second] = &self.policies;
        [of(Mode::Gossip, first), of(Mode::Gossip, second), of(Mode::Unguarded, first)]
    }

    /// # Errors
    /// If the journal cannot be written.
    pub fn run(self, batch: Batch<'_>) -> Result<ComparedPolicies, JournalError> {
        let (mut ran, mut failures) = (<[BTreeMap<_, _>; 3]>::default(), Failures::default());
        batch.run(self.planned(), |request, result| {
            let has_failed = failures.check(request, &result);
            for (runs, variant) in ran.iter_mut().zip(self.variants(request)) {
                runs.extend(result.iter().filter(|_| variant == *request).map(|it| (request.seed, it.clone())));
            }
            has_failed
        })?;
        Ok(ComparedPolicies { plan: self, ran, failures })
    }
}

impl ComparedPolicies {
    pub fn is_good(&self) -> bool {
        self.failures.is_empty()
    }

    pub fn page(&self) -> ComparisonPage {
        let notes = [self.legend(), self.failures.checks()].into_iter().chain(self.differences()).collect();
        ComparisonPage {
            title: self.title(),
            headline: self.conclusion(),
            medians: Medians::of(&self.columns()),
            notes,
        }
    }

    pub fn document(&self) -> ComparisonDocument {
        let columns = self.columns().iter().map(Column::document).collect();
        ComparisonDocument {
            conclusion: self.conclusion(),
            better: self.better(),
            columns,
            failures: self.failures.list(),
        }
    }

    fn title(&self) -> String {
        let scenario = self.plan.requests.first().map(|request| request.scenario.to_string()).unwrap_or_default();
        format!("{scenario}: two policies, medians of {}", count(self.plan.requests.len() as f64, "seed"))
    }

    fn legend(&self) -> String {
        let [first, second] = &self.plan.policies;
        format!(
            "Policy A is {first}, and policy B is {second}. Cost is per 100 calls: 1 for a call without a good answer, 0.1 \
             more if it was sent and failed, 1 more if it timed out."
        )
    }

    fn differences(&self) -> Vec<String> {
        let differences = &self.plan.differences;
        let more =
            (differences.len() > DIFFERENCES_MAX).then(|| format!("and {} more", differences.len() - DIFFERENCES_MAX));
        differences.iter().take(DIFFERENCES_MAX).cloned().chain(more).collect()
    }

    fn columns(&self) -> [Column<'_>; 3] {
        let names = ["policy A", "policy B", "no breaker"];
        std::array::from_fn(|index| Column { name: names[index].to_owned(), runs: self.ran[index].values().collect() })
    }

    /// Returns the costs of both policies for each seed that has them.
    fn costs(&self) -> Vec<[f64; 2]> {
        let cost = |policy: usize, seed| self.ran[policy].get(seed)?.metrics.get("cost").copied().flatten();
        self.ran[0].keys().filter_map(|seed| Some([cost(0, seed)?, cost(1, seed)?])).collect()
    }

    /// Returns the index of the policy that is clearly better, if one is.
    fn better(&self) -> Option<usize> {
        let leads: Vec<_> = self.costs().iter().map(|[first, second]| second - first).collect();
        let lead = mean(leads.iter().copied());
        let deviations: f64 = leads.iter().map(|one| (one - lead).powi(2)).sum();
        let error =
            (deviations / (leads.len() * leads.len().checked_sub(1).filter(|others| *others > 0)?) as f64).sqrt();
        let margin = STUDENT_T.get(leads.len() - 2).unwrap_or(&STUDENT_T[STUDENT_T.len() - 1]) * error;
        (lead.abs() > margin.max(LEAD_MIN)).then_some(usize::from(lead < 0.0))
    }

    fn conclusion(&self) -> String {
        let (costs, columns) = (self.costs(), self.columns());
        if costs.is_empty() {
            return "No seed has a result for both policies, so there is no conclusion.".to_owned();
        }
        let cost = |policy: usize| mean(costs.iter().map(|costs| costs[policy]));
        let verdict = match self.better() {
            Some(better) => {
                let (other, wins) = (1 - better, costs.iter().filter(|it| it[better] < it[1 - better]).count());
                let [winner, loser] = [better, other].map(|index| &columns[index]);
                let mut text = format!(
                    "{} ({}) is better: its cost is {:.1} against {:.1}, and lower in {wins} of {}.",
                    self.plan.policies[better],
                    winner.name,
                    cost(better),
                    cost(other),
                    count(costs.len() as f64, "seed")
                );
                text.extend(advantages(winner, loser).map(|advantages| format!(" It has {advantages}.")));
                text.extend(advantages(loser, winner).map(|advantages| format!(" The other has {advantages}.")));
                text
            }
            None => {
                let why = match costs.len() {
                    _ if self.plan.differences.is_empty() => "They have the same settings.",
                    1 => "One seed cannot tell a lead from chance.",
                    _ if (cost(0) - cost(1)).abs() > LEAD_MIN => "The lead varies too much; more seeds may decide.",
                    _ => "Their differences hardly matter in this scenario.",
                };
                format!("Neither policy is clearly better: their costs are {:.1} and {:.1}. {why}", cost(0), cost(1))
            }
        };
        [verdict].into_iter().chain(columns[..2].iter().filter_map(warning)).collect::<Vec<_>>().join(" ")
    }
}

/// Lists the figures in which one column is notably better than another.
fn advantages(own: &Column<'_>, other: &Column<'_>) -> Option<String> {
    let advantage = |Reason { metric, phrase, format, difference_min }: &Reason| {
        let (own, other) = (own.median(metric)?, other.median(metric)?);
        (other - own > difference_min.max(NOTABLE * other))
            .then(|| format!("{phrase} ({} against {})", format(own), format(other)))
    };
    let advantages: Vec<_> = REASONS.iter().filter_map(advantage).take(REASONS_MAX).collect();
    (!advantages.is_empty()).then(|| list(&advantages))
}

fn mean(values: impl ExactSizeIterator<Item = f64>) -> f64 {
    let count = values.len().max(1) as f64;
    values.sum::<f64>() / count
}

impl fmt::Display for ComparedPolicies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for paragraph in [self.title(), self.conclusion(), self.failures.checks()] {
            writeln!(f, "{}\n", wrapped(&paragraph, Indent::NONE))?;
        }
        writeln!(f, "{}\n{}", Medians::of(&self.columns()), wrapped(&self.legend(), Indent::NONE))?;
        if !self.plan.differences.is_empty() {
            writeln!(f, "\nSettings, from A to B")?;
        }
        self.differences()
            .iter()
            .try_for_each(|line| writeln!(f, "{}", wrapped(line, Indent { first: 2, others: 6 })))?;
        self.failures.fmt(f)
    }
}

/// A figure that can explain a lead.
struct Reason {
    metric: &'static str,
    phrase: &'static str,
    format: fn(f64) -> String,
    difference_min: f64,
}

const REASONS: [Reason; 7] = [
    Reason { metric: "lost_requests", phrase: "fewer lost requests", format: thousands, difference_min: 5.0 },
    Reason { metric: "timed_out_calls", phrase: "fewer timeouts", format: thousands, difference_min: 5.0 },
    Reason {
        metric: "needless_rejections",
        phrase: "fewer needless rejections",
        format: thousands,
        difference_min: 5.0,
    },
    Reason { metric: "failed_calls", phrase: "fewer failed calls", format: thousands, difference_min: 5.0 },
    Reason { metric: "recovered_ms", phrase: "a faster recovery", format: millis, difference_min: 500.0 },
    Reason { metric: "all_protected_ms", phrase: "earlier protection", format: millis, difference_min: 200.0 },
    Reason {
        metric: "latency_p99_ms",
        phrase: "a lower latency at the 99th percentile",
        format: millis,
        difference_min: 50.0,
    },
];

const REASONS_MAX: usize = 4;

/// The relative difference from which a figure is named.
const NOTABLE: f64 = 0.05;

/// A smaller lead, in cost per 100 calls, is no reason to change a policy.
const LEAD_MIN: f64 = 0.2;

/// The two-sided 95 % quantiles of Student's t, from two seeds on. More seeds use the last.
const STUDENT_T: [f64; 9] = [12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26];

const DIFFERENCES_MAX: usize = 12;
