//! Evidence as clients see it: whose it is, what was judged, and what peers say, each in the right field.

use breaker_client::wire::{
    DigestFlags, Evidence, JudgementStatus, PeerDigest, PeerOpening, Phase as WirePhase, SPANS_MS, Scope as WireScope,
    SpanCounts,
};

use super::*;
use crate::core::breaker::Refusal;
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::{SPANS, Span, span};
use crate::core::cluster::ClusterView;
use crate::core::digest::{FailureDigest, Flags, Liveness, Participation, PeerReport, Phase};
use crate::core::judgement::{Judgement, Scope};
use crate::core::members::MemberView;
use crate::core::name::{HostId, ServiceName};
use crate::core::reason::Reason;
use crate::core::recovery::probes::Probes;
use crate::core::services::{ClusterTripView, Rejected};
use crate::driver::convert::evidence::{PEERS_BYTES_MAX, cluster, peers};
use crate::encoding::encoded_len;

const JUDGED: Judgement = Judgement {
    trips: true,
    scope: Scope::All,
    span: Duration::from_millis(256),
    calls: 1,
    failed: 2,
    failed_needed: 3,
    failing_hosts: 4,
    tripped_hosts: 5,
    hosts_needed: 6,
    callers: 7,
    first_hand_good: true,
};

const SHOWN: JudgementStatus = JudgementStatus {
    trips: true,
    scope: WireScope::All,
    span_ms: 256,
    calls: 1,
    failed: 2,
    failed_needed: 3,
    failing_hosts: 4,
    standing_hosts: 5,
    hosts_needed: 6,
    callers: 7,
    first_hand_good: true,
};

fn participation(phase: Phase) -> Participation {
    Participation { number: 9, phase, age: SECOND, probes: Probes::default() }
}

fn cluster_trip(phase: Phase, on_peer_reports: bool) -> ClusterTripView {
    ClusterTripView {
        participation: participation(phase),
        on_peer_reports,
        entered_by: JUDGED,
        ends_in: Some(Duration::from_nanos(1)),
    }
}

fn rejected_in(state: StateKind) -> Rejected {
    let refusal = Refusal { state, reason: Reason::ProbeFailed, retry_after: None };
    Rejected { service: ServiceName::parse(S).unwrap(), refusal }
}

fn peer_report(host: &str, age: Duration) -> PeerReport {
    let service = ServiceName::parse(S).unwrap();
    PeerReport { host: HostId::new(host), incarnation: 1, age, digest: FailureDigest::of(service, StateKind::Open) }
}

pub(super) fn member(node: &str, zone: Option<&str>) -> MemberView {
    MemberView {
        node: HostId::new(node),
        zone: zone.map(Arc::from),
        address: "127.0.0.1:1".parse().unwrap(),
        incarnation: 1,
        liveness: Liveness::Live,
        last_contact: SECOND,
        digests: 0,
        agent: Default::default(),
    }
}

fn nobody() -> MemberList {
    MemberList::new(GossipHealth::Running, 1)
}

#[test]
fn a_rejection_shows_its_evidence_and_judgement() {
    use Evidence::{Cluster, Hearsay, Operator, Own};
    let of = |state, cluster_trip: Option<ClusterTripView>| {
        let rejection = convert::answers::rejection_in(&rejected_in(state), String::new(), cluster_trip.as_ref());
        (rejection.evidence, rejection.number, rejection.judged)
    };
    for state in [StateKind::Open, StateKind::HalfOpen] {
        assert_eq!(of(state, None), (Own, None, None));
        for phase in [Phase::Open, Phase::HalfOpen] {
            assert_eq!(of(state, Some(cluster_trip(phase, false))), (Cluster, Some(9), Some(SHOWN)));
            assert_eq!(of(state, Some(cluster_trip(phase, true))), (Hearsay, Some(9), Some(SHOWN)));
        }
    }
    assert_eq!(of(StateKind::ForcedOpen, None), (Operator, None, None));
}

