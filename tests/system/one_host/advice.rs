//! `breakerctl advise`: finds the best policy in the agent's records, and writes it to the configuration.

use std::time::Duration;

use breaker_client::wire::{BatchEntry, CallReport, Request};
use breaker_tests::harness::{Agent, Folder};
use serde_json::Value;

const CONFIG: &str = "services:
  pay:
    # it is patient
    circuit_breaker:
      enforce: 0%
      failure_threshold: 40
      failure_criteria: {error_rate: off}
      recovery_timeout: 1m  # agreed with the shop team,
                            # ask them first
      ramp: off
";

/// Reports enough failures to trip the breaker, and ends the incident. They are paced, because advice replays ten
/// minutes of calls at the incident's rate.
fn incident(agent: &Agent) {
    let entries = vec![BatchEntry { service: "pay".to_owned(), call: CallReport::failure("http_503"), repeat: 1 }];
    let mut connection = agent.connect();
    for _ in 0..40 {
        connection.ask(Request::ReportBatch { entries: entries.clone() });
        std::thread::sleep(Duration::from_millis(75));
    }
    agent.ctl(&["force-close", "pay"]).well();
}

fn verdict<'a>(document: &'a Value, policy: &str) -> Option<&'a Value> {
    document["policies"].as_array()?.iter().find(|row| row["policy"] == policy).map(|row| &row["verdict"])
}

#[test]
#[ignore = "needs many seconds"]
fn advised_policy_is_written_once_and_applies_after_a_reload() {
    let agent = Agent::alone(CONFIG);
    let file = agent.plan().folder().join("config.yaml");
    let advise =
        |flags: &[&str]| agent.ctl(&[&["advise", "pay", "--config", file.to_str().unwrap()], flags].concat()).well();
    assert!(advise(&[]).out.contains("so there is no advice."));

    incident(&agent);
    let told = advise(&["--write"]).out;
    assert!(told.contains("\nbest: circuit_breaker: {") && told.contains("updated"), "{told}");
    assert!(told.contains("  yours\n") && !told.contains("running"), "{told}");
    let written = std::fs::read_to_string(&file).unwrap();
    for kept in ["    # it is patient\n", "# ask them first\n", "ramp: off", "enforce: 0%"] {
        assert!(written != CONFIG && written.contains(kept), "{written}");
    }

    let again = advise(&["--write"]).out;
    assert!(again.contains("\nbest: yours\n") && again.contains("  running\n"), "{again}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), written);
}

#[test]
fn an_override_is_an_incident_but_no_basis_for_advice() {
    let agent = Agent::alone("");
    agent.ctl(&["run", "pay", "--", "true"]).well();
    agent.ctl(&["force-open", "pay", "--reason", "wrong prices"]).well();
    assert_eq!(agent.ctl(&["check", "pay"]).code, 10);
    agent.ctl(&["force-close", "pay"]).well();
    let incidents = agent.ctl(&["incidents"]).well().out;
    assert!(incidents.contains("force-open") && incidents.contains("wrong prices"), "{incidents}");
    assert!(agent.ctl(&["advise", "pay"]).well().out.contains("so there is no advice."));
}

#[test]
#[ignore = "needs many seconds"]
fn without_a_file_the_running_policy_is_yours() {
    let (agent, folder) = (Agent::alone(&format!("{CONFIG}http: off")), Folder::new());
    incident(&agent);
    let running = agent.ctl(&["--format", "json", "advise", "pay"]).well().json();
    let empty = folder.write("empty.yaml", "");
    let both = agent.ctl(&["--format", "json", "advise", "pay", "--config", empty.to_str().unwrap()]).well().json();
    assert!(verdict(&running, "yours").is_some() && verdict(&running, "running").is_none(), "{running}");
    assert_eq!(verdict(&running, "yours"), verdict(&both, "running"));
    assert_ne!(verdict(&running, "yours"), verdict(&both, "yours"));
}
