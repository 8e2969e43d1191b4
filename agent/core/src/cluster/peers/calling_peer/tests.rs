//! Tests which part of a peer's report is still evidence after this host has closed a cluster trip.

use super::*;
use crate::breaker::state::StateKind;
use crate::calls::spans::SPANS;
use crate::digest::{FailureDigest, Flags, Phase};
use crate::name::ServiceName;
use crate::recovery::probes::Probes;

/// Returns a report with one more failed call in each longer span.
fn told(participation: Option<(u64, Phase)>) -> PeerReport {
    let mut spans = Spans::default();
    for (index, span) in (1..).zip(&mut spans) {
        *span = Span { calls: index, failed: index };
    }
    let participation = participation.map(|(number, phase)| Participation {
        number,
        phase,
        age: Duration::ZERO,
        probes: Probes::default(),
    });
    let flags = Flags { tripped: true, ..Flags::default() };
    let service = ServiceName::parse("payments").unwrap();
    let digest = FailureDigest { spans, participation, flags, ..FailureDigest::of(service, StateKind::Closed) };
    PeerReport { host: HostId::new("a"), incarnation: 1, age: Duration::ZERO, digest }
}

fn seen(peer_report: &PeerReport, age: Duration, cutoff: Cutoff) -> ([u32; SPANS], bool) {
    let status = HostStatus::default();
    let caller = CallingPeer { host: &peer_report.host, status: &status, rate: 0, latest: Some((peer_report, age)) };
    (caller.spans(cutoff).0.map(|span| span.failed), caller.is_tripped(cutoff))
}

const ALL: [u32; SPANS] = [1, 2, 3, 4, 5, 6, 7];
const NOTHING: [u32; SPANS] = [0; SPANS];

/// Returns the cutoff of a host that closed cluster trip 3 this long ago.
fn closed(millis: u64) -> Cutoff {
    Cutoff { left_number: 3, closed_ago: Duration::from_millis(millis) }
}

#[test]
fn peer_outside_the_trip_counts_only_calls_since_the_close() {
    let none = told(None);
    assert_eq!(seen(&none, Duration::ZERO, Cutoff::NONE), (ALL, true));
    assert_eq!(seen(&none, Duration::ZERO, closed(1_024)).0, [1, 2, 3, 4, 4, 4, 4]);
    assert_eq!(seen(&none, Duration::ZERO, closed(1_023)).0, [1, 2, 3, 3, 3, 3, 3]);
    assert_eq!(seen(&none, Duration::from_millis(1), closed(1_024)).0, [1, 2, 3, 3, 3, 3, 3]);
    assert_eq!(seen(&none, Duration::ZERO, closed(15)).0, NOTHING);
    let before = told(Some((2, Phase::Closed)));
    assert_eq!(seen(&before, Duration::ZERO, closed(15)).0, NOTHING, "it closed an earlier one");
}

#[test]
fn successes_come_from_the_rate_or_from_a_span_within_the_period() {
    let (mut report, status) = (told(None), HostStatus::default());
    report.digest.spans[5..].fill(Span { calls: 100, failed: 10 });
    let succeeded = |rate, seconds| {
        let latest = Some((&report, Duration::from_secs(1)));
        CallingPeer { host: &report.host, status: &status, rate, latest }.succeeded_within(Duration::from_secs(seconds))
    };
    assert_eq!([succeeded(0, 17), succeeded(0, 18), succeeded(2_000, 17)], [0, 90, 34]);
}

#[test]
fn peer_is_ignored_only_while_in_the_closed_trip() {
    assert_eq!(seen(&told(Some((3, Phase::HalfOpen))), Duration::ZERO, closed(60_000)), (NOTHING, false));
    for participation in [(3, Phase::Closed), (4, Phase::Open)] {
        assert_eq!(seen(&told(Some(participation)), Duration::ZERO, closed(0)).0, ALL, "{participation:?}");
    }
}

#[test]
fn peer_trip_from_before_the_close_is_ignored() {
    let mut none = told(None);
    none.digest.age = Duration::from_millis(400);
    assert!(seen(&none, Duration::from_millis(100), closed(500)).1);
    assert!(!seen(&none, Duration::from_millis(100), closed(499)).1);
}
