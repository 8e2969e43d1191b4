//! Callers that choose among instances, with the real library and the agents' weights.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like the tests themselves")]

use std::fs;
use std::process::Command;

use serde_json::Value;

/// Returns the calls that each of three instances gets from the fault on, out of about 300.
fn calls(choose: &str, fault: &str) -> [u64; 3] {
    let folder = tempfile::tempdir().unwrap();
    let scenario = format!(
        "name: shop\nduration: 10s\nhosts: 2\nservices: {{api: {{instances: [a, b, c], capacity: 1000%}}}}\n\
         callers: [{{service: api, rate: 20/s, choose: {choose}}}]\nfaults: [{{at: 2s, {fault}}}]"
    );
    fs::write(folder.path().join("shop.yaml"), scenario).unwrap();
    let arguments = "run shop.yaml --fabric memory --format json".split(' ');
    let output = Command::new(env!("CARGO_BIN_EXE_breaker-sim")).args(arguments).current_dir(&folder).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let outcome: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(outcome["metrics"]["rejected_calls"], 0.0);
    let count = |instance: usize, what: &str| outcome["callers"]["services"][instance][what].as_u64().unwrap();
    [0, 1, 2].map(|instance| count(instance, "succeeded") + count(instance, "failed"))
}

#[test]
fn the_calls_of_a_dead_instance_go_to_all_others_or_to_the_first_backup() {
    let [dead, second, third] = calls("on", "service_down: api/a");
    assert!(dead < 25 && second.min(third) > 100, "{dead} {second} {third}");
    let [dead, second, third] = calls("in_order", "service_down: api/a");
    assert!(dead < 40 && second > 200 && third == 0, "{dead} {second} {third}");
}
