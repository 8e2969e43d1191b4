//! Several hosts, each with an address and an agent of its own, a real service between them, and a network that breaks.
//!
//! When some hosts detect an outage, all reject calls. This is tested as users run it, with real processes on real
//! addresses, and again on loopback. Figures and odd cases belong to the simulator.

/// Runs each of these functions as two tests: on loopback, and in network namespaces. A `timed` one returns its
/// timings, which the test in namespaces and a benchmark on loopback assert.
macro_rules! on_each_ground {
    (timed $test:ident) => {
        mod $test {
            use breaker_tests::harness::{Ground, Timing};

            fn on_loopback() -> impl IntoIterator<Item = Timing> {
                super::$test(Ground::Loopback)
            }

            breaker_tests::timed!(on_loopback);

            #[test]
            #[ignore = "needs root and iproute2"]
            fn in_namespaces() {
                super::$test(Ground::Namespaces).into_iter().for_each(Timing::assert_within_limit);
            }
        }
    };
    ($($test:ident),+ $(,)?) => {$(
        mod $test {
            use breaker_tests::harness::Ground;

            #[test]
            fn on_loopback() {
                super::$test(Ground::Loopback);
            }

            #[test]
            #[ignore = "needs root and iproute2"]
            fn in_namespaces() {
                super::$test(Ground::Namespaces);
            }
        }
    )+};
}

mod fleet;
mod ground;
mod outage;
mod restart;

use breaker_client::wire::State;
use breaker_tests::harness::{Agent, Hosts, Web, policy, wait_for};

/// Failures in a row that trip a host's own breaker, in these tests.
const ROW: usize = 4;

/// Returns a configuration in which local breakers trip after [`ROW`] failures. A cluster trip sends its first probe
/// after `recovery_timeout`, less a jitter of at most half.
fn config(recovery_timeout: &str) -> String {
    let policy = policy(&format!("failure_threshold: {ROW}, recovery_timeout: 60s, success_threshold: 2, ramp: off"));
    format!("cluster: {{recovery_timeout: {recovery_timeout}}}\n{policy}")
}

/// The first two hosts call the service. It dies, and their calls fail until they are rejected.
fn callers_trip(hosts: &Hosts, web: &mut Web) {
    for host in [0, 1] {
        assert_eq!(hosts.call(host, "shop", web).well().out, "well\n");
    }
    web.stop();
    for host in [0, 1] {
        // One host that fails opens nothing elsewhere: the second's calls are its own until it has failed as often.
        let codes: Vec<i32> = (0..ROW).map(|_| hosts.call(host, "shop", web).code).collect();
        assert!(codes.iter().all(|code| *code == 7), "the status for a refused connection: {codes:?}");
        assert_eq!(hosts.call(host, "shop", web).code, 75, "rejected");
    }
}

/// Every host calls until the service is closed on all of them; then calls go through everywhere.
fn recover(hosts: &Hosts, web: &Web) {
    wait_for("all hosts to be closed", || {
        (0..hosts.agents.len()).for_each(|host| drop(hosts.call(host, "shop", web)));
        hosts.all("shop").iter().all(|service| service.state == State::Closed).then_some(())
    });
    for host in 0..hosts.agents.len() {
        assert_eq!(hosts.call(host, "shop", web).well().out, "well\n");
    }
}

/// Peers that say of a service that it is not closed for them.
fn peers(agent: &Agent, service: &str) -> Vec<String> {
    let told = agent.service(service).peers.into_iter().filter(|digest| digest.state != State::Closed);
    let mut nodes: Vec<String> = told.map(|digest| digest.node).collect();
    nodes.sort();
    nodes
}
