//! A short cascade on four hosts, with the real agents. CI also runs the whole scenario, in an optimized build.

use std::process::Command;

use serde_json::Value;

/// Returns the verdict, and the share served of the requests that need nothing faulty.
fn cascade(more: &[&str]) -> (String, f64) {
    let output = Command::new(env!("CARGO_BIN_EXE_breaker-sim"))
        .args(["run", "cascade", "--hosts", "4", "--fabric", "memory", "--format", "json"])
        .args(["--set", "duration=21s", "--set", "faults.0.at=8s", "--set", "faults.0.for=12s"])
        .args(more)
        .output()
        .expect("the program can be started");
    let result: Value = serde_json::from_slice(&output.stdout).expect("the result is JSON");
    let invariants = result["invariants"].as_array().expect("a run has invariants");
    assert!(invariants.iter().all(|invariant| invariant["held"] == true), "{invariants:?}");
    (result["summary"].to_string(), result["metrics"]["unrelated_served"].as_f64().expect("users sent requests"))
}

#[test]
#[ignore = "needs an optimized build"]
fn a_hang_fills_the_pools_of_both_tiers_unless_calls_in_flight_are_judged() {
    for without in [["--mode", "unguarded"], ["--set", "agent.defaults.circuit_breaker.adaptive_concurrency=off"]] {
        let (summary, served) = cascade(&without);
        let has_spread = ["web", "checkout", "ran out of workers"].iter().all(|word| summary.contains(word));
        assert!(has_spread && served < 0.5, "{served}: {summary}");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn the_agents_keep_workers_free_for_other_requests() {
    // Calls first wait to see whether the hang is a pause, which costs about one of the twelve seconds.
    let (web, checkout) = ("applications.web.declares_workers=off", "applications.checkout.declares_workers=off");
    let (summary, without_sizes) = cascade(&["--set", web, "--set", checkout]);
    assert!(without_sizes > 0.85, "{without_sizes}: {summary}");
    let (summary, with_sizes) = cascade(&[]);
    assert!(with_sizes >= without_sizes, "{with_sizes} against {without_sizes}: {summary}");
}
