//! An instance that fails loses its share by its weight alone, and regains it. No call is rejected.

use std::net::SocketAddr;
use std::process::Command;

use breaker_tests::proxies::{
    Backend, Ground, ProxyAddresses, changed, envoy_of_three, envoy_with, haproxy_of_three, haproxy_with, printed,
    wait_paced, wait_until_haproxy_obeys,
};

/// No breaker trips.
const ONLY_WEIGHTS: &str = "instance_weights: on, failure_threshold: off, failure_criteria: {error_rate: off}";

#[test]
fn haproxy_lowers_the_weight_of_a_failing_instance() {
    check(haproxy_with, |sick| haproxy_of_three(sick, "roundrobin"));
}

#[test]
fn haproxy_drains_a_failing_instance_under_leastconn() {
    check(haproxy_with, |sick| {
        let config =
            changed(&printed("haproxy.md"), "    server 10.0.0.5", "    balance leastconn\n    server 10.0.0.5");
        changed(&config, "10.0.0.6:8080", &sick.to_string())
    });
}

#[test]
fn envoy_ejects_a_failing_instance() {
    check(envoy_with, envoy_of_three);
}

#[test]
fn haproxy_keeps_users_on_a_slow_instance_under_a_hash() {
    let [first, second, third] = [(); 3].map(|()| Backend::start());
    let config = haproxy_of_three(third.address, "url_param user\n    hash-type consistent");
    let instances = [first.address, second.address];
    let ground = Ground::with_keys(ONLY_WEIGHTS, |addresses| haproxy_with(&addresses.before(instances), &config));
    wait_until_haproxy_obeys(&ground.agent);
    third.delay_ms(325);
    let shares = [(); 20].map(|()| third.calls_of_sixty(ground.address));
    assert!(shares[0] > 0 && shares == [shares[0]; 20], "{shares:?}");
}

/// `config_with` adds the sick instance to the configuration.
fn check(proxy: fn(&ProxyAddresses, &str) -> Command, config_with: fn(SocketAddr) -> String) {
    let sick = Backend::start();
    let ground = Ground::with_keys(ONLY_WEIGHTS, |addresses| proxy(addresses, &config_with(sick.address)));
    // The instances take turns, so each gets at least two of these calls at its full weight.
    let share = || {
        let before = sick.calls();
        let statuses = [(); 6].map(|()| ground.call().status);
        assert!(statuses.iter().all(|status| [200, 500].contains(status)), "{statuses:?}");
        sick.calls() - before
    };
    let has_its_share = || (0..3).all(|_| share() >= 2).then_some(());
    wait_paced("the instance to get calls", has_its_share);
    sick.fail_every(1);
    wait_paced("the instance to lose its share", || (0..5).all(|_| share() == 0).then_some(()));
    sick.fail_every(0);
    wait_paced("the instance to regain its share", has_its_share);
}
