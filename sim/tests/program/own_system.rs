//! Tests what a team does with a scenario of its own: its routes and policies, and the what-if.

use std::fs;
use std::process::{Command, Output};

use serde_json::Value;
use tempfile::TempDir;

const SCENARIO: &str = "name: ours\nduration: 20s\nzones: {east: 1, west: 1}\n\
    services: {main: {capacity: 100/s, latency: 5ms}, spare: {capacity: 100/s, latency: 5ms}}\n\
    callers: [{service: main, rate: 10/s}]\nfaults: [{at: 2s, for: 6s, service_down: main}]\n";

fn folder() -> TempDir {
    let folder = tempfile::tempdir().expect("a directory");
    fs::write(folder.path().join("ours.yaml"), SCENARIO).expect("it is writable");
    folder
}

fn breaker_sim(folder: &TempDir, words: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_breaker-sim"))
        .args(words.split(' '))
        .current_dir(folder)
        .output()
        .expect("the program starts")
}

fn json(folder: &TempDir, words: &str) -> Value {
    let ran = breaker_sim(folder, &format!("{words} --format json"));
    assert!(
        ran.status.success(),
        "{words}: {}{}",
        String::from_utf8_lossy(&ran.stdout),
        String::from_utf8_lossy(&ran.stderr)
    );
    serde_json::from_slice(&ran.stdout).expect("the result is JSON")
}

/// Returns the requests of a run with these changes, and those that were lost.
fn requests(sets: &[&str]) -> (u64, u64) {
    let sets: String = sets.iter().flat_map(|set| [" --set ", set]).collect();
    let total = &json(&folder(), &format!("run ours.yaml --fabric memory{sets}"))["callers"]["total"];
    (total["requests"].as_u64().expect("a count"), total["lost"].as_u64().expect("a count"))
}

#[test]
#[ignore = "needs an optimized build"]
fn a_failover_or_a_patient_retry_saves_the_requests_of_an_outage() {
    assert!(requests(&["callers.0.retries=5"]).1 > 90);
    assert_eq!(requests(&["callers.0.failover=spare"]).1, 0);
    let brief = ["faults.0.for=300ms", "callers.0.retries=5", "agent.circuit_breaker.enforce=0%"];
    assert!(requests(&brief).1 > 0);
    assert_eq!(requests(&[&brief[..], &["callers.0.backoff=200ms..2s"]].concat()).1, 0);
}

#[test]
fn the_other_instances_take_the_calls_of_one_that_is_open() {
    let (_, lost) = requests(&["services.main.instances=3", "faults.0.service_down=main/2", "faults.0.for=15s"]);
    // A third of the 300 calls would reach it.
    assert!((1..50).contains(&lost), "{lost}");
}

#[test]
fn a_change_in_demand_changes_the_number_of_requests() {
    let folder = folder();
    fs::write(folder.path().join("ours.yaml"), SCENARIO.replace("service_down: main", "demand: 300%")).unwrap();
    let total = &json(&folder, "run ours.yaml --fabric memory")["callers"]["total"];
    // 6 s of 60 requests, and 12 s of 20.
    assert!((530..670).contains(&total["requests"].as_u64().unwrap()) && total["lost"] == 0, "{total}");
}

#[test]
#[ignore = "needs an optimized build"]
fn usual_errors_do_not_hold_back_a_recovery() {
    for seed in 1..=3 {
        let run = format!("run ours.yaml --what-if die:main --for 8s --seed {seed} --set services.main.errors=18%");
        let calls = &json(&folder(), &run)["callers"]["services"][0];
        // About 160 calls fall into the outage.
        assert!(calls["rejected"].as_u64().unwrap() < 200, "{seed}: {calls}");
    }
}

#[test]
#[ignore = "needs an optimized build"]
fn an_outage_of_all_instances_keeps_the_invariants() {
    let (all, lost) = requests(&["services.main.instances=3", "faults.0.for=17s"]);
    assert!(lost > all * 9 / 10, "{lost} of {all}");
}

#[test]
#[ignore = "needs an optimized build"]
fn the_better_of_two_policies_is_named_with_its_reasons() {
    let folder = folder();
    fs::write(
        folder.path().join("slow.yaml"),
        "gossip: off\ncircuit_breaker: {recovery_mode: fixed, recovery_timeout: 14s}",
    )
    .unwrap();
    fs::write(folder.path().join("usual.yaml"), "").unwrap();
    let compared = json(&folder, "compare ours.yaml --fabric memory --seeds 3 --policy slow.yaml --policy usual.yaml");
    let conclusion = compared["conclusion"].as_str().unwrap();
    assert!(compared["better"] == 1 && conclusion.contains("fewer lost requests"), "{conclusion}");
}

#[test]
#[ignore = "needs an optimized build"]
fn a_what_if_ranks_its_cases_resumes_and_can_be_replayed() {
    let folder = folder();
    let what_if = "what-if ours.yaml --for 5s --only main --only west --set callers.0.rate=4/s --out runs.jsonl";
    let ranking = json(&folder, what_if);
    let cases = ranking["cases"].as_array().unwrap();
    let lost: Vec<_> =
        cases.iter().map(|case| case["with_breakerd"]["callers"]["total"]["lost"].as_u64().unwrap()).collect();
    assert!(lost.len() == 5 && lost.is_sorted_by(|one, next| one >= next) && lost[2] > 0, "{lost:?}");
    let harmless = [2, 3, 4].map(|rank| cases[rank]["case"].as_str().unwrap());
    assert_eq!((harmless, lost[3]), (["cut:west", "slow:main", "half:main"], 0));

    let worst = &cases[0]["with_breakerd"];
    let replayed = json(&folder, worst["command"].as_str().unwrap().strip_prefix("breaker-sim ").unwrap());
    assert_eq!(replayed["callers"], worst["callers"]);

    let journal = folder.path().join("runs.jsonl");
    let whole = fs::read_to_string(&journal).unwrap();
    fs::write(&journal, whole.split_inclusive('\n').take(11).collect::<String>()).unwrap();
    assert_eq!(json(&folder, &format!("{what_if} --resume --html page.html")), ranking);
    assert_eq!(fs::read_to_string(&journal).unwrap().lines().count(), 12);
    let page = fs::read_to_string(folder.path().join("page.html")).unwrap();
    assert!(page.contains("<svg") && page.contains("zone west is cut off"), "{page}");
}

#[test]
fn a_capture_replaces_no_file_and_needs_an_agent() {
    let folder = folder();
    let refused = breaker_sim(&folder, "capture --socket none.sock --out ours.yaml");
    let failed = breaker_sim(&folder, "capture --socket none.sock --out ours.yaml --force");
    assert_eq!((refused.status.code(), failed.status.code()), (Some(2), Some(1)));
    assert!(String::from_utf8_lossy(&failed.stderr).contains("none.sock"), "{failed:?}");
    assert_eq!(fs::read_to_string(folder.path().join("ours.yaml")).unwrap(), SCENARIO);
}
