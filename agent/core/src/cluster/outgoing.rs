//! What this host sends to its peers: failure digests, alerts, and its own status.
//!
//! A digest holds the state of a service and the host's own calls, never what peers reported. An alert is a digest that
//! should not wait. A single failure raises one too, and the cluster's budget decides how far it travels.
//!
//! Second-hand evidence is never a vote, so hosts cannot keep a cluster trip alive by echoing each other.

use std::time::Duration;

use super::outlier::LOOK_EVERY;
use super::{Authority, Cluster};
use crate::breaker::state::StateKind;
use crate::calls::spans::{SPANS, Span, Spans, coarse};
use crate::digest::{Alert, FailureDigest, Flags, HostStatus, RampStatus, Urgency};
use crate::reason::Reason;
use crate::services::SlotId;
use crate::services::{Service, Services};
use crate::time::MonoTime;

impl Cluster {
    /// Returns up to `most` digests of services that are not plainly healthy, worst state first, then by name.
    /// Overrides are local and are not reported.
    pub fn digests(&mut self, now: MonoTime, services: &Services, most: usize) -> Vec<FailureDigest> {
        let (mut unwell, mut digests) = (std::mem::take(&mut self.unwell), Vec::new());
        unwell.retain(|slot| {
            let reported =
                services.get(*slot).and_then(|service| self.digest(now, service, services.seen(now, service)));
            let ill = reported.is_some();
            digests.extend(reported);
            ill
        });
        self.unwell = unwell;
        digests.sort_by(|a: &FailureDigest, b| (priority(a), &a.service).cmp(&(priority(b), &b.service)));
        digests.truncate(most);
        digests.iter_mut().for_each(|digest| digest.sequence = self.next_sequence());
        self.promises.renew(now, services);
        digests
    }

    /// Notes a failed call of this host. Returns how urgently peers must learn of it, if they must.
    pub fn call_failed(&mut self, now: MonoTime, slot: SlotId, service: &mut Service) -> Option<Urgency> {
        self.unwell.insert(slot);
        self.promises.check(now, slot, service);
        // A host can only find itself an outlier by comparison with others.
        self.examine_at = self.examine_at.or(self.peers.is_anybody_known().then(|| now + LOOK_EVERY));
        // An open breaker has already raised its alert.
        if service.state() == StateKind::Open || service.evidence.alerted.is_some_and(|at| now.since(at) < ALERT_EVERY)
        {
            return None;
        }
        service.evidence.alerted = Some(now);
        Some(if service.evidence.row > 1 { Urgency::Failing } else { Urgency::Lone })
    }

    /// Whether the end of this host's failures is urgent, because it may earn a probe for a peer that has tripped
    /// alone.
    pub fn has_news_of_success(&self, now: MonoTime, service: &mut Service) -> bool {
        let is_due = service.evidence.polled.is_none_or(|at| now.since(at) >= SUCCESS_EVERY);
        if service.evidence.row > 0 || service.state() != StateKind::Closed || !is_due {
            return false;
        }
        service.evidence.polled = Some(now);
        self.peer_digests(now, &service.name).any(|(digest, _)| digest.flags.tripped && digest.participation.is_none())
    }

    /// The alert about a service, unless there is nothing to report.
    pub fn alert(&mut self, now: MonoTime, services: &Services, slot: SlotId, urgency: Urgency) -> Option<Alert> {
        self.unwell.insert(slot);
        let service = services.at(slot);
        let mut digest = self.digest(now, service, services.seen(now, service))?;
        digest.sequence = self.next_sequence();
        (self.settings.switches.alerts && !self.settings.is_alone).then_some(Alert { urgency, digest })
    }

    /// This host's status. Its rates are those of the last [`Cluster::digests`].
    pub fn status(&self) -> HostStatus {
        let (zone, rates) = (self.settings.zone.clone(), self.promises.rates());
        HostStatus { zone, rates, outlier: self.health.is_outlier(), isolated: self.is_isolated }
    }

    fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// Returns a service's digest, or `None` if it is plainly healthy, forced open or disabled.
    fn digest(&self, now: MonoTime, service: &Service, spans: Spans) -> Option<FailureDigest> {
        let state = match service.state() {
            StateKind::ForcedOpen | StateKind::Disabled => return None,
            // MetricsOnly lets calls through, so its report is valid. The override itself is not reported.
            StateKind::MetricsOnly | StateKind::Closed => StateKind::Closed,
            state @ (StateKind::Open | StateKind::HalfOpen | StateKind::Ramping) => state,
        };
        let (total, failed) = if service.cluster_trip().is_some() {
            let Span { calls, failed } = service.evidence.unjudged(now);
            (calls.into(), failed.into())
        } else {
            let counts = *service.breaker.tally(now).counts();
            (counts.total, counts.failed - counts.host_faults)
        };
        let since = service.breaker.since();
        let participation =
            service.reported_cluster_trip().map(|cluster_trip| cluster_trip.published(now, &service.breaker));
        // Peers learn of failed health checks separately, and no local call is evidence for this state.
        let by_checks = state == StateKind::Open && matches!(service.breaker.reason(), Some(Reason::ChecksFail { .. }));
        let overdue = service.may_limit() && service.is_wanted(now) && service.backlogs.are_overdue(now);
        let is_delayed = state == StateKind::Closed && now < service.backlogs.own_delay_until;
        let is_quiet = (state == StateKind::Closed || by_checks) && !overdue && !is_delayed;
        if is_quiet && failed == 0 && spans[SPANS - 1].failed == 0 && participation.is_none() {
            return None;
        }
        let tolerating = spans[SPANS - 1].failed > 0 && service.breaker.tolerates_failures(now);
        Some(FailureDigest {
            age: now.since(since),
            total,
            failed,
            flags: Flags {
                tripped: service.evidence.is_tripped(&service.breaker),
                outlier: self.health.is_outlier(),
                isolated: self.is_isolated,
                advisory: self.settings.authority_over(service.breaker.policy()) == Authority::Advisory,
                wanted: service.is_wanted(now),
                waiting: service.breaker.waits_until(now).is_some(),
                overdue,
                tolerating,
                thawed: !tolerating && service.breaker.has_thawed(now),
                overloaded: is_delayed || service.breaker.ramp().is_some_and(|ramp| ramp.is_overloaded()),
            },
            spans,
            participation,
            demand: if state == StateKind::Closed { 0 } else { coarse(service.breaker.demand.rate(now)) },
            ramp: service.breaker.ramp().map(|ramp| {
                Box::new(RampStatus { share: ramp.share(), seen: ramp.seen(now), baseline: ramp.shared_baseline() })
            }),
            ..FailureDigest::of(service.name.clone(), state)
        })
    }
}

/// Orders the digests: services that reject calls come first, in case there is no room for all.
fn priority(digest: &FailureDigest) -> u8 {
    match digest.state {
        StateKind::Open => 0,
        StateKind::HalfOpen | StateKind::Ramping => 1,
        StateKind::Closed | StateKind::ForcedOpen | StateKind::Disabled | StateKind::MetricsOnly => 2,
    }
}

/// The shortest time between two failure alerts for one service. Alerts are batched into datagrams for a millisecond or
/// two, and the newest supersedes the others.
const ALERT_EVERY: Duration = Duration::from_millis(5);

const SUCCESS_EVERY: Duration = Duration::from_secs(1);
