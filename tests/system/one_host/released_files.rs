//! Files that a released agent wrote open whole in this one.
//!
//! `tests/data/COMMIT` has the state, key and incarnation files that the agent of that commit left at shutdown, and the
//! keyring and configuration that it ran with. `answers.json` has what that release then showed after a restart, by
//! `breakerctl` command. Never regenerate these files: add a directory for a new release.

use std::fs;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use breaker_agent::storage::peers::SavedPeers;
use breaker_client::wire::{CallReport, State};
use breaker_tests::harness::{Agent, Plan, binaries, member, wait_for};
use breaker_tests::tidy::root;
use rustix::process::Signal;
use serde_json::Value;

struct Release {
    commit: &'static str,
    /// When its files were written, in seconds since 1970.
    saved_at: i64,
}

const ACDFAE3: Release = Release { commit: "acdfae3", saved_at: 1_798_229_880 };
const BAE63D9: Release = Release { commit: "bae63d9", saved_at: 1_798_372_876 };
const V0_1_1: Release = Release { commit: "2753efd7", saved_at: 1_798_585_438 };
const V0_2_0: Release = Release { commit: "0ac7a7f3", saved_at: 1_798_709_108 };
const V0_2_1: Release = Release { commit: "b1b8f11b", saved_at: 1_798_795_551 };
const V0_2_2: Release = Release { commit: "89f9ba80", saved_at: 1_798_875_191 };
const V0_2_3: Release = Release { commit: "154ee41a", saved_at: 1_799_034_847 };
const V0_2_4: Release = Release { commit: "6eb014f8", saved_at: 1_799_097_622 };
const V0_2_5: Release = Release { commit: "ee348bd3", saved_at: 1_799_424_119 };

const HISTORY: &str = "history --here";

/// The calls, and their microseconds, that a release had saved but not yet added to its history when it answered. An
/// agent adds them soon after its start.
const UNSAMPLED: [(&str, u64, u64); 2] = [(V0_1_1.commit, 1, 10_000), (V0_2_0.commit, 2, 25_966)];

impl Release {
    fn fixture(&self, name: &str) -> PathBuf {
        root().join("tests/data").join(self.commit).join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.fixture(name)).expect("the fixture is there")
    }

    /// An agent whose directory has the released files.
    fn plan(&self) -> Plan {
        let plan = member("web-07", Some(&self.fixture("keyring")), &[], &self.read("breakerd.yaml"));
        for kind in ["state", "keys", "incarnation"] {
            let bytes = fs::read(self.fixture(&format!("agent.{kind}"))).expect("the fixture is there");
            plan.folder().write(&format!("a.{kind}"), bytes);
        }
        plan
    }

    fn answer(&self, command: &str) -> Value {
        let answers: Value = serde_json::from_str(&self.read("answers.json")).expect("the answers are JSON");
        let mut answer = answers.get(command).expect(command).clone();
        if command == HISTORY
            && let Some(&(_, calls, took_us)) = UNSAMPLED.iter().find(|of| of.0 == self.commit)
        {
            let stretches = answer["stretches"].as_array_mut().expect("a history has stretches");
            for stretch in stretches.iter_mut().filter(|stretch| stretch["ago"] == 0) {
                for (key, more) in [("calls", calls), ("timed", calls), ("took_us", took_us)] {
                    stretch["figures"][key] = (stretch["figures"][key].as_u64().expect("a count") + more).into();
                }
            }
        }
        answer
    }
}

fn restart(agent: &mut Agent) {
    agent.signal(Signal::TERM);
    assert!(agent.wait_end().success());
    agent.start_again();
}

/// Asserts that the agent answers a command as the release did. It may add fields.
fn assert_same_answer(agent: &Agent, release: &Release, command: &str) {
    let words: Vec<&str> = ["--format", "json"].into_iter().chain(command.split(' ')).collect();
    assert_contains(&agent.ctl(&words).well().json(), &release.answer(command), command);
}

