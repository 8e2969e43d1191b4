//! The size of a slowdown, and the cases that follow from an assumed value.

use super::*;
use crate::output::html;
use crate::output::what_if::{RankingText, UNRANKED, headline};
use crate::ranking::{CaseRun, RankedCase, Ranking};
use crate::scenario::file::{Changes, File};

const CAPTURE: &str = "\
# The agents cannot know the values marked \"assumed\".
name: captured
duration: 120s
hosts: 2
services:
  checkout: {capacity: 100000/s, latency: 1ms, spread: 0}
  database:
    latency: 40ms
    spread: 0
    workers: 4        # assumed: up to 100 calls/s
  mail:
    latency: 20ms     # assumed: none was measured
    workers: 4
applications:
  web:
    workers: 32       # assumed: threads per host
    users: {rate: 10/s, timeout: 2s}  # assumed: per host
    calls: [{service: checkout, timeout: 5s}, {service: mail}]
  checkout:
    workers: 8        # the library counts 8 on a real host
    latency: 9ms
    calls:
      - {service: database, share: 50%,
         timeout: 30s}  # assumed
";

fn scenario(sets: &[&str]) -> Scenario {
    let changes = Changes { sets: sets.iter().map(|set| set.parse().unwrap()).collect(), ..Changes::default() };
    File { name: "captured", text: CAPTURE }.read(&changes).unwrap()
}

fn assumed_cases(scenario: &Scenario) -> Vec<String> {
    let of_case = |case: &Case| Some(format!("{case} {}", case.assumed_key(scenario)?));
    Case::all(scenario).iter().filter_map(of_case).collect()
}

#[test]
fn slow_service_takes_ten_times_its_mean_including_its_calls() {
    for (name, added_ms) in [("database", 360.0), ("checkout", 270.0)] {
        let faults = Case::Slow(name.to_owned()).faults(&scenario(&[])).unwrap();
        let [FaultKind::ServiceSlow { service, by }] = &faults[..] else { panic!("{faults:?}") };
        assert_eq!((service.as_str(), (by.as_secs_f64() * 1e3).round()), (name, added_ms));
    }
}

#[test]
fn case_is_assumed_until_its_value_is_replaced() {
    let (slow, half) = ("slow:mail services.mail.latency", "half:database services.database.workers");
    assert_eq!(assumed_cases(&scenario(&[])), [half, slow]);
    assert_eq!(assumed_cases(&scenario(&["services.database.workers=4"])), [slow]);
    assert_eq!(Vec::from_iter(scenario(&[]).assumed.timeouts), [2, 30].map(Duration::from_secs));
}

#[test]
fn assumed_case_has_no_rank_and_stays_out_of_the_headline_and_the_graph() {
    let scenario = scenario(&[]);
    let case = |case: Case, lost| {
        let mut run = CaseRun { is_latency_assumed: true, ..CaseRun::default() };
        let total = &mut run.callers.total;
        (total.requests, total.lost, total.latency.p99_ms) = (100, lost, Some(2_000.0));
        RankedCase {
            assumed: case.assumed_key(&scenario),
            case,
            with_breakerd: run,
            without_breakerd: CaseRun::default(),
        }
    };
    let cases = vec![case(Case::Hangs("database".to_owned()), 10), case(Case::LosesHalf("database".to_owned()), 90)];
    let ranking = Ranking { cases, assumed: scenario.assumed.keys.iter().cloned().collect(), ..Ranking::default() };
    assert!(!headline(&ranking).contains("half"), "{}", headline(&ranking));
    for output in [RankingText(&ranking).to_string(), html::what_if(&ranking, &scenario)] {
        let (ranked, assumed) = output.split_once(UNRANKED).unwrap();
        assert!(ranked.contains("2 s*") && !ranked.contains("(half)") && !ranked.contains("loses half"), "{ranked}");
        assert!(assumed.contains("Assumed: services.database.workers."), "{assumed}");
    }
}
