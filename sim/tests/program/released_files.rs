//! Tests that this simulator can fully read the files that released ones wrote. Never regenerate those files.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail like the tests themselves")]

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

/// Resumes a release's what-if journal, and checks that its runs are reused. Returns the added runs and the ranking.
fn resume_what_if(commit: &str) -> (Vec<String>, Value) {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data").join(commit);
    let folder = tempfile::tempdir().unwrap();
    for name in ["capture.yaml", "what-if.jsonl"] {
        fs::copy(released.join(name), folder.path().join(name)).unwrap();
    }
    let output = Command::new(env!("CARGO_BIN_EXE_breaker-sim"))
        .args("what-if capture.yaml --for 5s --only catalog --out what-if.jsonl --resume --format json".split(' '))
        .current_dir(&folder)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");

    let journal = fs::read_to_string(released.join("what-if.jsonl")).unwrap();
    let resumed = fs::read_to_string(folder.path().join("what-if.jsonl")).unwrap();
    let added = resumed.strip_prefix(&journal).expect("the recorded runs are unchanged");
    let runs: Vec<Value> = journal.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let ranking: Value = serde_json::from_slice(&output.stdout).unwrap();
    let worst = &ranking["cases"][0]["with_breakerd"];
    let recorded = runs.iter().find(|run| run["run"] == worst["command"]).expect("the journal has this run");
    assert!(worst["callers"]["total"]["lost"].as_u64().unwrap() > 0, "{worst}");
    assert_eq!(worst["callers"]["total"]["lost"], recorded["outcome"]["callers"]["total"]["lost"]);
    (added.lines().map(str::to_owned).collect(), ranking)
}

#[test]
fn capture_and_what_if_journal_of_ee348bd3_resume_without_repeating_a_run() {
    let (added, _) = resume_what_if("ee348bd3");
    assert!(added.is_empty(), "{added:?}");
}

#[test]
fn capture_and_what_if_journal_of_6eb014f8_resume_without_repeating_a_run() {
    let (added, _) = resume_what_if("6eb014f8");
    assert!(added.is_empty(), "{added:?}");
}

#[test]
fn capture_and_what_if_journal_of_154ee41a_resume_without_repeating_a_run() {
    let (added, _) = resume_what_if("154ee41a");
    assert!(added.is_empty(), "{added:?}");
}

#[test]
fn capture_and_what_if_journal_of_89f9ba80_resume_without_repeating_a_run() {
    let (added, _) = resume_what_if("89f9ba80");
    assert!(added.is_empty(), "{added:?}");
}

#[test]
fn capture_and_what_if_journal_of_b1b8f11b_resume_without_repeating_a_run() {
    let (added, _) = resume_what_if("b1b8f11b");
    assert!(added.is_empty(), "{added:?}");
}

#[test]
fn capture_and_what_if_journal_of_0ac7a7f3_resume_without_repeating_a_run() {
    let (added, _) = resume_what_if("0ac7a7f3");
    assert!(added.is_empty(), "{added:?}");
}

#[test]
#[ignore = "needs an optimized build"]
fn capture_and_what_if_journal_of_2753efd7_resume_without_repeating_a_run() {
    let (added, ranking) = resume_what_if("2753efd7");
    assert!(added.len() == 2 && added.iter().all(|run| run.contains("--what-if slow:catalog")), "{added:?}");
    let last = &ranking["cases"][3];
    assert_eq!((&last["case"], &last["assumed"]), (&"half:catalog".into(), &"services.catalog.workers".into()));
    let hang = ranking["cases"].as_array().unwrap().iter().find(|case| case["case"] == "hang:catalog").unwrap();
    assert_eq!(hang["without_breakerd"]["is_latency_assumed"], true, "{hang}");
    assert_eq!(ranking["baseline"]["without_breakerd"]["is_latency_assumed"], false);
}
