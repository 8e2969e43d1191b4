//! Converts the core's evidence to protocol types: judgements, cluster trips and their steps, and peers' reports.
//!
//! The numbers shown are those that the decision used, plus the probes of a peer that is in a cluster trip. Only a
//! service's list of peers is truncated to fit a frame, keeping the newest.

use breaker_client::wire::{
    Authority as WireAuthority, ClusterStatus, DigestFlags, Entry as WireEntry, Event, Evidence, JudgementStatus,
    OpeningStatus, OpeningStep, PeerDigest, PeerOpening, Phase as WirePhase, Scope as WireScope, SpanCounts,
};

use super::member_list::MemberList;
use crate::core::breaker::notice::{ClusterNotice, WayIn};
use crate::core::breaker::state::StateKind;
use crate::core::calls::spans::Span;
use crate::core::cluster::{Authority, ClusterView};
use crate::core::digest::{Flags, Participation, PeerReport, Phase};
use crate::core::judgement::{Judgement, Scope};
use crate::core::outage::RejectionSource;
use crate::core::services::ClusterTripView;
use crate::encoding::{encoded_len, millis, millis_up, reason as wire_reason, state};

/// How the cluster sees a service.
pub(crate) fn cluster(view: &ClusterView) -> ClusterStatus {
    let opening = view.cluster_trip.as_ref().map(|cluster_trip| OpeningStatus {
        number: cluster_trip.participation.number,
        phase: phase(cluster_trip.participation.phase),
        since_ms: millis(cluster_trip.participation.age),
        ends_in_ms: cluster_trip.ends_in.map(millis_up),
        evidence: by_others(cluster_trip.on_peer_reports),
        entered_by: judgement(&cluster_trip.entered_by),
    });
    ClusterStatus { opening, judged: judgement(&view.judgement) }
}

/// Whose evidence a rejection rests on, given the service's state and its cluster trip, if any.
pub(crate) fn whose(state: StateKind, cluster_trip: Option<&ClusterTripView>) -> Evidence {
    match RejectionSource::of(state, cluster_trip) {
        RejectionSource::Own => Evidence::Own,
        RejectionSource::Cluster => Evidence::Cluster,
        RejectionSource::PeerReports => Evidence::Hearsay,
        RejectionSource::Operator => Evidence::Operator,
    }
}

fn by_others(on_peer_reports: bool) -> Evidence {
    if on_peer_reports { Evidence::Hearsay } else { Evidence::Cluster }
}

/// Converts a step of a cluster trip to an event for watchers. An extra probe has none until its verdict.
pub(crate) fn event(service: String, notice: &ClusterNotice) -> Option<Event> {
    let (number, step) = match notice {
        ClusterNotice::Entered { number, from, how, on_peer_reports, judged } => {
            let (evidence, judged) = (by_others(*on_peer_reports), judgement(judged));
            (number, OpeningStep::Entered { how: entry(*how), from: *from, evidence, judged })
        }
        ClusterNotice::HalfOpen { number } => (number, OpeningStep::HalfOpen),
        ClusterNotice::Probe { number, probe } => (number, OpeningStep::ProbeClaimed { probe: *probe }),
        ClusterNotice::ExtraProbe { .. } => return None,
        ClusterNotice::Probed { number, probe, good } => {
            (number, OpeningStep::ProbeOver { probe: *probe, good: *good })
        }
        ClusterNotice::Left { number, reason } => (number, OpeningStep::Left { reason: wire_reason(reason) }),
    };
    Some(Event::Opening { service, number: *number, step })
}

fn entry(how: WayIn) -> WireEntry {
    match how {
        WayIn::Started => WireEntry::Started,
        WayIn::Joined => WireEntry::Joined,
        WayIn::Adopted => WireEntry::Adopted,
    }
}

pub(crate) fn judgement(judged: &Judgement) -> JudgementStatus {
    JudgementStatus {
        trips: judged.trips,
        scope: match judged.scope {
            Scope::Zone => WireScope::Zone,
            Scope::All => WireScope::All,
        },
        span_ms: millis(judged.span),
        calls: judged.calls,
        failed: judged.failed,
        failed_needed: judged.failed_needed,
        failing_hosts: judged.failing_hosts,
        standing_hosts: judged.tripped_hosts,
        hosts_needed: judged.hosts_needed,
        callers: judged.callers,
        first_hand_good: judged.first_hand_good,
    }
}

/// Converts as many reports as fit, newest first.
pub(crate) fn peers(mut peer_reports: Vec<PeerReport>, known: &MemberList) -> Vec<PeerDigest> {
    peer_reports.sort_by(|a, b| (a.age, &a.host).cmp(&(b.age, &b.host)));
    let mut room = PEERS_BYTES_MAX;
    let digests = peer_reports.iter().map(|peer_report| peer(peer_report, known.zone_of(peer_report.host.as_str())));
    digests
        .take_while(|digest| {
            let len = encoded_len(digest);
            let fits = len <= room;
            room = room.saturating_sub(len);
            fits
        })
        .collect()
}

pub(crate) fn authority(authority: Authority) -> WireAuthority {
    match authority {
        Authority::Authoritative => WireAuthority::Authoritative,
        Authority::Accelerate => WireAuthority::Accelerate,
        Authority::Advisory => WireAuthority::Advisory,
    }
}

fn peer(peer_report: &PeerReport, zone: Option<&str>) -> PeerDigest {
    let (digest, age) = (&peer_report.digest, peer_report.age);
    let Flags { tripped: standing, outlier, isolated, advisory, wanted, .. } = digest.flags;
    PeerDigest {
        node: peer_report.host.to_string(),
        zone: zone.map(str::to_owned),
        state: state(digest.state),
        since_ms: millis(digest.age.saturating_add(age)),
        total: digest.total,
        failed: digest.failed,
        spans: digest.shown_spans().map(|Span { calls, failed }| SpanCounts { calls, failed }),
        flags: DigestFlags { standing, sick: outlier, deaf: isolated, advisory, wanted },
        opening: digest.participation.map(|Participation { number, phase: of, age: since, probes: _ }| PeerOpening {
            number,
            phase: phase(of),
            since_ms: millis(since.saturating_add(age)),
        }),
        age_ms: millis(age),
    }
}

fn phase(of: Phase) -> WirePhase {
    match of {
        Phase::Open => WirePhase::Open,
        Phase::HalfOpen => WirePhase::HalfOpen,
        Phase::Closed => WirePhase::Closed,
    }
}

/// Most bytes of the peers of one service: three quarters of a frame, so that one service always fits in a page beside
/// the agent. About 500 peers with usual names, 180 with the longest names and figures.
pub(crate) const PEERS_BYTES_MAX: usize = 48 * 1024;
