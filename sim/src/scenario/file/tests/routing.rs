//! Instances, failover and backoff.

use std::time::Duration;

use super::{faults_of, good};

fn with(service: &str, caller: &str) -> String {
    format!(
        "name: a\nduration: 1s\nhosts: 2\nservices: {{main: {{capacity: 200%, {service}}}, spare: {{capacity: 50/s}}}}\n\
         callers: [{{service: main, rate: 30/s, {caller}}}]\nfaults: [{{at: 0s, service_down: main}}]"
    )
}

#[test]
fn instances_share_the_demand_the_capacity_and_the_faults_of_their_service() {
    let scenario = good(&with("instances: [a, b, c]", "failover: spare"));
    assert_eq!(scenario.named_services(), ["main", "spare"]);
    assert_eq!((scenario.demand("main/b"), scenario.services["main/b"].capacity), (20.0, 40.0));
    assert_eq!((scenario.faults.len(), scenario.demand("spare")), (3, 0.0));
}

#[test]
fn an_instance_can_have_its_own_speed_and_distance() {
    let scenario = good(&with("latency: 20ms, instances: {b: {speed: 50%}, a: {}, c: {distance: 90ms}}", ""));
    let [a, b, c] = ["main/a", "main/b", "main/c"].map(|name| scenario.services[name]);
    assert_eq!([a, b, c].map(|it| (it.capacity, it.latency.as_millis())), [(40.0, 20), (20.0, 40), (40.0, 20)]);
    assert_eq!([a, c].map(|it| it.shape.distance), [Duration::ZERO, Duration::from_millis(90)]);
}

#[test]
fn only_a_choice_can_be_judged() {
    assert!(good(&(with("instances: 2", "choose: on") + "\ntwin: choice")).judges_choice);
    assert_eq!(faults_of(&(with("", "") + "\ntwin: choice")), ["twin: expected a caller with choose: on or in_order"]);
}

#[test]
fn an_invalid_route_has_one_error_that_says_what_to_write() {
    for (service, caller, expected) in [
        ("instances: [a]", "", "expected 2 to 64 instances"),
        ("instances: [a, a]", "", "'a' is listed twice"),
        ("instances: [a, b/c]", "", "expected a name without '/'"),
        ("instances: {a: {speed: 0%}, b: {}}", "", "expected a percentage from 10% to 1000%"),
        ("instances: {a: {size: 2}, b: {}}", "", "expected speed, distance, listed_from or listed_until"),
        ("", "choose: on", "expected instances of 'main' to choose from"),
        ("instances: 2", "choose: best", "expected on, in_order or off"),
        ("instances: 2", "repeatable: on", "expected choose: on or in_order"),
        ("", "failover: main", "expected another service than 'main'"),
        ("", "failover: spar", "there is no service 'spar'"),
        ("", "backoff: 1s", "expected retries of 1 or more"),
        ("", "retries: 1, backoff: 2s..1s", "expected the first and the longest wait"),
    ] {
        let faults = faults_of(&with(service, caller));
        assert!(faults.len() == 1 && faults[0].contains(expected), "{faults:?}");
    }
}
