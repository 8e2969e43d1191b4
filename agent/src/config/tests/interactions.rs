//! Keys that affect other keys: the notes about them, implied values, and a policy's own `cluster` section.

use std::time::Duration;

use serde_json::{Value, json};

use super::{faults, load, name, policy};
use crate::config::{Config, Update};
use crate::core::policy::Authority;

/// Policies, with the beginning of each of their notes.
const NOTES: &[(&str, &[&str])] = &[
    ("{}", &[]),
    ("{failure_threshold: 10}", &["failure_threshold turns off tolerating failures"]),
    ("{failure_threshold: 10, degraded_mode: off}", &[]),
    ("{failure_threshold: 11, degraded_mode: on}", &["failure_threshold does not delay a cluster trip"]),
    ("{failure_threshold: off, degraded_mode: on, failure_criteria: {sustained: 1s}}", &[]),
    ("{success_threshold: 3}", &["success_threshold turns off tolerating failures"]),
    ("{recovery_mode: fixed}", &["recovery_mode turns off tolerating failures"]),
    (
        "{recovery_timeout: 5s}",
        &[
            "recovery_timeout does not set",
            "recovery_timeout turns off early",
            "recovery_timeout turns off tolerating failures",
        ],
    ),
    ("{backoff: {max: 5m}, recovery_mode: adaptive}", &["backoff.max does not set the wait"]),
    ("{backoff: {jitter: none}, recovery_mode: adaptive, cluster: {recovery_timeout: 5s}}", &[]),
    ("{backoff: {multiplier: 3}, recovery_mode: adaptive, cluster: {authority: accelerate}}", &[]),
    ("{cluster: {authority: advisory, recovery_timeout: 5s}}", &["cluster.recovery_timeout has no effect"]),
    ("{detection: adaptive}", &["detection replaces failure_threshold", "detection turns off tolerating failures"]),
    ("{detection: fixed, tune: off, enforce: 0%}", &[]),
    (
        "{half_open: {permits: 4}}",
        &["half_open.permits replaces success", "half_open.permits turns off tolerating failures"],
    ),
    ("{tune: auto}", &["tune turns off tolerating failures"]),
    ("{tune: {recovery_timeout: 1s..5s}, degraded_mode: on}", &["tune does not set", "tune turns off early probes"]),
    (
        "{enforce: 0%, timeout: 1s, max_concurrent: 5}",
        &["enforce is 0%, so max_concurrent", "enforce is 0%, so timeout"],
    ),
    ("{enforce: 1%, timeout: 1s, max_concurrent: 5}", &[]),
    ("{failure_criteria: {error_rate: off}, degraded_mode: on}", &["failure_criteria.error_rate is off"]),
    ("{failure_criteria: {slow_call_duration: 1s}}", &["failure_criteria.slow_call_duration only counts"]),
    ("{failure_criteria: {slow_call_duration: 1s, slow_call_rate: 50%}}", &[]),
    ("{ramp: off}", &[]),
    ("{sliding_window: {size: 65s}}", &[]),
    ("{sliding_window: {size: 66s}}", &["sliding_window.size is too long to combine"]),
    ("{sliding_window: {size: 5}}", &[]),
    ("{sliding_window: {size: 5ms}}", &[]),
    ("{sliding_window: {type: count}}", &[]),
];

#[test]
fn check_and_show_explain_the_side_effects_of_each_key() {
    for (keys, expected) in NOTES {
        let config = load(&format!("circuit_breaker: {keys}"));
        assert!(policy(&config, "any").adaptive_concurrency, "{keys}");
        let notes = config.notes();
        assert_eq!(notes.len(), expected.len(), "{keys}: {notes:#?}");
        for (note, beginning) in notes.iter().zip(*expected) {
            let (_, sentence) = note.split_once(": note: defaults: ").unwrap();
            assert!(sentence.starts_with(beginning), "{keys}: {note}");
            for listing in [config.show(), config.show_service(&name("any"))] {
                let text = listing.to_string();
                let words: Vec<&str> = text.split_whitespace().filter(|word| *word != "#").collect();
                assert!(words.join(" ").contains(sentence) && text.lines().all(|line| line.len() <= 80), "{text}");
                assert!(listing.json().to_string().contains(sentence), "{keys}");
                assert_eq!(policy(&load(&text), "any"), policy(&config, "any"));
            }
        }
    }
}

