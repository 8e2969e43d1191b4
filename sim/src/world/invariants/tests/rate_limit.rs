//! The bound on a rate limit's permits, and the metrics of its use.

use std::ops::Range;
use std::time::Duration;

use breaker_agent::config::Config;
use breaker_client::Standing;

use super::*;
use crate::plan::Command;

const USER: Duration = Duration::ZERO;
const JOB: Duration = Duration::from_secs(60);

fn config(limit: &str) -> Config {
    Config::load(&format!("services: {{a: {{circuit_breaker: {{rate_limit: {{per: 10s, {limit}}}}}}}}}"), "test")
        .unwrap()
}

/// Two hosts with a burst of five calls. Their faults have begun.
fn limited(limit: &str, faults: Vec<Fault>) -> Fixture {
    let mut run = run(2, &["a"], faults);
    run.scenario.agent = config(limit);
    let fixture = Fixture::of(&run);
    for (index, fault) in run.scenario.faults.iter().enumerate() {
        fixture.until(fault.at.as_millis() as u64).fault(index, FaultEdge::Begins);
    }
    fixture
}

/// Gives permits to these hosts in turn, and returns whether the invariant is broken.
fn exceeds(fixture: &Fixture, hosts: Range<usize>, wait: Duration, permits: usize) -> bool {
    let mut callers = run(1, &["a"], vec![]).scenario.callers.remove(0);
    callers.pattern.wait = wait;
    for host in hosts.cycle().take(permits) {
        fixture.world.charge(&fixture.world.ask(host, fixture.path("a")), Some(&Standing::Allowed), &callers);
    }
    breaks(fixture, "S17")
}

#[test]
fn one_permit_beyond_the_bound_breaks_it() {
    let cut = || vec![fault(10, 99, partition(0..1, 1..2))];
    let command = Command::Reload(Some(Box::new(config("calls: 50"))));
    let reload = |host| fault(10, 10, FaultKind::Operator { host, command: command.clone() });
    for (limit, faults, ms, hosts, wait, bound) in [
        ("calls: 100", vec![], 10_000, 0..1, USER, 105),
        ("calls: 100", vec![], 10_000, 0..2, USER, 110),
        ("calls: 100", vec![], 10_000, 0..2, JOB, 108),
        ("calls: 100, scope: host", vec![], 10_000, 0..2, USER, 210),
        ("calls: 100", vec![], 1_000, 0..2, USER, 150),
        ("calls: 100", vec![], 1_000, 0..2, JOB, 108),
        ("calls: 100", cut(), 39_900, 0..2, USER, 110),
        ("calls: 100", cut(), 40_000, 0..2, USER, 210),
        ("calls: 100", vec![reload(0)], 20_000, 0..2, USER, 110),
        ("calls: 100", vec![reload(0), reload(1)], 19_900, 0..2, USER, 110),
        ("calls: 100", vec![reload(0), reload(1)], 20_000, 0..2, USER, 60),
    ] {
        let fixture = limited(limit, faults);
        assert!(!exceeds(fixture.until(ms), hosts.clone(), wait, bound), "{limit}: {bound} at {ms} ms");
        assert!(exceeds(&fixture, hosts, wait, 1), "{limit}: over {bound} at {ms} ms");
    }
}

#[test]
fn a_permit_counts_for_one_period() {
    for (ms, is_broken) in [(19_999, true), (20_000, false)] {
        let fixture = limited("calls: 100", vec![]);
        exceeds(fixture.until(10_000), 0..1, USER, 105);
        assert_eq!(exceeds(fixture.until(ms), 0..1, USER, 1), is_broken, "at {ms} ms");
    }
}

#[test]
fn the_metrics_show_the_highest_lowest_and_last_span() {
    let fixture = limited("calls: 100", vec![]);
    for (ms, permits) in [(10_000, 90), (20_000, 20), (30_000, 60)] {
        exceeds(fixture.until(ms), 0..2, USER, permits);
    }
    let metrics = ["peak", "trough", "final"].map(|name| fixture.metric(&format!("rate_limit_{name}")));
    assert_eq!(metrics, [0.9, 0.2, 0.6].map(Some));
}

#[test]
fn a_rejection_by_the_limit_is_not_needless() {
    let (fixture, callers) = (limited("calls: 100", vec![]), run(1, &["a"], vec![]).scenario.callers.remove(0));
    exceeds(fixture.until(10_000), 0..2, USER, 3);
    fixture.world.rate_limited(0, fixture.path("a"), "a", &callers);
    fixture.rejects(0, "a");
    assert_eq!(["needless_rejections", "rate_limit_users"].map(|name| fixture.metric(name)), [0.0, 0.75].map(Some));
}
