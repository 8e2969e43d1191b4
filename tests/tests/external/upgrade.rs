//! A rolling upgrade: agents of an older release beside those of today judge a service together, and bring it back together.
//!
//! `tests/second-tier` builds the released agents, and names their directory in `BREAKERD_RELEASES`. The gate has
//! only the last release's agent, so a test that needs an earlier one has `older_release` in its name.
//!
//! `agent/CHANGELOG.md` lists the main limits of a mixed cluster. These are the minor ones:
//!
//! - Agents up to bae63d9 report no overdue calls, but count as callers in that quorum. Their libraries count every
//!   open call as in flight.
//! - Agents up to acdfae3 cause more gossip traffic, and do not bound their member list. Their history has no causes
//!   and no figures for shadow mode. With them, `top` and `explain` show only the host's own view.
//! - Libraries up to acdfae3 report no ignored calls. If the library or the agent is that old, a call that outlasts a
//!   trip and its recovery may not be counted.
//! - Agents up to acdfae3 appear in views without traffic, cause or start, and durations then read `at least`. Clients
//!   of that age are answered when a save starts, not when it is synced.
//! - A Rust library up to bae63d9 asks for its fallback only once, so it raises `fallback_unused` after the agent
//!   restarts.
//! - If an agent is too old to supply its policy, `advise` warns and takes `yours` from `--config`, the packaged file
//!   or the defaults. That agent's incidents give no advice (`uncounted`).
//! - Agents before 0.1.1 apply nothing from a namespace, and may show such a name with U+FDD0 in place of `*`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use breaker_client::wire::{CallReport, State};
use breaker_tests::harness::{Agent, Folder, keyring, member, wait_for, wait_until};

/// No host makes enough calls in this window to trip by itself, so only the cluster opens the service.
const POLICY: &str = "circuit_breaker: {failure_threshold: off, sliding_window: {size: 1ms}}";

/// The coverage of a cluster view if the release has no views. Its failure digests then stand in for its reports.
const WITHOUT_OLD_AGENTS: &str = "2 of 4 hosts (no answer from old-a, old-b)";

/// Runs the command `how` as a call on each agent, unless that agent rejects it.
fn call(agents: &[Agent], how: &str) {
    for agent in agents {
        let code = agent.ctl(&["run", "pay", "--", how]).code;
        assert!([0, 1, 75].contains(&code), "breakerctl ended with {code}");
    }
}

/// Returns the number of the cluster trip that each agent is in.
fn cluster_trips(agents: &[Agent]) -> Vec<Option<u64>> {
    let cluster_trip = |agent: &Agent| agent.service("pay").cluster?.opening.map(|cluster_trip| cluster_trip.number);
    agents.iter().map(cluster_trip).collect()
}

/// The agent of a released commit.
pub(crate) fn released(commit: &str) -> PathBuf {
    let releases = std::env::var_os("BREAKERD_RELEASES").expect("BREAKERD_RELEASES is not set: run tests/second-tier");
    let breakerd = PathBuf::from(releases).join(commit).join("breakerd");
    assert!(breakerd.is_file(), "{} is missing: run tests/second-tier", breakerd.display());
    breakerd
}

#[test]
#[ignore = "needs the agent of release 29c3c7d"]
fn agents_of_older_release_29c3c7d_trip_and_recover_with_current_ones() {
    trip_and_recover_together("29c3c7d", WITHOUT_OLD_AGENTS);
}

#[test]
#[ignore = "needs the agent of release acdfae3"]
fn agents_of_older_release_acdfae3_trip_and_recover_with_current_ones() {
    trip_and_recover_together("acdfae3", WITHOUT_OLD_AGENTS);
}

#[test]
#[ignore = "needs the agent of release bae63d9"]
fn agents_of_older_release_bae63d9_trip_and_recover_with_current_ones() {
    trip_and_recover_together("bae63d9", "4 of 4 hosts");
}

#[test]
#[ignore = "needs the agent of release 2753efd7"]
fn agents_of_older_release_2753efd7_trip_and_recover_with_current_ones() {
    trip_and_recover_together("2753efd7", "4 of 4 hosts");
}

#[test]
#[ignore = "needs the agent of release 0ac7a7f3"]
fn agents_of_older_release_0ac7a7f3_trip_and_recover_with_current_ones() {
    trip_and_recover_together("0ac7a7f3", "4 of 4 hosts");
}

#[test]
#[ignore = "needs the agent of release b1b8f11b"]
fn agents_of_older_release_b1b8f11b_trip_and_recover_with_current_ones() {
    trip_and_recover_together("b1b8f11b", "4 of 4 hosts");
}