#[test]
fn an_unwritten_value_names_a_cause_exactly_if_it_is_not_the_default() {
    fn compare(shown: &Value, default: &Value, path: &str) {
        if shown["source"] == "default" {
            assert_eq!(shown["implied_by"].is_string(), shown["value"] != default["value"], "{path}");
        } else if shown["source"].is_null() {
            for (key, below) in shown.as_object().unwrap() {
                compare(below, &default[key], &format!("{path} {key}"));
            }
        }
    }
    for (keys, _) in NOTES {
        compare(&load(&format!("circuit_breaker: {keys}")).show().json(), &Config::default().show().json(), keys);
    }
}

#[test]
fn a_note_names_the_most_specific_cause_once() {
    let config = load(
        "gossip: off
circuit_breaker: {failure_threshold: 5, degraded_mode: on}
services:
  pay/*: {circuit_breaker: {success_threshold: 2}}
  pay/a: {}
  pay/b: {circuit_breaker: {recovery_timeout: 1s, recovery_mode: adaptive}}",
    );
    let note = "breakerd.yaml:4:48: note: pay/*: success_threshold turns off tolerating failures; \
                set degraded_mode to on beside it to keep it";
    assert_eq!(config.notes(), [note]);
    let mode = json!({"value": false, "source": "default", "layer": null, "implied_by": "success_threshold"});
    assert_eq!(config.show_service(&name("pay/a")).json()["circuit_breaker"]["degraded_mode"], mode);
}

#[test]
fn many_notes_are_cut_short() {
    let services: Vec<String> = (0..103).map(|n| format!("s{n}: {{circuit_breaker: {{tune: auto}}}}")).collect();
    let notes = load(&format!("services: {{{}}}", services.join(", "))).notes();
    assert_eq!(notes[100..], ["breakerd.yaml: note: and 3 more"]);
}

#[test]
fn cluster_keys_are_layered_over_those_of_the_agent() {
    let text = "cluster: {recovery_timeout: 2s}
services:
  pay: {circuit_breaker: {cluster: {authority: advisory}}}
  pay/*: {circuit_breaker: {cluster: {recovery_timeout: 5s}}}";
    let config = load(text);
    let keys = |service| (policy(&config, service).authority, policy(&config, service).cluster_recovery_timeout);
    assert_eq!(keys("other"), (None, None));
    assert_eq!(keys("pay/a"), (Some(Authority::Advisory), Some(Duration::from_secs(5))));

    let listing = config.show_service(&name("pay"));
    let section = "  cluster:
    authority: advisory                         # breakerd.yaml:3, pay
    # recovery_timeout: 2s                      # implied by top-level cluster
";
    assert!(listing.to_string().contains(section), "{listing}");
    assert_eq!(policy(&Config::of_shown_policy(&listing.json()).unwrap(), "pay"), policy(&config, "pay"));

    let changes = Update::new(load(&text.replace("5s", "6s")), &config).changes;
    assert_eq!(changes, [r#"services.pay/*.circuit_breaker.cluster.recovery_timeout: "5s" -> "6s""#]);
}

#[test]
fn a_misplaced_cluster_key_is_pointed_to_its_section() {
    for (text, meant) in [
        ("services: {pay: {cluster: {recovery_timeout: 5s}}}", "circuit_breaker.cluster.recovery_timeout"),
        ("defaults: {cluster: {authority: advisory}}", "circuit_breaker.cluster.authority"),
        ("services: {pay: {authority: advisory}}", "circuit_breaker.cluster.authority"),
        ("circuit_breaker: {authority: advisory}", "cluster.authority"),
        ("circuit_breaker: {cluster: {sustained: 256ms}}", "failure_criteria.sustained"),
    ] {
        let faults = faults(text);
        assert!(faults.len() == 1 && faults[0].ends_with(&format!("did you mean {meant}?")), "{faults:?}");
    }
}

#[test]
fn a_dotted_key_is_shown_as_nested_maps() {
    let faults = faults("circuit_breaker: {cluster.recovery_timeout: 5s}");
    assert!(faults[0].ends_with("unknown key, write it as cluster: {recovery_timeout: ...}"), "{faults:?}");
}
