//! Tests comparisons with a function as the runner, so nothing is simulated.

use super::*;
use crate::experiments::journal::Journal;
use crate::experiments::runner::Runner;
use crate::experiments::sweep::tests::{broken, jobs, measured};
use crate::output::table::PAGE;
use crate::scenario::request::tests::of;

fn comparison(seeds: u64) -> Comparison {
    let requests: Vec<_> = (1..=seeds).map(|seed| of("cold-recovery", seed)).collect();
    Comparison { others: requests.len(), requests }
}

fn compared(seeds: u64, runner: &Runner<'_>) -> Compared {
    finished(&comparison(seeds), runner)
}

fn finished(comparison: &Comparison, runner: &Runner<'_>) -> Compared {
    comparison.run(Batch { jobs: jobs(3), runner, journal: &mut Journal::default(), progress: &mut |_| () }).unwrap()
}

#[test]
fn every_seed_runs_in_every_mode_there_is() {
    let planned = comparison(3).planned();
    let of_mode = |mode| planned.iter().filter(|request| request.mode == mode).count();
    assert_eq!(MODES.map(of_mode), [3, 3, 3, 3]);
}

#[test]
fn the_other_modes_can_have_fewer_seeds_and_the_table_says_so() {
    let few = Comparison { others: 2, ..comparison(30) };
    let seeds_of =
        |mode| few.planned().iter().filter(|request| request.mode == mode).map(|one| one.seed).collect::<Vec<_>>();
    assert_eq!(MODES.map(seeds_of), [(1..=30).collect::<Vec<_>>(), vec![1, 2], vec![1, 2], vec![1, 2]]);
    let compared = finished(&few, &|request| Ok(measured(request, &[])));
    assert!(compared.to_string().contains("of 30 seeds, of 2 in the other modes\n"), "{compared}");
    assert_eq!(Comparison { others: 9, ..comparison(3) }.planned().len(), 24);
}

#[test]
fn medians_and_percentiles_stand_side_by_side() {
    let compared = compared(20, &|request| {
        let failed = match request.mode {
            Mode::Gossip => request.seed as f64,
            Mode::Local | Mode::Steps => 100.0 * request.seed as f64,
            _ => 0.0,
        };
        Ok(measured(request, &[("doomed_calls", Some(failed))]))
    });
    assert!(compared.is_good());
    let page = MetricsTable(&compared).to_string();
    let row = page.lines().find(|line| line.starts_with("doomed_calls")).unwrap();
    let cells: Vec<_> = row.split_whitespace().collect();
    assert_eq!(cells, ["doomed_calls", "10", "19", "1000", "1900", "1000", "1900", "0", "0"]);
}

#[test]
fn recovery_is_measured_against_the_oracle_with_the_same_seed() {
    let compared = compared(3, &|request| {
        let took = match request.mode {
            Mode::Oracle | Mode::Unguarded => 1_000.0 * request.seed as f64,
            _ => 1_000.0 * request.seed as f64 + 5_000.0,
        };
        Ok(measured(request, &[("recovered_ms", Some(took)), ("recovered_excess_ms", None)]))
    });
    let gossip = &compared.ran[&Mode::Gossip];
    assert!(gossip.values().all(|outcome| outcome.metrics["recovered_excess_ms"] == Some(5_000.0)), "{gossip:?}");
    assert_eq!(compared.ran[&Mode::Oracle][&1].metrics["recovered_excess_ms"], None);
}

#[test]
fn metric_missing_from_some_runs_is_marked() {
    let compared = compared(4, &|request| {
        let recovered = (request.mode != Mode::Local || request.seed == 1).then_some(9.0);
        Ok(measured(request, &[("recovered_ms", recovered)]))
    });
    let page = MetricsTable(&compared).to_string();
    let row = page.lines().find(|line| line.starts_with("recovered_ms")).unwrap();
    assert_eq!(row.matches('*').count(), 1, "{row}");
    assert!(page.contains("\n* some runs have no value"), "{page}");
}

#[test]
fn lone_breakers_may_do_wrong_and_the_cluster_may_not() {
    let wrong_in = |mode: Mode| {
        compared(2, &move |request: &Request| {
            Ok(if request.mode == mode { broken(request, "L1") } else { measured(request, &[]) })
        })
    };
    assert!(wrong_in(Mode::Local).is_good() && wrong_in(Mode::Oracle).is_good());
    let gossip = wrong_in(Mode::Gossip);
    assert!(!gossip.is_good());
    assert!(gossip.to_string().contains("failed: breaker-sim run cold-recovery --seed 1\n    L1"), "{gossip}");
    let dead = compared(1, &|_| Err("no engine".to_owned()));
    assert!(!dead.is_good());
}

#[test]
fn the_table_fits_in_80_columns_with_the_largest_numbers_there_can_be() {
    let compared = compared(3, &|request| {
        let all = crate::metric::METRICS.iter().map(|metric| (metric.name, Some(-1.0e300)));
        let lacking = all.map(|(name, value)| (name, value.filter(|_| request.seed != 2)));
        Ok(measured(request, &lacking.collect::<Vec<_>>()))
    });
    let page = format!("{compared}{}", MetricsTable(&compared));
    assert!(page.lines().all(|line| line.chars().count() <= PAGE), "{page}");
}

