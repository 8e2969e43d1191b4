//! Runs each scenario of a shared `rate_limit` under turmoil.

use std::process::Command;

use breaker_sim::scenario::builtin::BUILT_IN;
use serde_json::Value;

#[test]
#[ignore = "needs an optimized build"]
fn a_rate_limit_holds_and_is_used_through_each_fault() {
    for name in BUILT_IN.iter().map(|scenario| scenario.name).filter(|name| name.starts_with("rate-limit-")) {
        let output = Command::new(env!("CARGO_BIN_EXE_breaker-sim"))
            .args(["run", name, "--fabric", "turmoil", "--format", "json"])
            .output()
            .expect("the program can be started");
        assert!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
        let result: Value = serde_json::from_slice(&output.stdout).expect("the result is JSON");
        let bound = result["invariants"].as_array().unwrap().iter().find(|check| check["name"] == "S17").unwrap();
        assert_ne!(bound["not_applicable"], true, "{name}");
    }
}
