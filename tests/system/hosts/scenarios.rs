//! Outages on three hosts. The measurements share them, and also assert their bounds on time.

use std::time::{Duration, Instant};

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, Ground, Hosts, INTERVAL, Impairment, Timing, Web, policy, wait_for};

/// Failures in a row that trip a host's own breaker, in these tests.
const ROW: usize = 4;

/// Returns a configuration in which local breakers trip after [`ROW`] failures. A cluster trip sends its first probe
/// after `recovery_timeout`, less a jitter of at most half.
pub(crate) fn config(recovery_timeout: &str) -> String {
    let policy = policy(&format!("failure_threshold: {ROW}, recovery_timeout: 10m, success_threshold: 2, ramp: off"));
    format!("cluster: {{recovery_timeout: {recovery_timeout}}}\n{policy}")
}

/// The first two hosts call the service. It dies, and their calls fail until they are rejected.
pub(crate) fn callers_trip(hosts: &Hosts, web: &mut Web) {
    for host in [0, 1] {
        assert_eq!(hosts.call(host, "shop", web).well().out, "well\n");
    }
    web.stop();
    let codes: Vec<i32> = (0..=ROW).map(|_| hosts.call(0, "shop", web).code).collect();
    assert_eq!(codes, [7, 7, 7, 7, 75], "refused connections, and then a rejection");
    assert_eq!(hosts.call(1, "shop", web).code, 7, "one host that fails opens nothing elsewhere");
    // The cluster may trip before this host does, and then allows probes.
    wait_for("the second host to reject calls", || match hosts.call(1, "shop", web).code {
        7 => None,
        75 => Some(()),
        other => panic!("neither refused nor rejected: {other}"),
    });
}

/// Peers that say of a service that it is not closed for them.
pub(crate) fn peers(agent: &Agent, service: &str) -> Vec<String> {
    let told = agent.service(service).peers.into_iter().filter(|digest| digest.state != State::Closed);
    let mut nodes: Vec<String> = told.map(|digest| digest.node).collect();
    nodes.sort();
    nodes
}

/// Nobody need call a service to know that it is dead, and knowing takes moments. The time is what a command line on a
/// busy machine with two cores takes to see it; the agents need a few milliseconds.
const SECONDS: Duration = Duration::from_secs(5);

pub(crate) fn host_without_calls_trips_with_its_peers(ground: Ground) -> [Timing; 1] {
    let hosts = Hosts::start(ground, &config("10m"));
    hosts.suffer(Impairment { delay_ms: 2, loss_percent: 5 });
    let (mut web, third) = (hosts.web(), &hosts.agents[2]);
    callers_trip(&hosts, &mut web);
    let tripped = Instant::now();
    let told = wait_for("the third host to hear of both callers", || {
        let told = peers(third, "shop");
        (told.len() == 2).then_some(told)
    });
    assert_eq!(told, ["a", "b"]);
    let rejected = wait_for("the third host to reject calls", || {
        let asked = third.ctl(&["--format", "json", "check", "shop"]);
        (asked.code == 10).then_some(asked)
    });
    let took = tripped.elapsed();
    assert_eq!(rejected.json()["rejection"]["evidence"], "hearsay", "peers are all it knows of it: {rejected:?}");
    assert_eq!(third.service("shop").state, State::Open);
    let shown = third.ctl(&["status", "shop", "--peers"]).well().out;
    for node in ["a ", "b "] {
        assert!(shown.lines().any(|line| line.starts_with(node) && line.contains("open")), "{shown}");
    }
    assert_eq!(hosts.call(2, "shop", &web).code, 75, "not one failed call of its own");
    assert_eq!(third.service("shop").window.failed, 0);

    [Timing { step: "the third host's rejection", took, limit: SECONDS }]
}

/// Promised are 3 s and two intervals, each a tenth longer by chance, from when the agent is ready; a process for each
/// look at it may add to that on a busy machine.
const PROMISED: Duration = Duration::from_millis(3_000 + INTERVAL.as_millis() as u64 * 22 / 10);
const MACHINE: Duration = Duration::from_secs(1);

pub(crate) fn host_restarted_in_an_outage_rejects_again_without_a_failed_call(ground: Ground) -> [Timing; 1] {
    let mut hosts = Hosts::start(ground, &config("10m"));
    let mut web = hosts.web();
    // A caller, too, so that most of the callers are in the cluster trip when one of them comes back.
    assert_eq!(hosts.call(2, "shop", &web).well().out, "well\n");
    callers_trip(&hosts, &mut web);
    for agent in &hosts.agents {
        wait_for("the cluster trip", || (agent.ctl(&["check", "shop"]).code == 10).then_some(()));
    }
    let former = hosts.agents[0].status().agent.incarnation;
    hosts.agents[0].kill();
    hosts.agents[0].start_again();
    let agent = &hosts.agents[0];
    let restarted = Instant::now();
    wait_for("it to reject calls again", || (agent.ctl(&["check", "shop"]).code == 10).then_some(()));
    let took = restarted.elapsed();
    assert!(agent.status().agent.incarnation > former);
    let rejected = agent.ctl(&["--format", "json", "check", "shop"]);
    assert_eq!(rejected.json()["rejection"]["evidence"], "hearsay", "{rejected:?}");
    assert_eq!(agent.service("shop").window.total, 0, "no call of its own in this life");
    assert_eq!(hosts.call(0, "shop", &web).code, 75);
    [Timing { step: "the first rejection", took, limit: PROMISED + MACHINE }]
}
