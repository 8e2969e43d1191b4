//! Each invariant catches a made-up violation and accepts the nearest valid case.

use breaker_agent::core::breaker::notice::{ClusterNotice, HostNotice, Notice};
use breaker_agent::core::breaker::state::StateKind;

use crate::plan::{Callers, Cuts, Down, Endpoint, Fault, FaultKind, Mode, Run, Zone};
use crate::world::calls::AttemptOutcome;
use crate::world::tests::{Fixture, adopted, fault, run, started};
use crate::world::{FaultEdge, HostChange, IncarnationFacts, Spent};

mod first_hand;
mod limits;
mod liveness;
mod operators;
mod ramp;
mod rate_limit;
mod readmission;
mod safety;

fn fixture(hosts: usize, faults: Vec<Fault>) -> Fixture {
    Fixture::of(&run(hosts, &["a", "b", "c", "d"], faults))
}

fn down() -> FaultKind {
    FaultKind::ServiceDown { service: "a".to_owned(), mode: Down::Refuse }
}

/// Two groups of hosts, the services with the first.
fn partition(first: std::ops::Range<usize>, second: std::ops::Range<usize>) -> FaultKind {
    FaultKind::Partition {
        groups: vec![first.map(Endpoint::Host).collect(), second.map(Endpoint::Host).collect()],
        cuts: Cuts::All,
    }
}

fn breaks(fixture: &Fixture, invariant: &str) -> bool {
    fixture.broken().iter().any(|name| name == invariant)
}

/// Puts `hosts` hosts in a justified first cluster trip of `a`.
fn opened(hosts: usize, faults: Vec<Fault>) -> Fixture {
    let fixture = fixture(hosts, faults);
    fixture.until(10_000).strains("a");
    for host in 0..hosts {
        fixture.call(host, "a", AttemptOutcome::Failed);
    }
    for host in 0..hosts {
        fixture.enters(host, "a", started(1));
    }
    fixture
}

#[test]
fn a_run_in_which_nothing_happens_breaks_nothing() {
    let fixture = fixture(5, vec![]);
    assert_eq!(fixture.until(100_000).broken(), [""; 0]);
}

#[test]
fn every_invariant_is_in_the_result_once_and_says_what_it_is() {
    let names: Vec<String> = fixture(2, vec![]).finish().invariants.into_iter().map(|it| it.name).collect();
    let expected = [
        "S1", "S2", "S4", "S5", "S6", "S7", "S8", "S12", "S13", "S14", "S15", "S16", "S17", "L1", "L2", "L3", "L4",
        "L5", "L6", "L7", "L8", "L9", "L10", "L11", "L12", "V1", "V2",
    ];
    assert_eq!(names, expected);
}

#[test]
fn an_invariant_applies_only_once_its_subject_occurs() {
    let applicable = |fixture: &Fixture| -> Vec<String> {
        fixture.finish().invariants.into_iter().filter(|it| !it.not_applicable).map(|it| it.name).collect()
    };
    assert_eq!(applicable(fixture(5, vec![]).until(100_000)), [""; 0]);
    let fixture = opened(3, vec![]);
    let has = |name: &str| applicable(&fixture).iter().any(|it| it == name);
    assert_eq!(["S1", "S5", "S6", "L10"].map(has), [true, true, false, false]);
    fixture.until(12_000).half_opens(0, "a").probes(0, "a", 1);
    assert!(has("S6"));
}

#[test]
fn only_the_first_violation_is_kept() {
    let fixture = opened(3, vec![]);
    fixture.until(20_000).call(0, "a", AttemptOutcome::Good).until(30_000).call(1, "a", AttemptOutcome::Good);
    let broken = fixture.finish().invariants.into_iter().find(|it| it.name == "S5").unwrap();
    assert_eq!(broken.first_violation.unwrap(), "at 20.000 s: h0 (a) allowed a call while open");
}

#[test]
fn an_honest_outage_breaks_nothing() {
    let fixture = fixture(10, vec![fault(10, 20, down())]);
    fixture.until(10_000).fault(0, FaultEdge::Begins);
    for host in 0..10 {
        fixture.call(host, "a", AttemptOutcome::Failed);
    }
    fixture.until(10_200);
    for host in 0..10 {
        fixture.enters(host, "a", started(1));
    }
    fixture.until(12_000);
    for host in 0..10 {
        fixture.half_opens(host, "a");
    }
    for probe in 1..10 {
        fixture.until(12_000 + 1_000 * u64::from(probe)).probes(0, "a", probe).call(0, "a", AttemptOutcome::Failed);
    }
    fixture.fault(0, FaultEdge::Ends);
    for probe in 10..13 {
        fixture.until(12_000 + 1_000 * u64::from(probe)).probes(1, "a", probe).call(1, "a", AttemptOutcome::Good);
    }
    for host in 0..10 {
        fixture.closes(host, "a");
    }
    assert_eq!(fixture.until(60_000).broken(), [""; 0]);
}
