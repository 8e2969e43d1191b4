//! Instances, failover and backoff.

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
fn an_invalid_route_has_one_error_that_says_what_to_write() {
    for (service, caller, expected) in [
        ("instances: [a]", "", "expected 2 to 64 instances"),
        ("instances: [a, a]", "", "'a' is listed twice"),
        ("instances: [a, b/c]", "", "expected a name without '/'"),
        ("", "choose: on", "expected instances of 'main' to choose from"),
        ("instances: 2", "choose: best", "expected on, in_order or off"),
        ("", "failover: main", "expected another service than 'main'"),
        ("", "failover: spar", "there is no service 'spar'"),
        ("", "backoff: 1s", "expected retries of 1 or more"),
        ("", "retries: 1, backoff: 2s..1s", "expected the first and the longest wait"),
    ] {
        let faults = faults_of(&with(service, caller));
        assert!(faults.len() == 1 && faults[0].contains(expected), "{faults:?}");
    }
}
