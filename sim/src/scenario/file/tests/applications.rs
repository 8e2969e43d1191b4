//! Applications with worker pools.

use super::{faults_of, good};

fn with(applications: &str) -> String {
    let services = "{a: {capacity: 9/s}, b: {capacity: 9/s}, db-1..db-33: {capacity: 9/s}}";
    format!("name: a\nduration: 1s\nhosts: 6\nservices: {services}\napplications: {{{applications}}}")
}

#[test]
fn demand_follows_the_calls_in_whatever_order_they_are_written() {
    let scenario = good(&with(
        "a: {hosts: 2, workers: 1, calls: [{service: b, share: 25%}]}, \
         web: {hosts: h0..h3, workers: 1, users: {rate: 10/s}, calls: [{service: a, share: 50%, fan_out: 3}]}",
    ));
    assert_eq!((scenario.demand("a"), scenario.demand("b")), (60.0, 15.0));
    assert_eq!(scenario.callers[1].hosts, [4, 5]);
}

#[test]
fn the_rate_of_a_call_stays_when_that_of_the_users_changes() {
    for users in [5, 50] {
        let web = format!("web: {{workers: 1, users: {{rate: {users}/s}}, calls: [{{service: a, rate: 5/s}}]}}");
        assert_eq!(good(&with(&web)).demand("a"), 30.0);
    }
}

#[test]
fn an_invalid_application_has_one_error_that_says_what_to_write() {
    let many: Vec<_> = (1..=33).map(|number| format!("db-{number}: {{workers: 1}}")).collect();
    for (applications, expected) in [
        ("a: {}", "expected the key workers"),
        ("a: {workers: 0}", "expected a whole number from 1 to"),
        ("web: {workers: 1}", "expected the key users, or a service named 'web'"),
        ("web: {workers: 1, users: {}}", "expected the key rate"),
        ("a: {workers: 1, calls: b}", "expected a list of calls"),
        ("a: {workers: 1, calls: [{service: c}]}", "there is no service 'c'"),
        ("a: {workers: 1, calls: [{service: b, share: 0%}]}", "expected a percentage above 0%"),
        ("a: {workers: 1, calls: [{service: b, rate: 1/s}]}", "expected share: only an application that has users"),
        ("web: {workers: 1, users: {rate: 2/s}, calls: [{service: b, rate: 3/s}]}", "at most the users' rate of 2/s"),
        ("web: {workers: 1, users: {rate: 2/s}, calls: [{service: b, rate: 1/s, share: 5%}]}", "either share or rate"),
        ("a: {workers: 1, calls: [{service: db-1..db-33}]}", "expected at most 32 calls"),
        ("a: {workers: 1}, b: {workers: 1, calls: [{service: a}, {service: b}]}", "the calls of 'b' lead back to it"),
        (&many.join(", "), "expected at most 32 applications"),
    ] {
        let faults = faults_of(&with(applications));
        assert!(faults.len() == 1 && faults[0].contains(expected), "{faults:?}");
    }
}
