//! Scenarios with several pools.

use std::time::Duration;

use super::{at_size, faults_of, good};

fn fleet(pools: &str) -> String {
    format!(
        "name: test\nduration: 60s\npools: {pools}\nlink: {{between_zones: 1ms, between_pools: 40ms}}\n\
         services:\n  pay: {{capacity: 100/s}}\ncallers:\n  - {{service: pay, rate: 10/s}}\n"
    )
}

const TWO: &str = "{eu: {hosts: 4}, us: {zones: {us-a: 2, us-b: 2}, gateways: 3, services: [pay]}}";

#[test]
fn pools_divide_the_hosts_and_their_first_hosts_are_gateways() {
    let scenario = good(&fleet(TWO));
    assert_eq!([0, 3, 4, 7].map(|host| scenario.cluster_of(host)), [0..4, 0..4, 4..8, 4..8]);
    assert_eq!(Vec::from_iter(scenario.topology.gateways()), [0, 1, 4, 5, 6]);
    assert_eq!(at_size(&fleet(TWO), 16).unwrap().cluster_of(15), 8..16);
}

#[test]
fn latency_depends_on_the_zones_and_pools_of_hosts_and_services() {
    let scenario = good(&fleet(TWO));
    let (places, service) = (scenario.places(), 8);
    let pairs = [(0, 1), (4, 5), (4, 6), (0, 4), (0, service), (7, service)];
    let distances = pairs.map(|(from, to)| scenario.topology.distance(&places[from], &places[to]));
    assert_eq!(distances, [0, 0, 1, 40, 40, 0].map(Duration::from_millis));
}

#[test]
fn an_invalid_pool_is_refused_with_the_cause() {
    for (pools, cause) in [
        ("{eu: {gateways: 1}}", "expected either the key hosts or zones"),
        ("{eu: {hosts: 2}, us: {zones: {eu: 2}}}", "that no other pool, zone or host has"),
        ("{eu: {zones: {a: 300, b: 300}}}", "expected at most 500 hosts in a pool, got 600 in eu"),
        ("{eu: {hosts: 2, services: [mail]}}", "mail"),
    ] {
        let faults = faults_of(&fleet(pools));
        assert!(faults.iter().any(|fault| fault.contains(cause)), "{pools}: {faults:?}");
    }
}
