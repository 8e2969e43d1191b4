//! A cluster-wide override is applied and lifted on all hosts, including those that start later.

use breaker_client::wire::{Presence, ServiceStatus, State};
use breaker_tests::harness::{Agent, Cluster, member, policy, wait_for};
use rustix::process::Signal;

fn is(agent: &Agent, service: &str, state: State) -> Option<ServiceStatus> {
    Some(agent.service(service)).filter(|service| service.state == state)
}

#[test]
fn cluster_override_reaches_new_hosts_and_outlives_its_origin() {
    let mut cluster = Cluster::start(3, &policy("failure_threshold: 5"));
    let said = cluster.agents[0].ctl(&["force-open", "pay", "--cluster", "--for", "1h", "--reason", "deploy"]).well();
    assert!(
        said.out.starts_with("pay is forced open cluster-wide for 1h: all calls are rejected.\nApplied on "),
        "{}",
        said.out
    );
    for agent in &cluster.agents {
        let held =
            wait_for("all to reject it", || is(agent, "pay", State::ForcedOpen)).operator.expect("it is an operator's");
        assert!(held.reason.expect("why").contains("deploy (cluster-wide, from a)"));
        assert!(held.ends_in_ms.is_some_and(|ms| (3_500_000..=3_600_000).contains(&ms)), "{:?}", held.ends_in_ms);
    }

    // A local override affects only that host.
    cluster.agents[2].ctl(&["force-close", "pay"]).well();
    assert!(is(&cluster.agents[1], "pay", State::ForcedOpen).is_some());

    let seed = cluster.agents[1].gossip_address();
    cluster.agents[0].signal(Signal::TERM);
    cluster.agents[0].wait_end();
    let late = member("late", Some(&cluster.ring), &[seed], &policy("failure_threshold: 5")).start();
    wait_for("the newcomer to reject it", || is(&late, "pay", State::ForcedOpen));
    assert!(is(&cluster.agents[2], "pay", State::Closed).is_some(), "it was followed once");
    let up_ms = late.status().agent.up_ms;
    let status = late.ctl(&["status", "pay", "--format", "json"]).well().json();
    assert!(
        status["services"][0]["health"]["lasted_ms"].as_u64() > Some(up_ms),
        "it is older than the agent: {status}"
    );

    late.ctl(&["force-close", "pay", "--cluster"]).well();
    for agent in [&cluster.agents[1], &cluster.agents[2], &late] {
        wait_for("all to let it go", || is(agent, "pay", State::Closed));
    }
}

#[test]
fn an_override_that_callers_bypass_raises_a_notice() {
    let agent = Agent::alone("services: {pay: {circuit_breaker: {shared: true}}}");
    let is_raised = || agent.notices().iter().any(|notice| notice.code == "override_bypassed");
    for service in ["pay", "shop*mail", "shop*pay"] {
        agent.ctl(&["force-open", service]).well();
    }
    wait_for("the notice", || is_raised().then_some(()));
    agent.ctl(&["force-close", "shop*pay"]).well();
    wait_for("its end", || (!is_raised()).then_some(()));
}

#[test]
fn a_host_that_only_listens_does_not_follow() {
    let first = member("a", None, &[], "").start();
    let second = member("b", None, &[first.gossip_address()], "cluster: {authority: advisory}").start();
    let third = member("c", None, &[first.gossip_address()], "").start();
    wait_for("all to see each other", || (second.members().len() == 3 && third.members().len() == 3).then_some(()));
    first.ctl(&["disable", "pay", "--cluster"]).well();
    wait_for("the third to follow", || is(&third, "pay", State::Disabled));
    assert_eq!(second.service("pay").state, State::Closed);
    second.ctl(&["metrics-only", "pay", "--cluster"]).well();
    wait_for("the others to follow the newer word", || {
        is(&third, "pay", State::MetricsOnly).and(is(&first, "pay", State::MetricsOnly))
    });
}

#[test]
fn answer_counts_hosts_and_restarted_host_does_not_restore_revoked_override() {
    let mut cluster = Cluster::start(3, "");
    let mut absent = cluster.agents.pop().expect("there are three");
    let first = &cluster.agents[0];
    // On a busy machine a confirmation can be late. Every host that the answer counts must have the new state.
    let command = |verb: &str, state: State, peers: &[(&str, &Agent)]| {
        let answer = first.ctl(&["--format", "json", verb, "pay", "--cluster"]).well().json();
        let unconfirmed = answer["unconfirmed"].as_array().unwrap().clone();
        assert!(answer["hosts"] == 3 && answer["applied"] == 3 - unconfirmed.len(), "{answer}");
        for &(name, peer) in peers {
            assert!(unconfirmed.contains(&name.into()) || is(peer, "pay", state).is_some(), "{answer}");
            wait_for("the peer to follow", || is(peer, "pay", state));
        }
        unconfirmed
    };
    command("force-open", State::ForcedOpen, &[("b", &cluster.agents[1]), ("c", &absent)]);
    absent.signal(Signal::STOP);
    wait_for("it to be missed", || {
        first.members().iter().any(|member| member.presence == Presence::Silent).then_some(())
    });
    absent.kill();
    assert!(command("force-close", State::Closed, &[("b", &cluster.agents[1])]).contains(&"c".into()));

    absent.start_again();
    wait_for("it to follow", || is(&absent, "pay", State::Closed));
    assert!(cluster.agents.iter().all(|agent| is(agent, "pay", State::Closed).is_some()));
    let events = first.ctl(&["events", "pay"]).well().out;
    assert_eq!(events.lines().count(), 2, "it was opened and closed once: {events}");
}
