//! The scenarios of a fleet, with the real agents in three small pools.

use std::process::Command;

use serde_json::Value;

/// Runs a scenario whose invariants and expectations must hold, and returns its metrics.
fn metrics_of(scenario: &str, arguments: &[&str]) -> Value {
    let output = Command::new(env!("CARGO_BIN_EXE_breaker-sim"))
        .args(["run", scenario, "--hosts", "12", "--seed", "1", "--fabric", "memory", "--format", "json"])
        .args(arguments)
        .output()
        .expect("the program can be started");
    let result: Value = serde_json::from_slice(&output.stdout).expect("the result is JSON");
    assert!(output.status.success(), "{scenario}: {} {}", result["unexpected"], result["invariants"]);
    result["metrics"].clone()
}

#[test]
fn a_regional_outage_is_known_elsewhere_at_once_and_opens_nothing_there() {
    let metrics = metrics_of("regional-outage", &[]);
    assert_eq!(metrics["false_opens"].as_f64(), Some(0.0));
    assert!((40.0..=90.0).contains(&metrics["fleet_spread_ms"].as_f64().unwrap()), "{metrics}");
}

/// With few calls, the last pool to probe finds a queue that the others have built, and must not take it for normal.
#[test]
fn pools_with_few_calls_do_not_overload_a_cold_service_together() {
    let metrics = metrics_of("global-outage", &["--set", "callers.0.rate=6/s", "--set", "faults.0.for=15s"]);
    assert!(metrics["collapse_seconds"].as_f64().unwrap() < 2.5, "{metrics}");
}

#[test]
fn a_pool_that_is_cut_off_trips_and_recovers_alone() {
    let metrics = metrics_of("cut-link", &[]);
    assert!(metrics["all_protected_ms"].as_f64().unwrap() < 3_000.0, "{metrics}");
    assert!(metrics["recovered_excess_ms"].is_number(), "{metrics}");
}
