//! A scenario that names an agent's configuration file.

use std::fs;

use super::super::{Changes, File};
use super::{around, good};
use crate::plan::Scenario;
use crate::scenario::notes::notes;

fn with_file(policy: &[u8], sets: &[&str]) -> Result<Scenario, String> {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("breakerd.yaml"), policy).unwrap();
    let (name, sets) = (folder.path().join("test.yaml"), sets.iter().map(|set| set.parse().unwrap()).collect());
    let file = File { name: name.to_str().unwrap(), text: &around("agent: breakerd.yaml") };
    file.read(&Changes { sets, ..Changes::default() }).map_err(|errors| errors.to_string())
}

#[test]
fn the_file_of_a_real_host_gives_its_policy() {
    let file = "\u{feff}node: {id: web-1}\r\ngossip: {keyring: /missing, seeds: ['seed:7946'], interval: 200ms}\r\n\
                circuit_breaker: {recovery_timeout: 7s}\r\n";
    let inline = "agent: {gossip: {interval: 200ms}, circuit_breaker: {recovery_timeout: 7s, success_threshold: 5}}";
    let read = with_file(file.as_bytes(), &["agent.circuit_breaker.success_threshold=5"]).unwrap();
    assert_eq!(read.agent.portable_policy(), good(&around(inline)).agent.portable_policy());
}

#[test]
fn an_error_names_the_line_of_the_policy_file() {
    let error = with_file(b"# ours\ncircuit_breaker: {recovery_timeout: 30}\n", &[]).unwrap_err();
    assert!(error.contains("breakerd.yaml:2:37: circuit_breaker.recovery_timeout"), "{error}");
}

#[test]
fn a_policy_that_can_have_no_effect_gets_a_warning() {
    let notes_of = |policy: &str| notes(&with_file(policy.as_bytes(), &[]).unwrap());
    assert!(notes_of("services: {pay: {circuit_breaker: {exceptions: [5xx]}}}").is_empty());
    let unknown = notes_of("services: {paymnts: {}, mail: {}}");
    assert_eq!(unknown, ["warning: the policy for paymnts matches no service of the scenario, which has mail and pay"]);
    let uncounted = notes_of("services: {pay: {circuit_breaker: {exceptions: [OperationalError]}}}");
    assert!(uncounted.len() == 1 && uncounted[0].contains("none of the errors of pay"), "{uncounted:?}");
}