#[test]
#[ignore = "needs the agent of release 89f9ba80"]
fn agents_of_older_release_89f9ba80_trip_and_recover_with_current_ones() {
    trip_and_recover_together("89f9ba80", "4 of 4 hosts");
}

#[test]
#[ignore = "needs the agent of release 154ee41a"]
fn agents_of_older_release_154ee41a_trip_and_recover_with_current_ones() {
    trip_and_recover_together("154ee41a", "4 of 4 hosts");
}

#[test]
#[ignore = "needs the agent of release 6eb014f8"]
fn agents_of_6eb014f8_trip_and_recover_with_current_ones() {
    trip_and_recover_together("6eb014f8", "4 of 4 hosts");
}

#[test]
#[ignore = "needs the released agents"]
fn override_falls_back_to_the_binary_protocol_of_an_older_release() {
    for commit in ["acdfae3", "bae63d9"] {
        let agent = member("old", None, &[], "").run_by(&released(commit)).start();
        agent.ctl(&["force-open", "pay", "--cluster"]).well();
        assert_eq!(agent.service("pay").state, State::ForcedOpen, "{commit}");
    }
}

fn trip_and_recover_together(commit: &str, coverage: &str) {
    let before = released(commit);
    let folder = Folder::new();
    let ring = keyring(&folder, "ring");
    let mut agents: Vec<Agent> = Vec::new();
    for node in ["old-a", "new-a", "old-b", "new-b"] {
        let seeds: Vec<SocketAddr> = agents.first().map(Agent::gossip_address).into_iter().collect();
        let plan = member(node, Some(&ring), &seeds, POLICY);
        agents.push(if node.starts_with("old") { plan.run_by(&before) } else { plan }.start());
    }
    wait_for("all to see each other", || agents.iter().all(|agent| agent.members().len() == 4).then_some(()));

    for _ in 0..20 {
        call(&agents[..1], "false");
        call(&agents[1..], "true");
    }
    assert_eq!(cluster_trips(&agents), [None; 4], "one host in trouble opens nothing for anybody");

    let opened = wait_for("all to reject a dead service", || {
        call(&agents, "false");
        let opened = cluster_trips(&agents);
        opened.iter().all(Option::is_some).then_some(opened)
    });
    assert_eq!(opened, [Some(1); 4], "one cluster trip for all");
    wait_for(&format!("a view of {coverage} in which all are affected"), || {
        let view = agents[1].cluster_view();
        (view.coverage.describe() == coverage && view.services[0].affected == 4).then_some(())
    });
    assert!(agents[0].ctl(&["top"]).well().out.contains("down"), "an old agent has its own status");
    // Release 29c3c7d keeps no history.
    let (askers, answered) = if commit == "29c3c7d" { (&agents[1..2], 2) } else { (&agents[..2], 4) };
    for agent in askers {
        let report = wait_for("all that keep a history to answer", || {
            Some(agent.ctl(&["--format", "json", "report"]).well().json())
                .filter(|report| report["answered"] == answered)
        });
        assert_eq!(report["services"][1]["trips"], answered, "{report}");
        assert_eq!(report["services"][1]["calls"], report["services"][0]["calls"], "{report}");
    }

    wait_until("all to let calls through again", Duration::from_secs(60), || {
        call(&agents, "true");
        agents.iter().all(|agent| agent.service("pay").state == State::Closed).then_some(())
    });
    assert!(
        cluster_trips(&agents).iter().all(|number| number.is_none_or(|number| number == 1)),
        "no second cluster trip"
    );
}

#[test]
#[ignore = "needs the agent of release acdfae3"]
fn overrides_pass_between_agents_of_older_release_acdfae3_and_current_ones() {
    exchange_overrides("acdfae3");
}

#[test]
#[ignore = "needs the agent of release bae63d9"]
fn overrides_pass_between_agents_of_older_release_bae63d9_and_current_ones() {
    exchange_overrides("bae63d9");
}

#[test]
#[ignore = "needs the agent of release 2753efd7"]
fn overrides_pass_between_agents_of_older_release_2753efd7_and_current_ones() {
    exchange_overrides("2753efd7");
}

#[test]
#[ignore = "needs the agent of release 0ac7a7f3"]
fn overrides_pass_between_agents_of_older_release_0ac7a7f3_and_current_ones() {
    exchange_overrides("0ac7a7f3");
}

#[test]
#[ignore = "needs the agent of release b1b8f11b"]
fn overrides_pass_between_agents_of_older_release_b1b8f11b_and_current_ones() {
    exchange_overrides("b1b8f11b");
}

