//! Callers that choose among instances, with the real library and the agents' weights.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like the tests themselves")]

use std::fs;
use std::process::{Command, Output};

use serde_json::Value;

fn run(scenario: &str) -> Output {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("shop.yaml"), scenario).unwrap();
    let arguments = "run shop.yaml --fabric memory --format json".split(' ');
    Command::new(env!("CARGO_BIN_EXE_breaker-sim")).args(arguments).current_dir(&folder).output().unwrap()
}

/// Runs an ordered list of two instances beside its twin.
fn judged(capacity: &str, faults: &str) -> Output {
    run(&format!(
        "name: shop\ntwin: choice\nduration: 20s\nhosts: 1\nservices: {{api: {{instances: [a, b], capacity: {capacity}}}}}\n\
         callers: [{{service: api, rate: 20/s, choose: in_order}}]\nfaults: [{faults}]"
    ))
}

/// Returns the calls that each of three instances gets from the fault on, out of about 300.
fn calls(choose: &str, fault: &str) -> [u64; 3] {
    let scenario = format!(
        "name: shop\nduration: 10s\nhosts: 2\nservices: {{api: {{instances: [a, b, c], capacity: 1000%}}}}\n\
         callers: [{{service: api, rate: 20/s, choose: {choose}}}]\nfaults: [{{at: 2s, {fault}}}]"
    );
    let output = run(&scenario);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let outcome: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(outcome["metrics"]["rejected_calls"], 0.0);
    let count = |instance: usize, what: &str| outcome["callers"]["services"][instance][what].as_u64().unwrap();
    [0, 1, 2].map(|instance| count(instance, "succeeded") + count(instance, "failed"))
}

#[test]
#[ignore = "needs an optimized build"]
fn dead_instances_calls_move_to_siblings_or_first_backup() {
    let [dead, second, third] = calls("on", "service_down: api/a");
    assert!(dead < 25 && second.min(third) > 100, "{dead} {second} {third}");
    let [dead, second, third] = calls("in_order", "service_down: api/a");
    assert!(dead < 40 && second > 200 && third == 0, "{dead} {second} {third}");
}

#[test]
#[ignore = "needs an optimized build"]
fn a_repaired_primary_gets_its_repeatable_calls_back_although_its_backup_is_quicker() {
    let output = run("name: shop\nduration: 60s\nhosts: 1\n\
         services: {api: {workers: 60, latency: 20ms, instances: {a: {distance: 150ms}, b: {}}}}\n\
         callers: [{service: api, rate: 20/s, timeout: 1s, choose: in_order, repeatable: on}]\n\
         faults: [{at: 2s, for: 10s, service_down: api/a, mode: hang}]");
    let outcome: Value = serde_json::from_slice(&output.stdout).unwrap();
    let primary = &outcome["callers"]["services"][0];
    assert!(primary["failed"].as_u64() > Some(0) && primary["succeeded"].as_u64() > Some(400), "{primary}");
}

#[test]
#[ignore = "needs an optimized build"]
fn a_second_attempt_saves_a_hanging_call_and_its_loser_returns_the_worker() {
    let output =
        run("name: shop\nduration: 20s\nhosts: 1\nservices: {api: {instances: 3, workers: 60, latency: 20ms}}\n\
         applications: {web: {workers: 16, users: {rate: 50/s, timeout: 2s}, \
         calls: [{service: api, timeout: 30s, choose: on, repeatable: on}]}}\n\
         faults: [{at: 2s, service_errors: {service: api, rate: 3%}, mode: hang}]");
    let outcome: Value = serde_json::from_slice(&output.stdout).unwrap();
    let [saved, lost] = ["saved_requests", "lost_requests"].map(|name| outcome["metrics"][name].as_f64().unwrap());
    assert!(saved > 16.0 && lost < 5.0, "{saved} {lost}");
}

#[test]
fn a_404_is_no_failure_and_unused_backups_may_have_faults() {
    let output = judged("1000%", "{at: 2s, not_found: api}");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let outcome: Value = serde_json::from_slice(&output.stdout).unwrap();
    let totals = &outcome["twin"]["with_breakerd"];
    assert_eq!([&totals["served"], &totals["failed_calls"], &outcome["faults"][1]["bit"]], [0, 0, 0]);
}

#[test]
#[ignore = "needs an optimized build"]
fn a_trickle_is_judged_only_while_a_sound_instance_has_room() {
    for (capacity, other_fault, applies) in [
        ("1000%", "", true),
        ("1000%", ", {at: 2s, service_slow: {service: api, by: 10ms}}", true),
        ("1000%", ", {at: 2s, service_errors: {service: api/b, rate: 10%}}", false),
        ("250%", "", false),
    ] {
        let output = judged(capacity, &format!("{{at: 2s, service_down: api/a}}{other_fault}"));
        let outcome: Value = serde_json::from_slice(&output.stdout).unwrap();
        let check = outcome["invariants"].as_array().unwrap().iter().find(|check| check["name"] == "T7").unwrap();
        assert_eq!(check["not_applicable"], !applies, "{capacity}{other_fault}");
    }
}
