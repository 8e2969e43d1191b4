//! Pools the calls of many hosts as if one had made them, and counts the hosts that find the service failing.
//!
//! **Silence.** Healthy hosts send few reports. If a caller reports fewer calls than its published rate implies, the
//! missing ones count as successes. But calls are discrete and random: among callers that average a quarter of a call
//! per span, three quarters have none to report. So the pooled calls as a whole are filled up with successes to the sum
//! of all rates. A caller above its rate offsets at most one call of the others, or a busy outlier would cancel their
//! silence. (Filled up host by host, a dead service that 100 hosts each call once a minute would seem to fail half its
//! calls, and never trip.)
//!
//! Calls and rates are in millionths here, so that many small fractions make a whole. Sums saturate: no count a peer
//! could send overflows them, and their order does not matter.

use super::{Criteria, QUORUM_MIN, QUORUM_PERCENT, Witness};
use crate::calls::spans::{SPANS, Span, aged_span, span};

/// The callers that are judged together.
#[derive(Clone, Copy, Debug)]
pub(super) struct Witnesses<'a> {
    pub(super) criteria: &'a Criteria,
    pub(super) witnesses: &'a [&'a Witness<'a>],
}

/// The pooled calls of one span.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CombinedCalls {
    pub(super) calls: u64,
    pub(super) failed: u64,
}

/// How many hosts agree, and how many such hosts are needed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Quorum {
    pub(super) hosts: u32,
    pub(super) needed: u32,
}

impl Quorum {
    pub(super) fn is_reached(self) -> bool {
        self.hosts >= self.needed
    }
}

impl<'a> Witnesses<'a> {
    /// Returns the index and the pooled calls of the span to judge: the shortest that has enough calls or trips without
    /// them, or else the longest.
    pub(super) fn judged(&self) -> (usize, CombinedCalls) {
        let shortest = self.criteria.shortest_span.min(SPANS - 1);
        let mut pools = (shortest..SPANS).map(|index| (index, self.combined(index)));
        pools
            .find(|(index, combined)| {
                combined.calls >= self.criteria.minimum || *index == SPANS - 1 || self.is_sure(*index, combined)
            })
            .unwrap_or_default()
    }

    /// Whether a span trips even though it has fewer calls than the minimum.
    fn is_sure(&self, index: usize, combined: &CombinedCalls) -> bool {
        combined.failed >= self.criteria.failed_needed(self.criteria.minimum) && self.failing(index).is_reached()
    }

    fn combined(&self, index: usize) -> CombinedCalls {
        let heard: Vec<SpanEvidence> = self.reports(index).map(|(_, heard)| heard).collect();
        let sum = |of: fn(&SpanEvidence) -> u64| heard.iter().map(of).fold(0, u64::saturating_add);
        // `owed` calls were promised but not reported. `spare` calls exceed a promise, at most one per host.
        let owed = sum(|heard| heard.promised.saturating_sub(heard.calls));
        let spare = sum(|heard| heard.calls.saturating_sub(heard.promised).min(PARTS));
        let calls = sum(|heard| heard.calls).saturating_add(owed.saturating_sub(spare));
        CombinedCalls { calls: calls / PARTS, failed: sum(|heard| heard.failed) / PARTS }
    }

    /// Counts the hosts that find the service failing.
    pub(super) fn failing(&self, index: usize) -> Quorum {
        self.agreement(index, |heard| heard.failing)
    }

    /// Counts the hosts whose own breaker is Open on its failures.
    pub(super) fn tripped(&self, index: usize) -> Quorum {
        // Two open breakers are no evidence against the other callers' successes, whatever another pool reports.
        self.agreement(index, |heard| heard.tripped && !self.criteria.is_corroborated)
    }

