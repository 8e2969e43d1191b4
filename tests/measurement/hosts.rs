//! How soon a host rejects calls to a service that has failed only for its peers. Namespaces need root and iproute2.

use breaker_tests::harness::{Ground, Timing};

#[path = "../system/hosts/scenarios.rs"]
mod scenarios;

#[test]
fn host_without_calls_trips_on_loopback() {
    Timing::assert_all(scenarios::host_without_calls_trips_with_its_peers(Ground::Loopback));
}

#[test]
fn host_without_calls_trips_in_namespaces() {
    Timing::assert_all(scenarios::host_without_calls_trips_with_its_peers(Ground::Namespaces));
}

#[test]
fn restarted_host_rejects_again_on_loopback() {
    Timing::assert_all(scenarios::host_restarted_in_an_outage_rejects_again_without_a_failed_call(Ground::Loopback));
}

#[test]
fn restarted_host_rejects_again_in_namespaces() {
    Timing::assert_all(scenarios::host_restarted_in_an_outage_rejects_again_without_a_failed_call(Ground::Namespaces));
}
