//! Files that a released simulator wrote open whole in this one. Never regenerate them.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

#[test]
fn capture_and_what_if_journal_of_2753efd7_resume_without_repeating_a_run() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/data/2753efd7");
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
    let added: Vec<_> = resumed.strip_prefix(&journal).expect("the recorded runs are unchanged").lines().collect();
    assert!(added.len() == 2 && added.iter().all(|run| run.contains("--what-if slow:catalog")), "{added:?}");
    let runs: Vec<Value> = journal.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let ranking: Value = serde_json::from_slice(&output.stdout).unwrap();
    let worst = &ranking["cases"][0]["with_breakerd"];
    let recorded = runs.iter().find(|run| run["run"] == worst["command"]).expect("the journal has this run");
    assert!(worst["callers"]["total"]["lost"].as_u64().unwrap() > 0, "{worst}");
    assert_eq!(worst["callers"]["total"]["lost"], recorded["outcome"]["callers"]["total"]["lost"]);

    let last = &ranking["cases"][3];
    assert_eq!((&last["case"], &last["assumed"]), (&"half:catalog".into(), &"services.catalog.workers".into()));
    let hang = ranking["cases"].as_array().unwrap().iter().find(|case| case["case"] == "hang:catalog").unwrap();
    assert_eq!(hang["without_breakerd"]["is_latency_assumed"], true, "{hang}");
    assert_eq!(ranking["baseline"]["without_breakerd"]["is_latency_assumed"], false);
}
