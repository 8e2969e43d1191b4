//! Tests the metrics of a partition, with known calls on each side.

use breaker_agent::core::breaker::state::StateKind;

use crate::plan::{Cuts, Endpoint, FaultKind};
use crate::world::FaultEdge;
use crate::world::calls::AttemptOutcome;
use crate::world::tests::{Fixture, fault, run};

/// h1 loses the service from 10 to 20 s. It fails for a second, and rejects until 3 s after the heal.
fn lived(later: Vec<crate::plan::Fault>) -> Fixture {
    let groups = vec![vec![Endpoint::Host(0)], vec![Endpoint::Host(1)]];
    let faults = [vec![fault(10, 20, FaultKind::Partition { groups, cuts: Cuts::All })], later].concat();
    let fixture = Fixture::of(&run(2, &["a"], faults));
    fixture.until(10_000).fault(0, FaultEdge::Begins);
    for ms in (10_000..40_000).step_by(100) {
        match (fixture.until(ms), ms) {
            (_, 11_000) => fixture.changes(1, "a", StateKind::Open),
            (_, 20_000) => fixture.fault(0, FaultEdge::Ends),
            (_, 23_000) => fixture.changes(1, "a", StateKind::Closed),
            _ => &fixture,
        };
        fixture.call(0, "a", AttemptOutcome::Good);
        match ms {
            ..11_000 => fixture.call(1, "a", AttemptOutcome::Failed),
            11_000..23_000 => fixture.rejects(1, "a"),
            _ => fixture.call(1, "a", AttemptOutcome::Good).call(1, "a", AttemptOutcome::Good),
        };
    }
    fixture.until(40_000);
    fixture
}

#[test]
fn each_side_has_its_own_figures() {
    let partition = lived(Vec::new()).finish().partitions.remove(0);
    let [served, cut] = &partition.sides[..] else { panic!("{partition:?}") };
    assert_eq!((&served.reaches, &cut.cut_from), (&vec!["a".to_owned()], &vec!["a".to_owned()]));
    assert_eq!((served.first_trip_ms, served.failed_calls, served.rejected_calls), (None, 0, 0));
    assert_eq!((served.agreed_ms, served.recovered_ms, served.peak_load), (Some(0.0), Some(0.0), Some(0.001)));
    assert_eq!((cut.first_trip_ms, cut.failed_calls), (Some(1_000.0), 10));
    assert_eq!((cut.rejected_calls, cut.needless_rejections), (120, 30), "only those after the heal are needless");
    assert_eq!((cut.agreed_ms, cut.recovered_ms, cut.peak_load), (Some(3_000.0), Some(2_900.0), Some(0.002)));
}

#[test]
fn a_partition_that_hides_a_service_is_measured_like_an_outage() {
    let fixture = lived(Vec::new());
    let names = ["first_trip_ms", "all_protected_ms", "doomed_calls", "recovered_ms", "oracle_recovered_ms"];
    assert_eq!(names.map(|name| fixture.metric(name)), [1_000.0, 1_000.0, 10.0, 2_800.0, 0.0].map(Some));
    assert!(fixture.metric("overshoot").is_some());
}

#[test]
fn a_later_fault_is_not_blamed_on_the_partition() {
    let fixture = lived(vec![fault(40, 50, FaultKind::SickHost { hosts: vec![0], fails: 1.0 })]);
    fixture
        .fault(1, FaultEdge::Begins)
        .call(0, "a", AttemptOutcome::Made)
        .changes(0, "a", StateKind::Open)
        .until(45_000);
    let partition = fixture.finish().partitions.remove(0);
    assert_eq!((partition.until_s, partition.sides[0].failed_calls), (40.0, 0));
    assert_eq!(partition.sides[1].agreed_ms, Some(3_000.0));
}
