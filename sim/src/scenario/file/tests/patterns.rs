//! The patterns of callers, and faults for single hosts.

use std::time::Duration;

use super::{faults_of, good, what, wrong_fault};
use crate::plan::pattern::{Impatience, Pattern};
use crate::plan::{Down, FaultKind, HostEffect};

fn calling(keys: &str) -> String {
    format!(
        "name: a\nduration: 1s\nhosts: 2\nservices: {{p: {{capacity: 100%}}}}\ncallers: [{{service: p, rate: 1/s, {keys}}}]"
    )
}

#[test]
fn a_pattern_is_read_up_to_its_limits_and_counts_in_the_demand() {
    let keys = "fan_out: 100, cancel_siblings: on, nested: 1s, quiet_streams: 25%, impatient: {after: 499ms}";
    let scenario = good(&calling(keys));
    let expected = Pattern {
        wait: Duration::ZERO,
        workers: None,
        fan_out: 100,
        in_turn: 1,
        has_scope: false,
        cancels_siblings: true,
        nested: Some(Duration::from_secs(1)),
        quiet_streams: 0.25,
        impatient: Some(Impatience { share: 1.0, after: Duration::from_millis(499) }),
    };
    assert_eq!((scenario.callers[0].pattern, scenario.services["p"].capacity), (expected, 200.0));
    let pages = good(&calling("in_turn: 100, scope: on"));
    assert_eq!((pages.callers[0].pattern.has_scope, pages.services["p"].capacity), (true, 200.0));
    assert_eq!(good(&calling("nested: on")).callers[0].pattern.permits(), 2);
    assert_eq!(good(&calling("nested: off, cancel_siblings: off")).callers[0].pattern, Pattern::default());
}

#[test]
fn an_invalid_pattern_has_one_error_that_says_what_to_write() {
    for (keys, expected) in [
        ("in_turn: 101", "in_turn: expected a whole number from 1 to 100"),
        ("fan_out: 0", "fan_out: expected a whole number from 1 to 100"),
        ("fan_out: 101, cancel_siblings: on", "fan_out: expected a whole number from 1 to 100"),
        ("cancel_siblings: on", "cancel_siblings: expected a fan_out of 2 or more"),
        ("nested: 1001ms", "nested: expected on, off, or the delay before the inner call such as 20ms, up to 1s"),
        ("quiet_streams: 101%", "quiet_streams: expected a percentage from 0% to 100%"),
        ("impatient: {share: 50%}", "impatient: expected the key after"),
        ("impatient: {after: 500ms}", "impatient.after: expected a duration below the timeout of 500ms"),
    ] {
        let faults = faults_of(&calling(keys));
        assert!(faults.len() == 1 && faults[0].starts_with(&format!("callers.0.{expected}")), "{faults:?}");
    }
}

#[test]
fn errors_and_rate_limits_can_name_hosts() {
    let of = |effect| FaultKind::PerHost { service: "pay".to_owned(), hosts: vec![1, 2], caller: None, effect };
    let errors = what("service_errors: {service: pay, rate: 50%, hosts: h1..h2}, mode: hang");
    assert_eq!(errors, of(HostEffect::Errors { rate: 0.5, mode: Down::Hang }));
    let quota = what("rate_limit: {service: pay, to: 2/s, hosts: [h1, h2]}, retry_after: 3s");
    assert_eq!(quota, of(HostEffect::Quota { to: 2.0, retry_after: Some(Duration::from_secs(3)) }));
    assert!(wrong_fault("at: 1s, rate_limit: {service: pay, to: 2/s, hosts: h9}").contains("h9"));
}