#[test]
fn cluster_view_shows_participation_evidence_and_current_judgement() {
    let now = Judgement { trips: false, scope: Scope::Zone, ..JUDGED };
    let view =
        ClusterView { judgement: now, cluster_trip: Some(cluster_trip(Phase::HalfOpen, true)), peers: Vec::new() };
    let status = cluster(&view);
    assert_eq!(status.judged, JudgementStatus { trips: false, scope: WireScope::Zone, ..SHOWN });
    let cluster_trip = status.opening.unwrap();
    assert_eq!((cluster_trip.number, cluster_trip.phase, cluster_trip.since_ms), (9, WirePhase::HalfOpen, 1_000));
    assert_eq!((cluster_trip.ends_in_ms, cluster_trip.evidence), (Some(1), Evidence::Hearsay), "a wait is rounded up");
    assert_eq!(cluster_trip.entered_by, SHOWN);
    assert_eq!(cluster(&ClusterView { cluster_trip: None, ..view }).opening, None);
}

#[test]
fn a_peer_s_digest_is_shown_whole_with_its_zone_and_all_ages_grown() {
    let flags = Flags { tripped: true, isolated: true, wanted: true, ..Flags::default() };
    let mut said = peer_report("b", SECOND);
    said.digest = FailureDigest {
        age: SECOND * 2,
        total: 5,
        failed: 4,
        flags,
        spans: std::array::from_fn(|i| Span { calls: 10 + i as u32, failed: i as u32 }),
        participation: Some(participation(Phase::Open)),
        ..said.digest
    };
    let mut known = nobody();
    known.update(MonoTime::START, vec![member("c", Some("far")), member("b", Some("near")), member("a", None)]);
    let expected = PeerDigest {
        node: "b".to_owned(),
        zone: Some("near".to_owned()),
        state: State::Open,
        since_ms: 3_000,
        total: 5,
        failed: 4,
        // The longest includes the probes of its cluster trip.
        spans: [(10, 0), (11, 1), (12, 2), (13, 3), (14, 4), (15, 5), (16 + 5, 6 + 4)]
            .map(|(calls, failed)| SpanCounts { calls, failed }),
        flags: DigestFlags { standing: true, deaf: true, wanted: true, ..DigestFlags::default() },
        opening: Some(PeerOpening { number: 9, phase: WirePhase::Open, since_ms: 2_000 }),
        age_ms: 1_000,
    };
    assert_eq!(peers(vec![said], &known), [expected]);
    let zones: Vec<_> = ["a", "b", "c", "d"].map(|node| known.zone_of(node)).into();
    assert_eq!(zones, [None, Some("near"), Some("far"), None]);
}

#[test]
fn the_spans_on_the_wire_are_those_of_the_core() {
    assert_eq!(SPANS_MS.len(), SPANS);
    assert!((0..SPANS).all(|i| u128::from(SPANS_MS[i]) == span(i).as_millis()));
}

/// Hosts with names and figures of the longest kind, all with the same length.
#[test]
fn the_newest_peers_are_shown_as_many_as_fit_and_not_one_more() {
    let most = Duration::from_millis(u64::MAX);
    let peer_reports: Vec<PeerReport> = (0..600_u64)
        .map(|number| {
            let mut said = peer_report(&format!("{number:0>64}"), most + Duration::from_millis(600 - number));
            let spans = [Span { calls: u32::MAX, failed: u32::MAX }; SPANS];
            said.digest = FailureDigest { total: u64::MAX, failed: u64::MAX, spans, age: most, ..said.digest };
            said
        })
        .collect();
    let shown = peers(peer_reports.clone(), &nobody());
    let one = encoded_len(&shown[0]);
    assert_eq!(shown.len(), PEERS_BYTES_MAX / one);
    assert!(shown.len() > 180 && shown.iter().all(|digest| encoded_len(digest) == one));
    let newest = peer_reports.iter().rev().map(|peer_report| peer_report.host.as_str());
    assert!(shown.iter().map(|digest| digest.node.as_str()).eq(newest.take(shown.len())));
    assert_eq!(peers(peer_reports[..shown.len()].to_vec(), &nobody()).len(), shown.len(), "on the limit all are shown");
}
