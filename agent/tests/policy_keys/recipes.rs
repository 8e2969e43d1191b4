//! Runs the policies of `agent/docs/recipes.md`, and checks what the page says about each.

use std::time::Duration;

use breaker_agent::config::Config;
use breaker_core::breaker::state::StateKind;
use breaker_core::outcome::{Call, Kind, Outcome};
use breaker_core::registry::Answer;

use crate::run::{NEVER, Run, world};
use crate::scenarios::{DEAD, Scenario, failure, lasting, success, taking};
use crate::support::S;

const PAGE: &str = include_str!("../../docs/recipes.md");

/// The configurations under a heading, with `service` renamed to the one that the tests call.
fn recipes(heading: &str, service: &str) -> Vec<String> {
    let section = PAGE.split("\n## ").find(|section| section.starts_with(heading)).expect("the page has this heading");
    let blocks = section.split("```").filter_map(|block| block.strip_prefix("yaml\n"));
    blocks.map(|block| block.replace(&format!("  {service}:"), &format!("  {S}:"))).collect()
}

#[test]
fn every_recipe_has_a_test() {
    let headings: Vec<&str> = PAGE.lines().filter_map(|line| line.strip_prefix("## ")).collect();
    // The queue consumer has no policy. The core's tests of jobs cover it.
    let queue = "A queue consumer";
    // The Python library's `test_recipes.py` runs these two.
    let (optional, tenants) = ("Optional calls", "Tenants that fail independently");
    assert_eq!(headings, [FIVE_FAILURES, DATABASE, RATE_LIMIT, MODEL_API, queue, optional, tenants, BATCH_JOB]);
    assert_eq!(PAGE.matches("```yaml").count(), 5);
}

#[test]
fn five_failures_stop_calls_for_ten_seconds() {
    let outage = Scenario { lasts_ms: 25_000, ..DEAD };
    for file in recipes(FIVE_FAILURES, "payments") {
        for hosts in [1, 3] {
            let run = Run::of(&file, hosts, outage);
            // A call is made every 10 ms, and the hosts take turns.
            let trip = run.first_rejection();
            assert!((50..=50 * hosts as u64).contains(&trip), "{hosts} hosts trip at {trip} ms with\n{file}");
            let probe = run.first_call_from(200);
            assert!((10_000..=11_000).contains(&probe), "{hosts} hosts probe at {probe} ms with\n{file}");

            let next = run.first_call_from(12_000);
            let shares_probes = hosts > 1 && !file.contains("advisory");
            let expected = if shares_probes { 12_000..=13_000 } else { 20_000..=21_000 };
            assert!(expected.contains(&next), "{hosts} hosts probe again at {next} ms with\n{file}");
        }
    }
}

#[test]
fn a_database_trips_on_a_failover_but_not_on_duplicate_keys() {
    // The libraries report both as ignored, and leave the decision to the policy.
    fn answer(kind: &str) -> Call {
        Call { kind: Kind::parse(kind).ok(), ..taking(10, Outcome::Ignored) }
    }
    let file = &recipes(DATABASE, "orders-db")[0];
    assert_eq!(Config::load(file, "breakerd.yaml").unwrap().health_checks().len(), 1);
    for hosts in [1, 3] {
        assert!(Run::of(file, hosts, lasting(6, |_, _| answer("sql_25006"))).first_rejection() < 5_500);
        let with_reads = lasting(8, |_, calls| if calls % 10 == 0 { success() } else { answer("sql_25006") });
        assert_eq!(Run::of(file, hosts, with_reads).first_rejection(), NEVER);
        assert_eq!(Run::of(file, hosts, lasting(8, |_, _| answer("sql_23505"))).first_rejection(), NEVER);
    }
}

#[test]
fn a_rate_limited_api_is_left_alone_for_as_long_as_it_asks() {
    fn throttled() -> Call {
        Call { retry_after: Some(Duration::from_secs(45)), ..taking(10, Outcome::Throttled) }
    }
    let file = &recipes(RATE_LIMIT, "geocoder")[0];
    for hosts in [1, 3] {
        let pause = Run::of(file, hosts, lasting(65, |_, _| throttled())).longest_pause();
        assert!((44_000..=52_000).contains(&pause), "{hosts} hosts wait for {pause} ms");
        let once = lasting(2, |_, calls| if calls == 0 { throttled() } else { success() });
        assert_eq!(Run::of(file, hosts, once).first_rejection(), NEVER);
        assert!(Run::of(file, hosts, lasting(10, |_, _| failure())).longest_pause() < 2_000);
    }
}

#[test]
fn a_model_that_hangs_or_is_throttled_does_not_block_another() {
    for outcome in [Outcome::Timeout, Outcome::Throttled] {
        let mut world = world(&Config::load("", "breakerd.yaml").unwrap(), 1);
        let host = &mut world.hosts[0];
        for _ in 0..100 {
            assert!(host.wait_ms(100).calls("llm/large", outcome, 10).call("llm/small", Outcome::Success));
        }
        assert_ne!(host.state("llm/large"), StateKind::Closed);
    }
}

/// Starts a job of five minutes every ten minutes. Returns which runs were allowed, and the state after the last.
fn batch_runs(file: &str, outcomes: &[Outcome]) -> (Vec<bool>, StateKind) {
    const FIVE_MINUTES_MS: u64 = 300_000;
    let mut world = world(&Config::load(file, "breakerd.yaml").expect(file), 1);
    let host = &mut world.hosts[0];
    let mut allowed = Vec::new();
    for outcome in outcomes {
        let answer = host.wait_ms(FIVE_MINUTES_MS).advance().ask(S);
        host.wait_ms(FIVE_MINUTES_MS).advance();
        if let Answer::Granted(granted) = &answer {
            host.report_call(granted.permit, &taking(FIVE_MINUTES_MS, *outcome)).expect("the permit is kept");
        }
        allowed.push(matches!(answer, Answer::Granted(_)));
    }
    (allowed, host.state(S))
}

#[test]
fn a_batch_job_is_skipped_for_an_hour_after_three_failures() {
    let outcomes = [[Outcome::Failure; 3].as_slice(), &[Outcome::Success; 7]].concat();
    let expected = [[true; 3].as_slice(), &[false; 6], &[true]].concat();
    assert_eq!(batch_runs(&recipes(BATCH_JOB, "export")[0], &outcomes), (expected, StateKind::Closed));
    assert_eq!(batch_runs("", &[Outcome::Failure; 30]), (vec![true; 30], StateKind::Closed));
}

const FIVE_FAILURES: &str = "Five failures, then wait ten seconds";
const DATABASE: &str = "A database";
const RATE_LIMIT: &str = "A rate-limited API";
const MODEL_API: &str = "A model API";
const BATCH_JOB: &str = "A slow batch job";
