//! Which limits make an exception for a request that has begun.

use std::time::Duration;

use breaker_core::backlog::CallSource;
use breaker_core::calls::progress::Progress;
use breaker_core::outcome::{Call, Outcome};
use breaker_core::policy::Policy;
use breaker_core::registry::{Answer, Ask};
use breaker_core::services::permits::PermitId;

use crate::support::{CLIENT, Fixture};

const ENDPOINT: &str = "carrier/book";

fn ask(fixture: &mut Fixture, levels: u8, ago_s: u64) -> Option<PermitId> {
    let source = CallSource { progress: Progress { levels, ago: Duration::from_secs(ago_s) }, ..CallSource::default() };
    let ask = Ask { service: ENDPOINT, holder: CLIENT, timeout: None, is_picked: false, source };
    match fixture.context(|registry, context| registry.acquire(context, ask)) {
        Ok(Answer::Granted(granted)) => Some(granted.permit),
        _ => None,
    }
}

/// The endpoint trips at 10 s.
fn tripped(policy: Policy) -> Fixture {
    let mut fixture = Fixture::new(policy);
    fixture.at_ms(10_000);
    for _ in 0..10 {
        fixture.call(ENDPOINT, Outcome::Failure);
    }
    fixture
}

fn take_all_probes(fixture: &mut Fixture) -> Vec<PermitId> {
    std::iter::from_fn(|| ask(fixture, 0, 0)).collect()
}

#[test]
fn an_open_breaker_makes_none() {
    let mut fixture = tripped(Policy::default());
    fixture.at_ms(12_000);
    assert_eq!(ask(&mut fixture, 2, 1), None);
}

#[test]
fn the_success_must_be_on_that_level_and_newer_than_the_trip() {
    let mut fixture = tripped(Policy::default());
    fixture.at_ms(41_000);
    take_all_probes(&mut fixture);
    assert_eq!([ask(&mut fixture, 1, 0), ask(&mut fixture, 2, 32)], [None, None]);
    assert!(ask(&mut fixture, 2, 0).is_some());
}

#[test]
fn a_failed_probe_ends_it() {
    let mut fixture = tripped(Policy::default());
    assert!((0..20).all(|_| ask(&mut fixture, 0, 0).is_none()));
    fixture.at_ms(13_000);
    let probes = take_all_probes(&mut fixture);
    assert!(ask(&mut fixture, 2, 1).is_some());
    fixture.report_call(probes[0], &Call::of(Outcome::Failure)).expect("the permit is outstanding");
    assert_eq!(ask(&mut fixture, 2, 1), None);
}

#[test]
fn max_concurrent_makes_none() {
    let mut fixture = tripped(Policy { max_concurrent: Some(4), ..Policy::default() });
    fixture.at_ms(41_000);
    assert_eq!(take_all_probes(&mut fixture).len(), 3);
    assert!(ask(&mut fixture, 2, 0).is_some());
    assert_eq!(ask(&mut fixture, 2, 0), None);
}
