//! Files that a released agent wrote open whole in this one.
//!
//! `tests/data/acdfae3` has the state, key and incarnation files that the agent of that commit left at shutdown, and the
//! keyring and configuration that it ran with. `answers.json` has what that release then showed after a restart, by
//! `breakerctl` command. Never regenerate these files: add a directory for a new release.

use std::fs;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, Plan, member};
use breaker_tests::tidy::root;
use rustix::process::Signal;
use serde_json::Value;

fn fixture(name: &str) -> PathBuf {
    root().join("tests/data/acdfae3").join(name)
}

fn read(name: &str) -> String {
    fs::read_to_string(fixture(name)).expect("the fixture is there")
}

/// An agent whose directory has the released files.
fn plan() -> Plan {
    let plan = member("web-07", Some(&fixture("keyring")), &[], &read("breakerd.yaml"));
    for kind in ["state", "keys", "incarnation"] {
        plan.folder().write(&format!("a.{kind}"), read(&format!("agent.{kind}")));
    }
    plan
}

fn restart(agent: &mut Agent) {
    agent.signal(Signal::TERM);
    assert!(agent.wait_end(breaker_tests::harness::PATIENCE).success());
    agent.start_again();
}

/// Asserts that the agent answers a command as the release did. It may add fields.
fn assert_same_answer(agent: &Agent, command: &str) {
    let released: Value = serde_json::from_str(&read("answers.json")).expect("the answers are JSON");
    let words: Vec<&str> = ["--format", "json"].into_iter().chain(command.split(' ')).collect();
    assert_contains(&agent.ctl(&words).well().json(), released.get(command).expect(command), command);
}

fn assert_contains(current: &Value, released: &Value, path: &str) {
    match released {
        Value::Object(fields) => {
            // `at` is derived from an age, and `ago_ms` is checked where the clock is set.
            for (key, value) in fields.iter().filter(|(key, _)| !["at", "ago_ms"].contains(&key.as_str())) {
                assert_contains(&current[key], value, &format!("{path}.{key}"));
            }
        }
        Value::Array(items) => {
            assert_eq!(current.as_array().map(Vec::len), Some(items.len()), "{path}: {current}");
            (0..).zip(items).for_each(|(at, item)| assert_contains(&current[at], item, &format!("{path}.{at}")));
        }
        Value::Number(left) if path.ends_with("retry_after_ms") || path.ends_with("ends_in_ms") => {
            let apart = current.as_u64().zip(left.as_u64()).map(|(current, left)| current.abs_diff(left));
            assert!(apart.is_some_and(|ms| ms < DRIFT_MAX_MS), "{path}: {current}, released {left}");
        }
        _ => assert_eq!(current, released, "{path}"),
    }
}

/// Checks what does not depend on the age of the files.
#[test]
fn overrides_keys_and_records_of_acdfae3_are_kept() {
    let mut agent = plan().start();
    for _ in 0..2 {
        let billing = agent.service("billing").operator.expect("it has an override");
        assert!(billing.reason.is_some_and(|reason| reason.starts_with("database moves")));
        let mail = agent.service("mail").operator.expect("it has an override");
        assert_eq!((mail.reason.as_deref(), mail.ends_in_ms), (Some("provider migration: ünïcode"), None));
        let states = ["billing", "mail", "läger", "cart", "sms"].map(|service| agent.service(service).state);
        assert_eq!(states, [State::ForcedOpen, State::ForcedOpen, State::MetricsOnly, State::Closed, State::Closed]);
        assert_eq!((agent.service("ledger").granted, agent.service("ledger").rejected), (5, 2));
        ["keys list", "drills"].into_iter().for_each(|command| assert_same_answer(&agent, command));
        assert!(agent.status().agent.incarnation > read("agent.incarnation").trim().parse().expect("a number"));
        assert!(!agent.log().contains("damaged"), "{}", agent.log());
        restart(&mut agent);
    }
    let previous = fs::read_to_string(agent.plan().folder().join("a.state.v1")).expect("it is kept for a downgrade");
    assert_eq!(previous, read("agent.state"));
}

#[test]
#[ignore = "needs faketime"]
fn at_the_time_of_the_files_every_answer_is_that_of_acdfae3() {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_secs();
    let mut agent = plan().clock_offset(SAVED_AT + 1 - i64::try_from(now).expect("it fits")).start();
    for _ in 0..2 {
        for command in ["status", "events", "incidents --here", "history --here", "drills", "keys list"] {
            assert_same_answer(&agent, command);
        }
        let incidents = agent.ctl(&["--format", "json", "incidents", "--here"]).well().json();
        let ago_ms = incidents["incidents"][0]["incident"]["ago_ms"].as_u64().expect("it has an age");
        assert!(ago_ms.abs_diff(65_099) < DRIFT_MAX_MS, "{ago_ms}");
        restart(&mut agent);
    }
}

/// When the files were written, in seconds since 1970.
const SAVED_AT: i64 = 1_798_229_880;

/// How much longer a start and a restart may take here than when the answers were recorded.
const DRIFT_MAX_MS: u64 = 30_000;
