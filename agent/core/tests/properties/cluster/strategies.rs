//! Arbitrary peer reports, for laws that must hold for all of them.

use std::time::Duration;

use breaker_core::breaker::state::StateKind;
use breaker_core::calls::spans::{SPANS, Span, Spans};
use breaker_core::digest::{FailureDigest, Flags, HostStatus, Participation, PeerReport, Phase};
use breaker_core::name::ServiceName;
use breaker_core::recovery::probes::Probes;
use proptest::prelude::*;

use super::world::id;
use crate::support::S;

pub(crate) fn service() -> ServiceName {
    ServiceName::parse(S).expect("a name")
}

/// Nested spans, from nothing to hundreds of calls.
pub(crate) fn any_spans() -> impl Strategy<Value = Spans> {
    prop::collection::vec((0_u32..40, 0_u32..40), SPANS).prop_map(|more| {
        let mut sum = Span::default();
        let mut spans = Spans::default();
        for (span, (good, failed)) in spans.iter_mut().zip(more) {
            sum = Span { calls: sum.calls + good + failed, failed: sum.failed + failed };
            *span = sum;
        }
        spans
    })
}

pub(crate) fn any_participation() -> impl Strategy<Value = Participation> {
    let phase = prop_oneof![Just(Phase::Open), Just(Phase::HalfOpen), Just(Phase::Closed)];
    let probes = (0_u32..5, 0_u32..5, 0_u32..5, 0_u32..5);
    (1_u64..6, phase, 0_u64..4_000, probes).prop_map(|(number, phase, age, (claimed, failed, failures, good))| {
        Participation {
            number,
            phase,
            age: Duration::from_millis(age),
            probes: Probes { claimed, highest: claimed.max(failed), failed, failures, good, fastest_us: None },
        }
    })
}

/// Any digest of a healthy or failing host that does not exclude itself from the evidence.
pub(crate) fn any_digest() -> impl Strategy<Value = FailureDigest> {
    let state = prop_oneof![Just(StateKind::Closed), Just(StateKind::Open), Just(StateKind::HalfOpen)];
    let said = (state, any_spans(), any::<(bool, bool)>(), prop::option::of(any_participation()));
    said.prop_map(|(state, spans, (tripped, wanted), participation)| FailureDigest {
        spans,
        flags: Flags { tripped, wanted, ..Flags::default() },
        participation,
        ..FailureDigest::of(service(), state)
    })
}

/// Digests of `hosts` hosts, each with when it was made. Each host makes one a millisecond at most, in order.
pub(crate) fn any_peer_reports(hosts: usize) -> impl Strategy<Value = Vec<(u64, PeerReport)>> {
    prop::collection::vec((0..hosts, 0_u64..3_000, any_digest()), 1..30).prop_map(|all| {
        let peer_report = |(host, made, digest)| {
            let digest = FailureDigest { sequence: made + 1, ..digest };
            (made, PeerReport { host: id(host), incarnation: 1, age: Duration::ZERO, digest })
        };
        let mut all: Vec<_> = all.into_iter().map(peer_report).collect();
        all.sort_by(|(a, one), (b, other)| (a, &one.host).cmp(&(b, &other.host)));
        all.dedup_by(|(a, one), (b, other)| a == b && one.host == other.host);
        all
    })
}

/// A host that promises calls.
pub(crate) fn busy(rate: u32) -> HostStatus {
    HostStatus { rates: vec![(service(), rate)], ..HostStatus::default() }
}
