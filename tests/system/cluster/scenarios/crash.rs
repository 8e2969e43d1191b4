//! Agents are killed: a restart replaces what was known of one, and the last one works alone.

use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, Cluster, INTERVAL, Timing, policy, wait_for};

/// Ten intervals are what is promised; each may be a tenth longer by chance.
const TEN_INTERVALS: Duration = INTERVAL.saturating_mul(11);

/// What starting the process and asking three agents time and again, a process each time, may add on a busy machine
/// with two cores.
const MACHINE: Duration = Duration::from_secs(2);

/// Opens the breaker of a service.
fn trip(agent: &Agent, service: &str) {
    assert_eq!(agent.ctl(&["run", service, "--", "false"]).code, 1);
    assert_eq!(agent.service(service).state, State::Open);
}

/// Which agents speak of a service, as one shows it.
fn speakers(agent: &Agent, service: &str) -> Vec<String> {
    let mut speakers: Vec<String> = agent.service(service).peers.into_iter().map(|digest| digest.node).collect();
    speakers.sort();
    speakers
}

pub(crate) fn restart_replaces_the_previous_incarnation() -> [Timing; 1] {
    let mut cluster = Cluster::start(3, &policy("failure_threshold: 1, recovery_timeout: 10m"));
    trip(&cluster.agents[0], "shop");
    trip(&cluster.agents[1], "cart");
    let knows_both = |agent: &Agent| speakers(agent, "shop") == ["a"] && speakers(agent, "cart") == ["b"];
    wait_for("the third to hear of both", || knows_both(&cluster.agents[2]).then_some(()));
    let former = cluster.agents[1].status().agent.incarnation;

    cluster.agents[1].kill();
    assert_eq!(speakers(&cluster.agents[2], "cart"), ["b"], "one that was just heard is not forgotten at once");
    cluster.agents[1].start_again();
    let is_right = || {
        let [a, b, c] = &cluster.agents[..] else { panic!("there are three") };
        let old_is_gone = [a, c].iter().all(|agent| speakers(agent, "cart").is_empty());
        cluster.is_whole() && old_is_gone && speakers(b, "shop") == ["a"] && speakers(c, "shop") == ["a"]
    };
    let restarted = Instant::now();
    wait_for("membership and digests to be right", || is_right().then_some(()));
    let took = restarted.elapsed();

    let [a, b, c] = &cluster.agents[..] else { panic!("there are three") };
    let own = b.status().agent.incarnation;
    assert!(own > former, "{own} after {former}");
    for agent in [a, c] {
        let members = agent.members();
        let seen: Vec<_> =
            members.iter().filter(|member| member.node == "b").map(|member| member.incarnation).collect();
        assert_eq!(seen, [own], "one life of it is known: {members:?}");
    }
    assert_eq!((b.service("cart").state, b.service("cart").window.total), (State::Closed, 0), "it begins anew");

    // Ten more exchanges with each of the others bring nothing back.
    let heard = |agent: &Agent| agent.counter("seal_accepted");
    let before = [heard(a), heard(c)];
    wait_for("more gossip", || {
        assert!([a, c].iter().all(|agent| speakers(agent, "cart").is_empty()), "an old digest is back");
        (heard(a) >= before[0] + 40 && heard(c) >= before[1] + 40).then_some(())
    });
    wait_for("membership and digests to be right still", || is_right().then_some(()));
    assert_eq!(b.status().agent.incarnation, own, "nobody claimed its name, so it did not have to rise");
    assert_eq!(a.counter("gossip_deaths") + b.counter("gossip_deaths") + c.counter("gossip_deaths"), 0);
    [Timing { step: "convergence", took, limit: TEN_INTERVALS + MACHINE }]
}

pub(crate) fn breaker_works_after_all_peers_are_lost() -> [Timing; 1] {
    let mut cluster =
        Cluster::start(3, &policy("failure_threshold: 2, recovery_timeout: 10m, success_threshold: 1, ramp: off"));
    for lost in &mut cluster.agents[1..] {
        lost.kill();
    }
    let agent = &cluster.agents[0];
    let mut client = agent.connect();
    let slowest = wait_for("the loss to be noticed", || {
        let slowest = (0..50).map(|_| client.call("well")).max();
        let silent =
            agent.members().iter().filter(|member| member.presence == breaker_client::wire::Presence::Silent).count();
        if silent == 2 { slowest } else { None }
    });
    for _ in 0..2 {
        assert_eq!(agent.ctl(&["run", "shop", "--", "false"]).code, 1);
    }
    assert_eq!(agent.ctl(&["run", "shop", "--", "true"]).code, 75);
    agent.end_open("shop");
    wait_for("a probe", || (agent.ctl(&["run", "shop", "--", "true"]).code == 0).then_some(()));
    assert_eq!(agent.service("shop").state, State::Closed);
    assert!(agent.ctl(&["status"]).well().out.contains("gossip running"));
    [Timing { step: "the slowest call", took: slowest, limit: Duration::from_millis(500) }]
}
