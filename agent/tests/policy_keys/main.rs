//! Every key of `circuit_breaker`, from YAML to its effect on calls, on one host and on three.
//!
//! `cases` is the table, `scenarios` has the ways in which the service misbehaves, and `run` plays one in virtual time.
//! "Policies in a cluster" in `agent/docs/configuration.md` describes the same behaviour. `recipes` checks the policies
//! that the manual recommends.

mod cases;
mod recipes;
mod run;
mod scenarios;
#[path = "../../core/tests/support/mod.rs"]
mod support;
#[allow(dead_code, reason = "the property tests use the rest")]
#[path = "../../core/tests/properties/cluster/world.rs"]
mod world;

use std::collections::BTreeSet;
use std::path::Path;

use breaker_agent::config::schema;

use cases::{CASES, Case, OUTSIDE_THE_CORE};
use run::Run;

impl Case {
    fn key_and_value(&self) -> (&str, &str) {
        self.setting.split_once(": ").expect("a setting has a key and a value")
    }

    /// The configuration without the setting, and with it.
    fn files(&self) -> [String; 2] {
        let (key, value) = self.key_and_value();
        let policy = key.rsplit('.').fold(value.to_owned(), |inner, step| format!("{{{step}: {inner}}}"));
        let file = |policy| {
            format!("circuit_breaker: {{{}}}\nservices: {{{}: {{circuit_breaker: {policy}}}}}", self.beside, support::S)
        };
        [file("{}"), file(&policy)]
    }
}

fn assert_cases(hosts: usize) {
    let mut failures = Vec::new();
    for case in CASES {
        let expected = if hosts == 1 { &case.one_host } else { &case.three_hosts };
        let measured = case.files().map(|file| (case.measure)(&Run::of(&file, hosts, case.scenario)));
        if !expected.iter().zip(&measured).all(|(range, value)| range.contains(value)) {
            failures.push(format!("{} beside {{{}}}: {measured:?}, expected {expected:?}", case.setting, case.beside));
        }
    }
    assert!(failures.is_empty(), "without and with the setting:\n{}", failures.join("\n"));
}

#[test]
#[ignore = "needs an optimized build"]
fn one_host_obeys_every_key() {
    assert_cases(1);
}

#[test]
#[ignore = "needs an optimized build"]
fn three_hosts_obey_every_key() {
    assert_cases(3);
}

#[test]
fn every_key_of_the_schema_has_a_case_that_shows_an_effect() {
    let schema = schema();
    let mut keys = BTreeSet::new();
    for (key, entry) in schema["definitions"]["circuit_breaker"]["properties"].as_object().unwrap() {
        // A setting that takes either a word or a map has no type, and counts as one key.
        match entry["properties"].as_object().filter(|_| entry.get("type").is_some()) {
            Some(section) => keys.extend(section.keys().map(|inner| format!("{key}.{inner}"))),
            None => keys.extend([key.clone()]),
        }
    }
    let has_effect = |case: &&Case| {
        let [without, with] = &case.three_hosts;
        without.end() < with.start() || with.end() < without.start()
    };
    let covered = CASES.iter().filter(has_effect).map(|case| case.key_and_value().0);
    assert_eq!(keys, covered.chain(OUTSIDE_THE_CORE.iter().map(|(key, _)| *key)).map(str::to_owned).collect());

    for (key, file) in OUTSIDE_THE_CORE {
        let tests = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)).unwrap();
        assert!(key.split('.').all(|step| tests.contains(&format!("{step}: "))), "{file} does not set {key}");
    }
}
