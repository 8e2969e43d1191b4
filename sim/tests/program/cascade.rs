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
    // These pools can hold the calls that wait to see whether the hang is a pause.
    let (summary, served) =
        cascade(&["--set", "applications.web.workers=100", "--set", "applications.checkout.workers=100"]);
    assert!(!summary.contains("ran out of workers") && served > 0.99, "{served}: {summary}");
}

#[test]
#[ignore = "needs an optimized build"]
fn other_requests_are_served_even_if_waiting_calls_fill_the_pool() {
    let mean_served = |more: &[&str]| {
        let served =
            ["1", "2", "3", "4", "5", "6", "7", "8"].map(|seed| cascade(&[&["--seed", seed], more].concat()).1);
        assert!(served.iter().all(|served| *served > 0.95), "{more:?}: {served:?}");
        served.iter().sum::<f64>() / 8.0
    };
    let (web, checkout) = ("applications.web.declares_workers=off", "applications.checkout.declares_workers=off");
    let (with_sizes, without_sizes) = (mean_served(&[]), mean_served(&["--set", web, "--set", checkout]));
    assert!(with_sizes > 0.99 && with_sizes >= without_sizes, "{with_sizes} against {without_sizes}");
}
