//! A run and its twin get the same requests, and their totals are compared.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like the tests themselves")]

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

/// Two tiers with random latencies, errors, retries and a fan-out. With many more errors, the agent would forbid retries.
const SYSTEM: &str = "
name: shop
twin: on
duration: 12s
hosts: 2
services:
  api: {capacity: 10000/s, latency: 1ms}
  database: {workers: 50, latency: 20ms, spread: 0.5, errors: 5%}
applications:
  web: {workers: 200, users: {rate: 20/s, timeout: 2s}, calls: [{service: api, share: 50%, timeout: 1s}]}
  api: {workers: 200, calls: [{service: database, fan_out: 2, retries: 1, timeout: 1s}]}
faults:
  - {at: 2s, for: 6s, service_errors: {service: database, rate: 5%}}
";

fn simulator(folder: &Path, arguments: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_breaker-sim")).args(arguments.split(' ')).current_dir(folder).output().unwrap()
}

fn run(fault: &str, format: &str) -> Output {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("shop.yaml"), format!("{SYSTEM}{fault}")).unwrap();
    simulator(folder.path(), &format!("run shop.yaml --fabric memory --format {format}"))
}

#[test]
#[ignore = "needs an optimized build"]
fn a_breaker_that_decides_nothing_has_exactly_the_totals_of_its_twin() {
    let disable = |service| format!("  - {{at: 1s, operator: {{run: disable, service: {service}}}}}\n");
    let outcome: Value = serde_json::from_slice(&run(&(disable("api") + &disable("database")), "json").stdout).unwrap();
    let twin = &outcome["twin"];
    assert!(twin["with_breakerd"]["failed_calls"].as_u64().unwrap() > 20, "{twin}");
    assert_eq!(twin["with_breakerd"], twin["without_breakerd"]);
    assert_eq!(twin["difference_points"], 0.0);
}

#[test]
fn needless_rejections_fail_the_run_and_checks_without_calls_are_not_applicable() {
    let output = run("  - {at: 2s, operator: {run: force-open, service: api}}\n", "table");
    let table = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1), "{table}");
    let (_, not_applicable) = table.split_once("not applicable: ").unwrap();
    assert!(not_applicable.contains("T2-T4") && table.contains("BROKEN: T5"), "{table}");
}

#[test]
fn a_sweep_of_the_systems_of_0ac7a7f3_resumes_without_repeating_a_run() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/0ac7a7f3/systems.jsonl");
    let folder = tempfile::tempdir().unwrap();
    let journal = folder.path().join("systems.jsonl");
    fs::copy(&released, &journal).unwrap();
    let output = simulator(folder.path(), "sweep systems --seeds 1..2 --out systems.jsonl --resume");
    assert!(output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("2 remembered"), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("keeping 2 runs of another version"), "{output:?}");
    assert_eq!(fs::read(journal).unwrap(), fs::read(released).unwrap());
}
