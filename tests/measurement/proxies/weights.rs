//! An instance becomes 65 times slower, or fails. Its share of the calls follows, and no call is rejected.
//!
//! `agent/src/driver/tests/proxies/weights.rs` has these rules in virtual time.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use breaker_tests::harness::wait_for;
use breaker_tests::proxies::{
    Backend, Ground, ProxyAddresses, changed, envoy_of_three, envoy_with, haproxy_of_three, haproxy_with, printed,
};

const USUAL_MS: u64 = 5;

/// The agent's defaults for all that judges latency, and a short wait.
const POLICY: &str =
    "instance_weights: on, adaptive_concurrency: on, sliding_window: {size: 10s}, recovery_timeout: 1s";

#[test]
fn haproxy_lowers_the_weight_of_a_slow_instance() {
    check(haproxy_with, |third| haproxy_of_three(third, "roundrobin"), 2);
}

#[test]
fn haproxy_drains_a_slow_instance_under_leastconn() {
    check(haproxy_with, |third| haproxy_of_three(third, "leastconn"), 0);
}

#[test]
fn haproxy_keeps_one_of_two_drained_under_leastconn_while_it_fails() {
    let [healthy, failing] = backends();
    let config = changed(&printed("haproxy.md"), "    server 10.0.0.5", "    balance leastconn\n    server 10.0.0.5");
    let instances = [healthy.address, failing.address];
    let ground = Ground::with_keys(POLICY, |addresses| haproxy_with(&addresses.before(instances), &config));
    let share = || {
        let before = failing.calls();
        for _ in 0..20 {
            ground.call();
            sleep(Duration::from_millis(50));
        }
        failing.calls() - before
    };
    wait_for("both instances to get calls", || (0..3).all(|_| share() >= 5).then_some(()));
    failing.fail_every(1);
    wait_for("the instance to lose its share", || (share() == 0).then_some(()));
    assert_eq!([(); 6].map(|()| share()), [0; 6]);
}

#[test]
fn envoy_ejects_a_slow_instance_if_the_policy_says_so() {
    check(envoy_with, envoy_of_three, 2);
}

#[test]
fn envoy_keeps_a_slow_instance_by_default() {
    let [first, second, third] = backends();
    let (instances, config) = ([first.address, second.address], envoy_of_three(third.address));
    let ground = Ground::with_keys(POLICY, |addresses| envoy_with(&addresses.before(instances), &config));
    wait_for("all instances to get calls", || (third.calls_of_sixty(ground.address) >= 18).then_some(()));
    third.delay_ms(65 * USUAL_MS);
    let shares = [(); 15].map(|()| third.calls_of_sixty(ground.address));
    assert!(shares.iter().all(|share| *share >= 18), "{shares:?}");
}

fn check(proxy: fn(&ProxyAddresses, &str) -> Command, config_with: fn(SocketAddr) -> String, trickle: u64) {
    let [first, second, third] = backends();
    let (instances, config) = ([first.address, second.address], config_with(third.address));
    let keys = format!("{POLICY}, eject_slow_instances: on");
    let ground = Ground::with_keys(&keys, |addresses| proxy(&addresses.before(instances), &config));
    let share = || third.calls_of_sixty(ground.address);
    wait_for("enough calls for HAProxy's average to lag", || (share() >= 18 && third.calls() > 600).then_some(()));
    third.delay_ms(65 * USUAL_MS);
    wait_for("the instance to lose its share", || (0..3).all(|_| share() <= trickle).then_some(()));
    third.delay_ms(USUAL_MS);
    wait_for("the instance to regain its share", || (share() >= 18).then_some(()));
}

fn backends<const N: usize>() -> [Arc<Backend>; N] {
    let backends = [(); N].map(|()| Backend::start());
    backends.iter().for_each(|backend| backend.delay_ms(USUAL_MS));
    backends
}
