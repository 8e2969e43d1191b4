//! Operators, restarts and changes of membership, with the real agents. The scenarios with overrides each failed with
//! the agents of acdfae3.

use std::process::Command;

use serde_json::Value;

/// Runs a scenario that must pass, and returns its result.
fn passes(scenario: &str) -> Value {
    let output = Command::new(env!("CARGO_BIN_EXE_breaker-sim"))
        .args(["run", scenario, "--fabric", "memory", "--format", "json"])
        .output()
        .expect("the program can be started");
    assert!(output.status.success(), "{scenario}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("the result is JSON")
}

#[test]
#[ignore = "needs an optimized build"]
fn an_expired_override_does_not_apply_to_a_late_joiner() {
    passes("override-late-joiner");
}

#[test]
#[ignore = "needs an optimized build"]
fn the_later_override_wins_after_a_partition() {
    passes("override-partition");
}

#[test]
#[ignore = "needs an optimized build"]
fn an_idle_host_closes_after_an_override() {
    passes("override-idle-host");
}

#[test]
#[ignore = "needs an optimized build"]
fn a_key_rotation_completes_survives_restarts_and_is_reproducible() {
    let result = passes("key-rotation");
    assert_eq!(result["faults"][1]["fault"], "rotate-keys on h0 at 8 s");
    assert_eq!(result["faults"][1]["bit"], 3, "all three steps were accepted");
    assert_eq!(result["trace_hash"], passes("key-rotation")["trace_hash"]);
}
