//! A service's cluster state on this host: the host's own report, and its participation in a cluster trip.
//!
//! The report counts only the host's own calls. Peer reports never enter it, and being in a cluster trip is no
//! evidence. It is cleared when the breaker closes and when the host leaves a cluster trip, because earlier calls say
//! nothing about the service's present health. Otherwise the same failures would trip a service that is called once a
//! minute again.

use super::cluster_trip::ClusterTrip;
use crate::breaker::Breaker;
use crate::breaker::state::StateKind;
use crate::calls::counts::Sample;
use crate::calls::spans::{OwnSpans, SPANS, Span};
use crate::reason::{RateOf, Reason};
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnEvidence {
    pub spans: OwnSpans,
    /// The calls that are shown but never judged: the probes of a cluster trip, and outcomes that the breaker dropped.
    unjudged: Option<Box<OwnSpans>>,
    pub row: u32,
    /// Whether the breaker is open because of the service's failures, rather than an operator's action, slow calls, or
    /// the host's own fault.
    pub tripped: bool,
    /// This host's participation in a cluster trip, if it is in one or has recently left one.
    pub cluster_trip: Option<Box<ClusterTrip>>,
    /// Whether this host's last probe in the cluster trip that it has left succeeded.
    pub left_after_success: bool,
    /// The consecutive cluster trips in which this host had demand, but no failure of its own.
    pub trips_without_failure: u32,
    /// Since when the pooled calls have met the trip condition, for policies with `sustained`.
    pub tripping_since: Option<MonoTime>,
    /// When the last failure alert was sent.
    pub alerted: Option<MonoTime>,
    /// When a ramp or a success was last due to be reported.
    pub polled: Option<MonoTime>,
}

impl OwnEvidence {
    /// Records a local call, unless it failed by the host's own fault.
    #[inline]
    pub fn record_own(&mut self, now: MonoTime, sample: Sample) -> Option<Span> {
        if sample.is_host_fault() {
            return None;
        }
        let span = sample.span();
        self.spans.record(now, span);
        self.row = if sample.is_failure() { self.row.saturating_add(1) } else { 0 };
        Some(span)
    }

    /// Records `calls` calls like `sample` for display only, unless they failed by the host's own fault.
    pub fn record_unjudged(&mut self, now: MonoTime, sample: Sample, calls: u32) {
        if !sample.is_host_fault() {
            let failed = if sample.is_failure() { calls } else { 0 };
            self.unjudged.get_or_insert_default().record(now, Span { calls, failed });
        }
    }

    /// Returns the calls of the longest span that are not judged.
    pub fn unjudged(&self, now: MonoTime) -> Span {
        self.unjudged.as_ref().map(|spans| spans.counted(now)[SPANS - 1]).unwrap_or_default()
    }

    /// Updates the evidence after a local transition of the breaker.
    pub fn follow(&mut self, now: MonoTime, breaker: &Breaker) {
        match breaker.state().kind() {
            StateKind::Open => self.tripped = self.is_trip_evidence(now, breaker),
            StateKind::Closed | StateKind::Ramping => self.forget(),
            // HalfOpen keeps the value of `tripped` from the trip before it.
            StateKind::HalfOpen => {}
            StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly => self.tripped = false,
        }
    }

    /// Whether this host has repeatedly rejected calls for failures that it did not have. Once is normal, because a
    /// cluster trip protects most hosts before they fail.
    pub fn has_followed_needlessly(&self) -> bool {
        self.trips_without_failure >= 2
    }

    /// Clears the report.
    pub fn forget(&mut self) {
        self.spans = OwnSpans::default();
        self.unjudged = None;
        self.row = 0;
        self.left_after_success = false;
        self.tripping_since = None;
        self.tripped = false;
    }

    /// Whether the breaker is Open on the service's failures, or was when it entered a cluster trip that is still Open,
    /// so that peers judge by the same evidence. This ends with HalfOpen, so that old evidence cannot reopen the
    /// service; a failed early probe renews it.
    pub fn is_tripped(&self, breaker: &Breaker) -> bool {
        self.tripped && breaker.is_failing()
    }

    fn is_trip_evidence(&self, now: MonoTime, breaker: &Breaker) -> bool {
        let failures = match breaker.reason().map(Reason::condition) {
            Some(Reason::ConsecutiveFailures { .. } | Reason::Count { .. } | Reason::Unusual { .. }) => true,
            Some(Reason::Rate { of: RateOf::Failures | RateOf::Timeouts | RateOf::Kind(_), .. }) => true,
            Some(Reason::ClusterHastened { .. } | Reason::FleetHastened { is_cluster_trip: false, .. }) => true,
            // It reopens for the reason it had before.
            Some(Reason::ProbeFailed | Reason::ProbeLeaseOver | Reason::MaxWaitOver) => return self.tripped,
            _ => false,
        };
        let own_fault = breaker.tally(now).counts().host_faults;
        let failed = self.spans.counted(now)[SPANS - 1].failed;
        failures && failed > 0 && u64::from(failed) >= own_fault
    }
}