#[test]
#[ignore = "needs the agent of release 89f9ba80"]
fn overrides_pass_between_agents_of_older_release_89f9ba80_and_current_ones() {
    exchange_overrides("89f9ba80");
}

#[test]
#[ignore = "needs the agent of release 154ee41a"]
fn overrides_pass_between_agents_of_older_release_154ee41a_and_current_ones() {
    exchange_overrides("154ee41a");
}

#[test]
#[ignore = "needs the agent of release 6eb014f8"]
fn overrides_pass_between_agents_of_6eb014f8_and_current_ones() {
    exchange_overrides("6eb014f8");
}

#[test]
#[ignore = "needs the agent of release bae63d9"]
fn an_agent_of_older_release_bae63d9_carries_namespaces_apart_from_its_own_services() {
    let old = member("old", None, &[], "").run_by(&released("bae63d9")).start();
    let mut new = member("new", None, &[old.gossip_address()], "").start();
    wait_for("both to see each other", || (old.members().len() == 2 && new.members().len() == 2).then_some(()));
    new.ctl(&["force-open", "test*pay", "--cluster"]).well();
    new.report(&["test*mail", "mail"], &CallReport::failure("connect"), 10);
    wait_for("the old agent to have the override and both reports", || {
        (old.status_with_peers().services.len() == 3).then_some(())
    });
    old.ctl(&["run", "pay", "--", "true"]).well();
    let view = wait_for("both to answer", || Some(new.cluster_view()).filter(|view| view.coverage.answered == 2));
    assert!(view.services.iter().all(|of| of.service.is_ascii()), "{view:?}");
    wait_for("both histories", || {
        (new.ctl(&["--format", "json", "incidents", "test*pay"]).well().json()["answered"] == 2).then_some(())
    });
    new.kill();
    let late = member("late", None, &[old.gossip_address()], "").start();
    wait_for("the override to arrive", || (late.service("test*pay").state == State::ForcedOpen).then_some(()));
}

#[test]
#[ignore = "needs the agent of release b1b8f11b"]
fn an_agent_of_older_release_b1b8f11b_applies_a_recursive_override_to_the_service_alone() {
    let old = member("old", None, &[], "").run_by(&released("b1b8f11b")).start();
    let new = member("new", None, &[old.gossip_address()], "").start();
    wait_for("both to see each other", || (old.members().len() == 2 && new.members().len() == 2).then_some(()));
    let refused = old.ctl(&["disable", "pay", "--recursive"]);
    assert!(refused.code != 0 && refused.err.contains("too old for --recursive"), "{refused:?}");
    let reaches = |agent: &Agent, name: &str, state| {
        agent.report(&[name], &CallReport::success(), 1);
        wait_for("it to follow", || (agent.service(name).state == state).then_some(()));
    };
    let answer = new.ctl(&["--format", "json", "disable", "pay", "--recursive", "--cluster"]).well().json();
    assert_eq!(answer["unconfirmed"][0], "old", "{answer}");
    reaches(&old, "pay", State::Disabled);
    let late = member("late", None, &[old.gossip_address()], "").start();
    [&new, &late].into_iter().for_each(|agent| reaches(agent, "pay/card", State::Disabled));
    old.ctl(&["force-close", "pay", "--cluster"]).well();
    [&new, &late].into_iter().for_each(|agent| reaches(agent, "pay/card", State::Closed));
}

fn exchange_overrides(commit: &str) {
    let old = member("old", None, &[], "").run_by(&released(commit)).start();
    let new = member("new", None, &[old.gossip_address()], "").start();
    let all_are = |agents: &[&Agent], state| {
        wait_for("all to follow", || agents.iter().all(|agent| agent.service("pay").state == state).then_some(()));
    };
    let steps = [
        (&old, "force-open", State::ForcedOpen),
        (&old, "disable", State::Disabled),
        (&new, "metrics-only", State::MetricsOnly),
        (&old, "force-close", State::Closed),
        (&new, "force-open", State::ForcedOpen),
    ];
    for (agent, verb, state) in steps {
        agent.ctl(&[verb, "pay", "--cluster", "--reason", "upgrade"]).well();
        all_are(&[&old, &new], state);
    }
    let late_old = member("late-old", None, &[new.gossip_address()], "").run_by(&released(commit)).start();
    let late_new = member("late-new", None, &[old.gossip_address()], "").start();
    all_are(&[&late_old, &late_new], State::ForcedOpen);
    late_new.ctl(&["disable", "pay", "--cluster", "--for", "5s"]).well();
    all_are(&[&old, &new, &late_old], State::Disabled);
    all_are(&[&old, &new, &late_old, &late_new], State::Closed);
}
