//! Comparisons with a function for a runner: nothing is simulated.

use super::*;
use crate::experiments::sweep::tests::{broken, jobs, measured};
use crate::output::table::PAGE;
use crate::scenario::request::tests::of;

fn comparison(seeds: u64) -> Comparison {
    let requests: Vec<_> = (1..=seeds).map(|seed| of("cold-recovery", seed)).collect();
    Comparison { others: requests.len(), requests, jobs: jobs(3) }
}

fn compared(seeds: u64, runner: &Runner<'_>) -> Compared {
    comparison(seeds).run(runner, &mut Journal::default(), &mut |_| ()).unwrap()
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
    let compared = few.run(&|request| Ok(measured(request, &[])), &mut Journal::default(), &mut |_| ()).unwrap();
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
    let page = compared.to_string();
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
fn what_only_some_runs_had_is_marked() {
    let compared = compared(4, &|request| {
        let recovered = (request.mode != Mode::Local || request.seed == 1).then_some(9.0);
        Ok(measured(request, &[("recovered_ms", recovered)]))
    });
    let page = compared.to_string();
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
    let page = compared.to_string();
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
    let comparison = Comparison { requests, others: 1, jobs: jobs(2) };
    assert_eq!(comparison.planned().len(), 4 + 2 * RIVALS.len());
    let runner = |request: &Request| {
        let is_lost = request.mode == Mode::Gossip && request.scenario.to_string() == "rivals-quota";
        // The rivals did not run the second seed, so it must not count.
        costing(request, if is_lost { 9.0 } else { 2.0 } * request.seed as f64)
    };
    let compared = comparison.run(&runner, &mut Journal::default(), &mut |_| ()).unwrap();
    assert!(
        last_sentence(&compared)
            .starts_with("breakerd is behind in 1 of 2 scenarios (quota), and its total cost is 11.0 against 4.0")
    );
    assert!(compared.to_string().lines().all(|line| line.chars().count() <= PAGE), "{compared}");
}
