//! Measures the value of advice by running a month's incidents under each policy that agents may advise.
//!
//! The month first runs with the default policy, and the first agent gives its advice. The same month then runs with
//! every policy, so that the advised one can be compared with the default and with the best.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroUsize;
use std::ops::ControlFlow;

use breaker_agent::config::Config;
use breaker_agent::core::name::ServiceName;
use breaker_agent::replay::advice::{Advice, Candidate, NoAdvice, POLICIES, SyntheticCalls};

use super::runner::{Runner, in_parallel};
use crate::outcome::{Outcome, Remembered};
use crate::output::table::Table;
use crate::plan::FabricKind;
use crate::scenario::builtin::BuiltIn;
use crate::scenario::file::Set;
use crate::scenario::request::{Request, Source};
use crate::seeds::Seeds;

/// Whether the agents gossip. Either way they have the policy as written, with the probes and ramps that advice assumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Hosts {
    Alone,
    Together,
}

impl Hosts {
    fn as_str(self) -> &'static str {
        match self {
            Self::Alone => "alone",
            Self::Together => "together",
        }
    }
}

/// The results of one month.
#[derive(Clone, Copy, Debug, Default)]
struct Month {
    unserved: f64,
    failed: f64,
    false_opens: f64,
}

/// The results of all months, summed by policy.
#[derive(Debug, Default)]
pub struct AdviceResults {
    rows: Vec<(Hosts, &'static str, Month)>,
    /// Runs that crashed, with the error.
    pub died: Vec<(Request, String)>,
}

/// Returns the policy that `breakerctl advise` would pick; `None` if the agent recorded no incident.
pub fn advice(Remembered { service, history }: &Remembered) -> Option<&'static str> {
    let (name, config) = (ServiceName::parse(service).ok()?, Config::default());
    let calls = match SyntheticCalls::of(&name, history, &[]) {
        Ok(calls) => calls,
        Err(why) => return (why != NoAdvice::NoIncident).then_some(POLICIES[0]),
    };
    let advice = Advice::of(&calls.evidence(&config, None), &Candidate::layered(&config, &name), &mut |_| {});
    Some(advice.change().unwrap_or(advice.present))
}

impl AdviceResults {
    /// Runs one month per seed.
    pub fn of(seeds: &Seeds, jobs: NonZeroUsize, runner: &Runner<'_>, progress: &mut dyn FnMut(usize, usize)) -> Self {
        let request = |(hosts, seed, policy): (Hosts, u64, &str)| {
            let month = Source::BuiltIn(BuiltIn::named("month").expect("invariant: it is built in"));
            let set = |path: &str, value: &str| Set { path: path.to_owned(), value: value.to_owned() };
            let alone = (hosts == Hosts::Alone).then(|| set("agent.gossip", "off"));
            let sets = [set("agent.circuit_breaker", policy)].into_iter().chain(alone).collect();
            Request { fabric: Some(FabricKind::Memory), sets, ..Request::new(month, seed) }
        };
        let of_seed = |seed| HOSTS.into_iter().flat_map(move |hosts| POLICIES.map(|policy| (hosts, seed, policy)));
        let work: Vec<(Hosts, u64, &'static str)> = seeds.iter().flat_map(of_seed).collect();
        let (all, mut done, mut worth) = (work.len(), 0, Self::default());
        let mut months: BTreeMap<(Hosts, u64), BTreeMap<&'static str, Outcome>> = BTreeMap::new();
        in_parallel(
            jobs,
            work,
            |piece| runner(&request(*piece)),
            |piece, ran| {
                let (hosts, seed, policy) = piece;
                match ran {
                    Ok(outcome) => drop(months.entry((hosts, seed)).or_default().insert(policy, outcome)),
                    Err(why) => worth.died.push((request(piece), why)),
                }
                done += 1;
                progress(done, all);
                ControlFlow::Continue(())
            },
        );
        for hosts in HOSTS {
            let mut sums = ["default", "advised", "best"].map(|name| (hosts, name, Month::default()));
            for ((_, _), outcomes) in months.iter().filter(|((of, _), _)| *of == hosts) {
                let Some(default_outcome) = outcomes.get(POLICIES[0]) else { continue };
                let advised = default_outcome
                    .advised
                    .as_deref()
                    .and_then(|policy| outcomes.get(policy))
                    .unwrap_or(default_outcome);
                let best = outcomes.values().map(Month::of).min_by(|a, b| a.unserved.total_cmp(&b.unserved));
                let months = [Month::of(default_outcome), Month::of(advised), best.unwrap_or_default()];
                sums.iter_mut().zip(months).for_each(|((_, _, sum), month)| sum.add(month));
            }
            worth.rows.extend(sums);
        }
        worth
    }
}

impl Month {
    fn of(outcome: &Outcome) -> Self {
        let metric = |name: &str| outcome.metrics.get(name).copied().flatten().unwrap_or_default();
        Self { unserved: metric("unserved_calls"), failed: metric("failed_calls"), false_opens: metric("false_opens") }
    }

    fn add(&mut self, other: Self) {
        self.unserved += other.unserved;
        self.failed += other.failed;
        self.false_opens += other.false_opens;
    }
}

impl fmt::Display for AdviceResults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = Table::new(&["POLICY", "HOSTS", "UNSERVED", "FAILED", "FALSE OPENS"]);
        for (hosts, name, Month { unserved, failed, false_opens }) in &self.rows {
            let numbers = [unserved, failed, false_opens].map(|number| format!("{number:.0}"));
            table.row([(*name).to_owned(), hosts.as_str().to_owned()].into_iter().chain(numbers).collect());
        }
        table.fmt(f)
    }
}

/// Advice concerns one host's breaker; with gossip the cluster makes most decisions.
const HOSTS: [Hosts; 2] = [Hosts::Alone, Hosts::Together];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advised_policy_is_judged_by_the_month_with_it() {
        let outcome = |policy: &str| {
            let unserved = [500.0, 400.0, 300.0][policy.len() % 3];
            let metrics = [("unserved_calls", unserved), ("failed_calls", 1.0)];
            let advised = Some(POLICIES[1].to_owned());
            let metrics = metrics.map(|(name, value)| (name.to_owned(), Some(value))).into();
            Outcome { metrics, advised, ..Outcome::default() }
        };
        let runner = |request: &Request| {
            let (agent, policy) = (request.run().unwrap().scenario.agent, &request.sets[0].value);
            let advised = Config::load(&format!("circuit_breaker: {policy}"), "advice").unwrap();
            let service = ServiceName::parse("payments").unwrap();
            assert_eq!(agent.policy_of(&service), advised.policy_of(&service), "{request}");
            Ok(outcome(policy))
        };
        let worth = AdviceResults::of(&Seeds::up_to(2), NonZeroUsize::MIN, &runner, &mut |_, _| {});
        let unserved: Vec<f64> = worth.rows.iter().map(|(_, _, month)| month.unserved).collect();
        let of = |policy: &str| 2.0 * [500.0, 400.0, 300.0][policy.len() % 3];
        let expected = [of(POLICIES[0]), of(POLICIES[1]), 600.0];
        assert_eq!(unserved, [expected, expected].concat());
        assert!(worth.to_string().contains("advised"), "{worth}");
    }
}