    /// Counts the matching hosts, and how many are needed to represent a quorum. A host that calls once in n spans
    /// represents n hosts. For example, 30 of 100 callers must agree; if each has a call in one span of four, eight
    /// failing hosts represent 32.
    fn agreement(&self, index: usize, is_such: impl Fn(&SpanEvidence) -> bool) -> Quorum {
        let of_all = (u64::from(self.count()) * QUORUM_PERCENT as u64).div_ceil(100) * PARTS;
        let most = (of_all / QUORUM_REPORTED_MIN).max(PARTS);
        let represented = self.reports(index).filter(|(_, heard)| is_such(heard)).map(|(witness, heard)| {
            let reported = aged_span(&witness.spans, SPANS - 1, witness.age).calls;
            let reported = (u64::from(reported) * PARTS) >> (2 * (SPANS - 1 - index));
            // One call may be chance; further calls show the host's real rate.
            let often = heard.expected.max(reported).max(heard.calls.saturating_sub(PARTS));
            let chance = if heard.tripped { PARTS } else { often };
            (PARTS * PARTS / chance.clamp(1, PARTS)).min(most)
        });
        let (hosts, all) =
            represented.fold((0, 0), |(hosts, all): (u64, u64), one| (hosts + 1, all.saturating_add(one)));
        let alike = of_all.saturating_mul(hosts.max(1)).div_ceil(all.max(PARTS));
        let needed = match self.criteria {
            Criteria { switches, .. } if !switches.quorum => 1,
            Criteria { is_corroborated: true, .. } => u64::from(self.count()).clamp(1, QUORUM_MIN as u64),
            Criteria { .. } => alike.max(QUORUM_MIN as u64),
        };
        Quorum { hosts: u32::try_from(hosts).unwrap_or(u32::MAX), needed: u32::try_from(needed).unwrap_or(u32::MAX) }
    }

    pub(super) fn count(&self) -> u32 {
        u32::try_from(self.witnesses.len()).unwrap_or(u32::MAX)
    }

    /// Whether this host has made several calls in this span, and they fail at under half the threshold rate.
    pub(super) fn first_hand_good(&self, index: usize) -> bool {
        self.own(index).is_some_and(|own| {
            let (calls, failed) = (own.calls / PARTS, own.failed / PARTS);
            calls >= FIRST_HAND_MIN && 2 * failed * 1_000_000 < u64::from(self.criteria.threshold.ppm()) * calls
        })
    }

    /// Whether this host has made several calls in this span, and none has failed.
    pub(super) fn has_only_successes(&self, index: usize) -> bool {
        self.own(index).is_some_and(|own| own.calls / PARTS >= FIRST_HAND_MIN && own.failed == 0)
    }

    /// This host's calls in a span, if it is a witness.
    fn own(&self, index: usize) -> Option<SpanEvidence> {
        self.witnesses.iter().find(|witness| witness.myself).map(|witness| self.receive(witness, index))
    }

    fn reports(&self, index: usize) -> impl Iterator<Item = (&'a Witness<'a>, SpanEvidence)> {
        self.witnesses.iter().map(move |witness| (*witness, self.receive(witness, index)))
    }

    fn receive(&self, witness: &Witness<'_>, index: usize) -> SpanEvidence {
        let Span { calls, failed } = aged_span(&witness.spans, index, witness.age);
        let (calls, failed) = (u64::from(calls) * PARTS, u64::from(failed.min(calls)) * PARTS);
        let span_ms = u64::try_from(span(index).as_millis()).unwrap_or(u64::MAX);
        // Rates are per 1,000 s, so a rate of one is a millionth of a call per millisecond.
        let expected = if witness.in_cluster_trip { 0 } else { u64::from(witness.rate) * span_ms };
        let promised = if self.criteria.switches.silence && !witness.myself { expected } else { 0 };
        let by_rate = failed >= PARTS / 2 && self.criteria.threshold.is_reached_by(failed, calls.max(promised));
        let tripped = witness.has_fresh_trip();
        SpanEvidence { calls, failed, expected, promised, failing: tripped || by_rate, tripped }
    }
}

impl Witness<'_> {
    /// Evidence expires after the longest span.
    fn is_fresh(&self) -> bool {
        self.age < span(SPANS - 1)
    }

    fn has_fresh_trip(&self) -> bool {
        self.tripped && self.is_fresh()
    }

    pub(super) fn is_caller(&self) -> bool {
        self.myself || self.rate > 0 || self.is_fresh()
    }
}

/// One caller's calls in one span, in millionths.
#[derive(Clone, Copy, Debug)]
struct SpanEvidence {
    calls: u64,
    failed: u64,
    /// The calls expected from its published rate.
    expected: u64,
    /// The expected calls that count as successes unless reported.
    promised: u64,
    failing: bool,
    tripped: bool,
}

/// The fixed-point scale of calls and hosts: rates produce small fractions of both.
const PARTS: u64 = 1_000_000;

/// Fewest hosts, heard in one span, that can represent a whole quorum. Chosen by feel: two unlucky calls of infrequent
/// callers must not complete the quorum of a few busy outliers.
const QUORUM_REPORTED_MIN: u64 = 5;

/// Fewest local calls that can overrule peers: two successes may be luck.
const FIRST_HAND_MIN: u64 = 3;
