//! The proxy configurations that earlier releases printed keep working.

use breaker_tests::harness::wait_for;

use super::envoy::envoy_with;
use super::ground::{Ground, a_service_is_rejected_until_probes_succeed};
use super::haproxy::haproxy_with;
use super::nginx::nginx_with;

#[test]
#[ignore = "needs nginx"]
fn nginx_with_auth_request() {
    let ground = Ground::start(|addresses| nginx_with(addresses, include_str!("../../../data/acdfae3/nginx.conf")));
    a_service_is_rejected_until_probes_succeed(&ground, 503);
}

#[test]
#[ignore = "needs nginx"]
fn nginx_with_an_upstream_without_servers() {
    // Without retries, each call reaches the service once.
    let config = include_str!("../../../data/bae63d9/nginx.conf").replace(" http_500;", ";");
    a_service_is_rejected_until_probes_succeed(&Ground::start(|addresses| nginx_with(addresses, &config)), 503);
}

#[test]
#[ignore = "needs Envoy"]
fn envoy_without_runtime_discovery() {
    let ground = Ground::start(|addresses| envoy_with(addresses, include_str!("../../../data/acdfae3/envoy.yaml")));
    a_service_is_rejected_until_probes_succeed(&ground, 429);
}

#[test]
#[ignore = "needs nginx"]
fn nginx_of_2753efd7() {
    let config = include_str!("../../../data/2753efd7/nginx.conf").replace(" http_500;", ";");
    a_service_is_rejected_until_probes_succeed(&Ground::start(|addresses| nginx_with(addresses, &config)), 502);
}

#[test]
#[ignore = "needs Envoy"]
fn envoy_of_2753efd7() {
    let ground = Ground::start(|addresses| envoy_with(addresses, include_str!("../../../data/2753efd7/envoy.yaml")));
    a_service_is_rejected_until_probes_succeed(&ground, 429);
}

#[test]
#[ignore = "needs HAProxy"]
fn haproxy_of_2753efd7() {
    assert_haproxy_obeys(include_str!("../../../data/2753efd7/haproxy.cfg"));
}

#[test]
#[ignore = "needs nginx"]
fn nginx_of_0ac7a7f3() {
    let config = include_str!("../../../data/0ac7a7f3/nginx.conf").replace(" http_500;", ";");
    a_service_is_rejected_until_probes_succeed(&Ground::start(|addresses| nginx_with(addresses, &config)), 502);
}

#[test]
#[ignore = "needs Envoy"]
fn envoy_of_0ac7a7f3() {
    let ground = Ground::start(|addresses| envoy_with(addresses, include_str!("../../../data/0ac7a7f3/envoy.yaml")));
    a_service_is_rejected_until_probes_succeed(&ground, 429);
}

#[test]
#[ignore = "needs HAProxy"]
fn haproxy_of_0ac7a7f3() {
    assert_haproxy_obeys(include_str!("../../../data/0ac7a7f3/haproxy.cfg"));
}

#[test]
#[ignore = "needs HAProxy"]
fn haproxy_with_a_second_backend() {
    assert_haproxy_obeys(include_str!("../../../data/acdfae3/haproxy.cfg"));
}

fn assert_haproxy_obeys(config: &str) {
    let mut ground = Ground::start(|addresses| haproxy_with(addresses, config));
    ground.agent.ctl(&["force-open", "payments"]).well();
    wait_for("calls to be rejected", || (ground.call().status == 503).then_some(()));
    ground.agent.kill();
    wait_for("calls to be allowed", || (ground.call().status == 200).then_some(()));
}
