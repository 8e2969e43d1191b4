//! What stays when hosts are replaced, and what a host leaves behind when it moves to another cluster.

use std::fs;

use breaker_client::wire::{CallReport, State};
use breaker_tests::harness::{Agent, Cluster, Folder, Plan, free_address, keyring, member, policy, wait_for};
use rustix::process::Signal;
use serde_json::Value;

fn stop(agent: &mut Agent) {
    agent.signal(Signal::TERM);
    agent.wait_end();
}

fn incidents(agent: &Agent, flags: &[&str]) -> Vec<Value> {
    let page = agent.ctl(&[&["incidents", "--format", "json"], flags].concat()).well().json();
    page["incidents"].as_array().expect("a list").clone()
}

/// Waits until the agents have exchanged their state.
fn settle(cluster: &Cluster, round: &str) {
    wait_for("all agents to see each other", || cluster.is_whole().then_some(()));
    for (index, agent) in cluster.agents.iter().enumerate() {
        let service = format!("{round}-{index}");
        agent.ctl(&["disable", &service, "--cluster"]).well();
        let has_spread = || cluster.agents.iter().all(|peer| peer.service(&service).state == State::Disabled);
        wait_for("an override to spread", || has_spread().then_some(()));
    }
}

#[test]
fn an_incident_survives_the_replacement_of_all_hosts() {
    let policy = policy("failure_threshold: 3, recovery_timeout: 10m");
    let mut cluster = Cluster::start(3, &policy);
    settle(&cluster, "first");
    cluster.agents[0].report(&["pay"], &CallReport::failure("connect"), 3);
    let counted_once = |agent: &Agent| {
        let listed = incidents(agent, &[]);
        assert!(listed.len() <= 1 && listed.iter().all(|incident| incident["cost"]["failed"] == 3), "{listed:?}");
        listed.first().cloned()
    };

    stop(&mut cluster.agents[0]);
    wait_for("the stopped host's incident", || counted_once(&cluster.agents[1]));
    cluster.agents[0].start_again();
    settle(&cluster, "restarted");
    wait_for("the incident to go on", || {
        counted_once(&cluster.agents[1]).filter(|listed| listed["incident"]["lasted_ms"].is_null())
    });

    for name in ["d", "b", "f"] {
        stop(&mut cluster.agents.remove(0));
        let seed = cluster.agents[0].gossip_address();
        cluster.agents.push(member(name, Some(&cluster.ring), &[seed], &policy).start());
        settle(&cluster, name);
    }
    for agent in &cluster.agents {
        let incident = wait_for("the departed host's incident", || counted_once(agent));
        assert!(incident["is_end_unknown"] == true && incident["cause"] == "connection errors", "{incident}");
        assert!(incidents(agent, &["--here"]).is_empty());
    }
}

#[test]
fn the_start_stays_when_the_first_affected_host_departs() {
    let mut cluster = Cluster::start(2, &policy("failure_threshold: 3, recovery_timeout: 10m"));
    settle(&cluster, "first");
    cluster.agents[0].report(&["pay"], &CallReport::failure("connect"), 3);
    let first = wait_for("the incident to be two seconds old", || {
        Some(cluster.agents[0].service_view("pay").summary).filter(|summary| summary.lasted_ms > Some(2_000))
    });
    cluster.agents[1].report(&["pay"], &CallReport::failure("connect"), 3);
    stop(&mut cluster.agents.remove(0));
    wait_for("the departure", || cluster.is_whole().then_some(()));
    assert_eq!(cluster.agents[0].service_view("pay").summary.since, first.since);
    let [incident] = &incidents(&cluster.agents[0], &[])[..] else { panic!("expected one incident") };
    assert!(incident["cost"]["failed"] == 6 && incident["incident"]["lasted_ms"].is_null(), "{incident}");
}

#[test]
fn a_moved_host_keeps_only_its_local_overrides() {
    let folder = Folder::new();
    let [old, new] = ["old", "new"].map(|name| keyring(&folder, name));
    let rotated = folder.write("rotated", fs::read_to_string(&new).unwrap() + &fs::read_to_string(&old).unwrap());
    let plan = |name: &str, ring: &std::path::Path, seed| {
        Plan::new(
            "a",
            &format!(
                "gossip: {{listen: '127.0.0.1:0', cluster: {name}, seeds: ['{seed}'], keyring: {}}}",
                ring.display()
            ),
        )
    };
    let [same, other] = ["127.0.0.3:1", "127.0.0.3:2"];
    let mut before = plan("staging", &old, same).start();
    before.ctl(&["force-open", "pay", "--cluster"]).well();
    before.ctl(&["force-open", "mail"]).well();
    stop(&mut before);
    for (name, ring, seed, has_moved) in [
        ("production", &old, same, true),
        ("staging", &new, other, true),
        ("staging", &new, same, false),
        ("staging", &rotated, other, false),
    ] {
        let plan = plan(name, ring, seed);
        fs::copy(before.plan().folder().join("a.state"), plan.folder().join("a.state")).unwrap();
        let mut agent = plan.start();
        assert_eq!(agent.notices().iter().any(|notice| notice.text.contains("previous cluster")), has_moved);
        stop(&mut agent);
        agent.start_again();
        let expected = [if has_moved { State::Closed } else { State::ForcedOpen }, State::ForcedOpen];
        assert_eq!(["pay", "mail"].map(|service| agent.service(service).state), expected);
    }
}

#[test]
fn an_override_is_shown_until_no_newcomer_would_apply_it() {
    let folder = Folder::new();
    let (ring, seed) = (keyring(&folder, "fleet"), free_address());
    let pool = |name: &str, listen| {
        let fleet =
            format!("fleet: {{pool: {name}, listen: '{listen}', seeds: ['{seed}'], keyring: {}}}", ring.display());
        member(name, None, &[], &fleet).start()
    };
    let eu = pool("eu", seed);
    let answer = eu.ctl(&["--format", "json", "reset", "cart", "--fleet"]).well().json();
    assert!(answer["applied"] == 1 && answer["delayed"].is_string(), "{answer}");
    let us = pool("us", free_address());
    let is_shown =
        |text: &str| eu.cluster_view().notices.iter().any(|notice| notice.contains(text) && notice.contains("audit"));
    eu.ctl(&["force-open", "pay", "--fleet", "--reason", "audit"]).well();
    wait_for("the other pool to follow", || (us.service("pay").state == State::ForcedOpen).then_some(()));
    assert!(!is_shown("pay"));
    eu.ctl(&["force-close", "pay"]).well();
    assert!(is_shown("new hosts will apply it"));
    eu.ctl(&["force-close", "pay", "--cluster"]).well();
    assert!(is_shown("new pools will apply it"));
    us.ctl(&["force-close", "pay", "--cluster"]).well();
    wait_for("the override to end", || (!is_shown("pay")).then_some(()));

    eu.ctl(&["disable", "mail", "--fleet"]).well();
    let ap = pool("ap", free_address());
    wait_for("the new pool to catch up", || (ap.service("mail").state == State::Disabled).then_some(()));
    assert_eq!(ap.service("pay").state, State::Closed);
}
