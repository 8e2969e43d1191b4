//! A fleet of three small pools, with the real agents. CI also runs the longer scenarios, in an optimized build.

use std::process::Command;

use serde_json::Value;

#[test]
#[ignore = "needs an optimized build"]
fn a_regional_outage_is_known_elsewhere_at_once_and_opens_nothing_there() {
    let output = Command::new(env!("CARGO_BIN_EXE_breaker-sim"))
        .args(["run", "regional-outage", "--hosts", "9", "--seed", "1", "--fabric", "memory", "--format", "json"])
        .args(["--set", "duration=30s", "--set", "faults.0.for=5s", "--set", "expect.converged_within=15s"])
        .output()
        .expect("the program can be started");
    let result: Value = serde_json::from_slice(&output.stdout).expect("the result is JSON");
    assert!(output.status.success(), "{} {}", result["unexpected"], result["invariants"]);
    let metrics = &result["metrics"];
    assert_eq!(metrics["false_opens"].as_f64(), Some(0.0));
    assert!((40.0..=90.0).contains(&metrics["fleet_spread_ms"].as_f64().unwrap()), "{metrics}");
}