fn assert_contains(current: &Value, released: &Value, path: &str) {
    match released {
        Value::Object(fields) => {
            // Points in time are derived from ages, and `ago_ms` is checked where the clock is set.
            for (key, value) in fields.iter().filter(|(key, _)| !["at", "started_at", "ago_ms"].contains(&key.as_str()))
            {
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

#[test]
fn overrides_keys_and_records_of_acdfae3_are_kept() {
    assert_kept(&ACDFAE3);
}

#[test]
fn overrides_keys_and_records_of_bae63d9_are_kept() {
    assert_kept(&BAE63D9);
}

#[test]
fn overrides_keys_and_records_of_2753efd7_are_kept() {
    assert_eq!(assert_kept(&V0_1_1).service("staging*pay").state, State::ForcedOpen);
}

#[test]
fn overrides_keys_and_records_of_0ac7a7f3_are_kept() {
    assert_eq!(assert_kept(&V0_2_0).service("staging*pay").state, State::ForcedOpen);
}

#[test]
fn overrides_keys_and_records_of_b1b8f11b_are_kept() {
    assert_eq!(assert_kept(&V0_2_1).service("staging*pay").state, State::ForcedOpen);
}

#[test]
fn overrides_keys_and_records_of_89f9ba80_are_kept() {
    assert_recursive_overrides_are_kept(&assert_kept(&V0_2_2));
}

#[test]
fn overrides_keys_and_records_of_154ee41a_are_kept() {
    assert_recursive_overrides_are_kept(&assert_kept(&V0_2_3));
}

#[test]
fn overrides_keys_and_records_of_6eb014f8_are_kept() {
    assert_recursive_overrides_are_kept(&assert_kept(&V0_2_4));
}

#[test]
fn overrides_keys_and_records_of_ee348bd3_are_kept() {
    assert_recursive_overrides_are_kept(&assert_kept(&V0_2_5));
}

fn assert_recursive_overrides_are_kept(agent: &Agent) {
    agent.report(&["reports/daily", "media/video"], &CallReport::success(), 1);
    let states = ["staging*pay", "reports/daily", "media/video"].map(|service| agent.service(service).state);
    assert_eq!(states, [State::ForcedOpen, State::Disabled, State::MetricsOnly]);
}

#[test]
fn saved_peers_and_gateways_are_read() {
    for (file, cluster, address) in
        [("agent.peers", "breakerd", "127.0.0.1:27376"), ("agent.gateways", "breakerd-fleet", "127.0.0.1:27378")]
    {
        let expected = SavedPeers {
            cluster: cluster.to_owned(),
            seeds: [address.to_owned()].into(),
            addresses: [address.parse().unwrap()].into(),
        };
        for release in [V0_1_1, V0_2_0, V0_2_1, V0_2_2, V0_2_3, V0_2_4, V0_2_5] {
            assert_eq!(SavedPeers::read(release.read(file).as_bytes()).as_ref(), Some(&expected), "{}", release.commit);
        }
    }
}

/// Checks what does not depend on the age of the files.
fn assert_kept(release: &Release) -> Agent {
    let mut agent = release.plan().start();
    for _ in 0..2 {
        let billing = agent.service("billing").operator.expect("it has an override");
        assert!(billing.reason.is_some_and(|reason| reason.starts_with("database moves")));
        let mail = agent.service("mail").operator.expect("it has an override");
        assert_eq!((mail.reason.as_deref(), mail.ends_in_ms), (Some("provider migration: ünïcode"), None));
        let states = ["billing", "mail", "läger", "cart", "sms"].map(|service| agent.service(service).state);
        assert_eq!(states, [State::ForcedOpen, State::ForcedOpen, State::MetricsOnly, State::Closed, State::Closed]);
        assert_eq!((agent.service("ledger").granted, agent.service("ledger").rejected), (5, 2));
        ["keys list", "drills"].into_iter().for_each(|command| assert_same_answer(&agent, release, command));
        assert!(agent.status().agent.incarnation > release.read("agent.incarnation").trim().parse().expect("a number"));
        assert!(!agent.log().contains("damaged"), "{}", agent.log());
        restart(&mut agent);
    }
    agent
}

#[test]
#[ignore = "needs faketime"]
fn every_answer_at_its_time_is_that_of_acdfae3() {
    assert_same_answers(&ACDFAE3);
}

#[test]
#[ignore = "needs faketime"]
fn every_answer_at_its_time_is_that_of_bae63d9() {
    assert_same_answers(&BAE63D9);
}

#[test]
#[ignore = "needs faketime"]
fn every_answer_at_its_time_is_that_of_2753efd7() {
    assert_same_answers(&V0_1_1);
}

#[test]
#[ignore = "needs faketime"]
fn every_answer_at_its_time_is_that_of_0ac7a7f3() {
    let agent = assert_same_answers(&V0_2_0);
    assert_same_answer(&agent, &V0_2_0, "explain ledger --at 2026-12-31T09:24:00.138Z");
}

#[test]
#[ignore = "needs faketime"]
fn every_answer_at_its_time_is_that_of_b1b8f11b() {
    let agent = assert_same_answers(&V0_2_1);
    assert_same_answer(&agent, &V0_2_1, "explain ledger --at 2027-01-01T09:24:40.363Z");
}

#[test]
#[ignore = "needs faketime"]
fn every_answer_at_its_time_is_that_of_89f9ba80() {
    let agent = assert_same_answers(&V0_2_2);
    assert_same_answer(&agent, &V0_2_2, "explain ledger --at 2027-01-02T07:31:58.492Z");
}

#[test]
#[ignore = "needs faketime"]
fn every_answer_at_its_time_is_that_of_154ee41a() {
    let agent = assert_same_answers(&V0_2_3);
    assert_same_answer(&agent, &V0_2_3, "explain ledger --at 2027-01-04T03:53:01.990Z");
}

#[test]
#[ignore = "needs faketime"]
fn every_answer_at_its_time_is_that_of_6eb014f8() {
    let agent = assert_same_answers(&V0_2_4);
    assert_same_answer(&agent, &V0_2_4, "explain ledger --at 2027-01-04T21:19:18.048Z");
}

#[test]
#[ignore = "needs faketime"]
fn every_answer_at_its_time_is_that_of_ee348bd3() {
    let agent = assert_same_answers(&V0_2_5);
    assert_same_answer(&agent, &V0_2_5, "explain ledger --at 2027-01-08T16:00:50.832Z");
}

fn assert_same_answers(release: &Release) -> Agent {
    let age = |answer: Value| answer["incidents"][0]["incident"]["ago_ms"].as_u64().expect("it has an age");
    // The agent's clock runs from here on, so it must be built by now.
    binaries();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_secs();
    let mut agent = release.plan().clock_offset(release.saved_at + 1 - i64::try_from(now).expect("it fits")).start();
    for _ in 0..2 {
        let calls = |history: &Value| history["stretches"][0]["figures"]["calls"].clone();
        wait_for("the saved calls in the history", || {
            let history = agent.ctl(&["--format", "json", "history", "--here"]).well().json();
            (calls(&history) == calls(&release.answer(HISTORY))).then_some(())
        });
        for command in ["status", "events", "incidents --here", HISTORY, "drills", "keys list"] {
            assert_same_answer(&agent, release, command);
        }
        let ago_ms = age(agent.ctl(&["--format", "json", "incidents", "--here"]).well().json());
        assert!(ago_ms.abs_diff(age(release.answer("incidents --here"))) < DRIFT_MAX_MS, "{ago_ms}");
        restart(&mut agent);
    }
    agent
}

/// How much longer a start and a restart may take here than when the answers were recorded.
const DRIFT_MAX_MS: u64 = 30_000;
