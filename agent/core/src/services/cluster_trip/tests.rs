//! Tests how a host's participation in a cluster trip is reported.

use std::sync::Arc;

use super::*;
use crate::name::ServiceName;

fn order() -> ProbeOrder {
    ProbeOrder::of(1, &ServiceName::parse("payments").unwrap(), 3)
}

fn entered() -> ClusterTrip {
    let (judged, on_peer_reports, been) = (Judgement::default(), true, Duration::ZERO);
    ClusterTrip::enter(
        at(9_000),
        TripEntry { number: 3, how: WayIn::Joined, hosts: 2, judged, on_peer_reports, been, tripped_pools: 0 },
        order(),
    )
}

fn at(ms: u64) -> MonoTime {
    MonoTime::from_millis(ms)
}

#[test]
fn participation_reports_the_phase_until_ten_seconds_after_closing() {
    let mut cluster_trip = entered();
    let mut breaker = Breaker::new(Arc::default(), at(0));
    breaker.join(at(9_000), cluster_trip.entering.reason(), Duration::ZERO, Duration::from_secs(1));
    let age = |breaker: &Breaker, cluster_trip: &ClusterTrip| {
        let told = cluster_trip.published(at(12_000), breaker);
        (told.phase, told.age.as_secs())
    };
    assert_eq!(age(&breaker, &cluster_trip), (Phase::Open, 3));
    breaker.probe_together(at(10_000));
    assert_eq!(age(&breaker, &cluster_trip), (Phase::HalfOpen, 2));
    assert_eq!(cluster_trip.reported_until(), None);
    cluster_trip.close(at(11_000));
    assert_eq!(age(&breaker, &cluster_trip), (Phase::Closed, 1));
    assert_eq!(cluster_trip.reported_until(), Some(at(21_000)));
}