fn costing(request: &Request, cost: f64) -> Result<Outcome, String> {
    Ok(measured(request, &[("cost", Some(cost)), ("served_share", Some(0.9)), ("failed_calls", Some(5.0))]))
}

fn last_sentence(compared: &Compared) -> String {
    compared.to_string().rsplit("\n\n").next().unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn it_ends_with_a_conclusion_that_names_the_best_rival() {
    for (own, word) in [(5.0, "ahead"), (12.0, "tied"), (12.1, "behind")] {
        let compared = compared(2, &move |request: &Request| match request.mode {
            Mode::Gossip => costing(request, own),
            Mode::Aimd => costing(request, 10.0),
            Mode::Oracle => costing(request, 1.0),
            _ => costing(request, 30.0),
        });
        let expected =
            format!("breakerd is {word} here: its cost is {own:.1} against 10.0 for the best rival (AIMD limit).");
        assert_eq!(last_sentence(&compared), expected);
    }
}

#[test]
fn several_scenarios_run_with_the_rivals_only_and_are_summed() {
    let requests = vec![of("rivals-blip", 1), of("rivals-blip", 2), of("rivals-quota", 1), of("rivals-quota", 2)];
    let comparison = Comparison { requests, others: 1 };
    assert_eq!(comparison.planned().len(), 4 + 2 * RIVALS.len());
    let runner = |request: &Request| {
        let is_lost = request.mode == Mode::Gossip && request.scenario.to_string() == "rivals-quota";
        // The rivals did not run the second seed, so it must not count.
        costing(request, if is_lost { 9.0 } else { 2.0 } * request.seed as f64)
    };
    let compared = finished(&comparison, &runner);
    assert!(
        last_sentence(&compared)
            .starts_with("breakerd is behind in 1 of 2 scenarios (quota), and its total cost is 11.0 against 4.0")
    );
    assert!(compared.to_string().lines().all(|line| line.chars().count() <= PAGE), "{compared}");
}

fn words(text: &impl fmt::Display) -> String {
    text.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn the_account_begins_with_the_callers_and_has_the_labels_of_a_run() {
    let compared = compared(3, &|request| {
        let lost = if request.mode == Mode::Unguarded { 9_000.0 } else { 100.0 * request.seed as f64 };
        let outcome = measured(request, &[("lost_requests", Some(lost)), ("recovered_ms", Some(1_500.0))]);
        Ok(Outcome {
            warnings: Vec::from_iter((request.seed == 3).then(|| "it never recovered".to_owned())),
            ..outcome
        })
    });
    for expected in [
        "callers lost were 200 with breakerd, 9,000 with no breaker and 200 with a breaker on each host.",
        "Warning for breakerd in 1 of 3 runs: it never recovered.",
        "breakerd no breaker per host steps oracle",
        "time to recover 1.5 s 1.5 s",
    ] {
        assert!(words(&compared).contains(expected), "{expected}: {compared}");
    }
}

/// Compares two policies whose costs depend on the seed.
fn of_policies(seeds: u64, costs: fn(f64) -> [f64; 2]) -> policies::ComparedPolicies {
    let runner = |request: &Request| {
        let is_second = request.policy.as_deref() == Some("b.yaml");
        let cost = costs(request.seed as f64)[usize::from(is_second)];
        let failed = if is_second { 500.0 } else { 50.0 };
        Ok(measured(
            request,
            &[("cost", Some(cost)), ("lost_requests", Some(cost * 100.0)), ("failed_calls", Some(failed))],
        ))
    };
    let (policies, differences) = (["a.yaml", "b.yaml"].map(str::to_owned), vec!["timeout: 1s -> 2s".to_owned()]);
    let comparison = policies::PolicyComparison { requests: comparison(seeds).requests, policies, differences };
    comparison
        .run(Batch { jobs: jobs(2), runner: &runner, journal: &mut Journal::default(), progress: &mut |_| () })
        .unwrap()
}

#[test]
fn the_better_policy_is_named_with_its_advantages_and_those_of_the_other() {
    let compared = of_policies(3, |seed| [20.0 + seed, 10.0 + seed]);
    let expected = "b.yaml (policy B) is better: its cost is 12.0 against 22.0, and lower in 3 of 3 seeds. It has fewer lost \
                    requests (1,200 against 2,200). The other has fewer failed calls (50 against 500).";
    assert!(words(&compared).contains(expected), "{compared}");
    assert_eq!(compared.document().better, Some(1));
}

#[test]
fn a_lead_that_chance_explains_names_no_policy() {
    for (seeds, costs) in [
        (1, (|_| [1.0, 50.0]) as fn(f64) -> [f64; 2]),
        (4, |seed| [10.0, if seed == 1.0 { 20.0 } else { 9.0 }]),
        (4, |_| [10.0, 10.1]),
    ] {
        let compared = of_policies(seeds, costs);
        assert!(compared.document().better.is_none() && words(&compared).contains("Neither policy"), "{compared}");
    }
}
