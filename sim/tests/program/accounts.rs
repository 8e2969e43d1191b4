//! Tests the summaries that the program prints, for example of a partition, and its exit status.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

fn breaker_sim(words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_breaker-sim"));
    command.args(words);
    command
}

fn output(words: &[&str]) -> Output {
    breaker_sim(words).output().expect("the program can be started")
}

/// Writes a scenario with two zones and one fault, and returns its path.
fn scenario(name: &str, fault: &str) -> String {
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.yaml"));
    let text = format!(
        "name: {name}\nduration: 20s\nzones: {{east: 2, west: 2}}\nservices: {{ledger: {{capacity: 400%}}}}\n\
         callers: [{{service: ledger, rate: 20/s, timeout: 200ms}}]\nfaults: [{{at: 5s, for: 4s, {fault}}}]\n"
    );
    fs::write(&path, text).expect("a file can be written there");
    path.to_str().expect("it is UTF-8").to_owned()
}

#[test]
#[ignore = "needs an optimized build"]
fn the_account_says_which_side_lost_the_service() {
    let cut = scenario("cut", "partition: [east, rest]");
    let ran = output(&["run", &cut, "--set", "faults.0.for=8s", "--fabric", "memory"]);
    let account = String::from_utf8(ran.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ");
    for expected in [
        "from the first fault on. The callers that were cut off were protected",
        "Checks of the agents: ",
        "5.00 s Partition: zone east (h0..h1) can reach ledger; zone west (h2..h3) cannot reach ledger; no gossip",
        "(west) opens ledger",
        "All protected: calls to ledger are rejected on zone west (h2..h3)",
        "13.00 s Partition from 5 s heals",
        "side east west reaches ledger no service time to trip no trip",
    ] {
        assert!(account.contains(expected), "{expected}: {account}");
    }
}

/// Returns the account, on one line, of a run with one fault and one changed key.
fn account(name: &str, fault: &str, change: &str) -> String {
    let ran = output(&["run", &scenario(name, fault), "--fabric", "memory", "--set", change]);
    String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "needs an optimized build"]
fn shadow_mode_is_not_told_as_protection() {
    let account = account("shadow", "service_down: ledger", "agent.defaults.circuit_breaker.enforce=0%");
    assert!(account.contains("calls to ledger would, with full enforcement, be rejected"), "{account}");
    assert!(!account.contains("were protected"), "{account}");
}

#[test]
#[ignore = "needs an optimized build"]
fn a_refused_connection_matches_the_usual_exceptions() {
    let account = account("kinds", "service_down: ledger", "agent.defaults.circuit_breaker.exceptions=[connect]");
    assert!(account.contains("Callers were protected"), "{account}");
}

#[test]
#[ignore = "needs an optimized build"]
fn a_service_that_never_recovers_gets_a_warning() {
    let account = account("unrecovered", "service_down: ledger", "faults.0.for=14900ms");
    assert!(account.contains("Warning: over 25 % of the demand for ledger was unserved at the end"), "{account}");
    let (headline, checks) = account.split_once("Checks of the agents").unwrap();
    assert!(headline.contains("Callers lost") && !checks.contains("Warning"), "{account}");
}

#[test]
#[ignore = "needs an optimized build"]
fn the_views_of_real_agents_are_checked() {
    let path = scenario("viewed", "service_down: ledger");
    let ran = output(&["run", &path, "--fabric", "memory", "--set", "faults.0.for=14s", "--format", "json"]);
    let outcome: Value = serde_json::from_slice(&ran.stdout).unwrap();
    assert_eq!(outcome["metrics"]["right_verdicts"], 1.0);
    assert!(outcome["metrics"]["start_error_ms"].as_f64().unwrap() < 1_000.0);
}

#[test]
#[ignore = "needs an optimized build"]
fn quiet_streams_are_no_trouble() {
    let path = scenario("streams", "loss: 10%");
    let ran =
        output(&["run", &path, "--fabric", "memory", "--set", "callers.0.quiet_streams=80%", "--format", "views"]);
    let listed = String::from_utf8(ran.stdout).unwrap();
    assert!(listed.starts_with("0 differences listed") && !listed.contains(" 0 verdicts"), "{listed}");
}

#[test]
#[ignore = "needs an optimized build"]
fn a_partition_can_cut_only_gossip_or_only_calls() {
    for (only, calls_fail, gossip_is_lost) in [("gossip", false, true), ("calls", true, false)] {
        let path = scenario(only, &format!("partition: [east, west], only: {only}"));
        let ran = output(&["run", &path, "--fabric", "memory", "--format", "json"]);
        let result: Value = serde_json::from_slice(&ran.stdout).expect("the result is JSON");
        assert_eq!(result["partitions"][0]["sides"][1]["failed_calls"] != 0, calls_fail, "{result}");
        assert_eq!(result["counters"]["network_lost"] != 0, gossip_is_lost, "{result}");
        assert!(ran.status.success() && result.get("series").is_none(), "{result}");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn results_can_go_to_a_pipe() {
    let ran = output(&["sweep", "lone-host", "--set", "duration=16s", "--seeds", "2", "--out", "/dev/stdout"]);
    let lines: Vec<Value> = serde_json::Deserializer::from_slice(&ran.stdout).into_iter().map(Result::unwrap).collect();
    assert!(ran.status.success() && lines.len() == 2, "{ran:?}");
    let resumed = output(&["sweep", "lone-host", "--seeds", "2", "--out", "/dev/stdout", "--resume"]);
    assert_eq!(resumed.status.code(), Some(2));
}

#[test]
fn a_scenario_beyond_the_memory_bound_is_refused() {
    let ran = output(&["run", "mass-outage", "--set", "duration=24h"]);
    assert!(ran.status.code() == Some(2) && String::from_utf8_lossy(&ran.stderr).contains("of memory"), "{ran:?}");
}

fn wait_for<T>(what: &str, condition: impl Fn() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        assert!(began.elapsed() < Duration::from_secs(60), "timed out waiting for {what}");
        match condition() {
            Some(found) => return found,
            None => std::thread::yield_now(),
        }
    }
}

#[test]
fn no_run_outlives_its_sweep() {
    let endless = ["sweep", "outage", "--seeds", "1", "--set", "duration=10h", "--set", "faults.0.at=9h"];
    let mut sweep = breaker_sim(&endless).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    // The fields after a process's name are its state and its parent.
    let status =
        |process: &PathBuf| Some(fs::read_to_string(process.join("stat")).ok()?.rsplit_once(") ")?.1.to_owned());
    let is_child =
        |process: &PathBuf| status(process).is_some_and(|it| it.split(' ').nth(1) == Some(&sweep.id().to_string()));
    let run = wait_for("its run", || fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path()).find(is_child));
    sweep.kill().unwrap();
    sweep.wait().unwrap();
    wait_for("the run to end", || status(&run).is_none_or(|status| status.starts_with('Z')).then_some(()));
}
