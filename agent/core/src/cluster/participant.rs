//! Takes one service through a cluster trip on this host: it enters the trip, stays Open, shares probes with its peers,
//! leaves the trip, and ramps.
//!
//! Each method changes that one service only, and leaves a list of [`SideEffect`]s. The registry carries them out,
//! because they also concern the service's ancestors, its deadline and the peers.
//!
//! During a ramp a host reports to a few random peers five times a second, and they do not relay it. So each host hears
//! about twenty others a second, however large the cluster is. A host that has just begun to call joins the ramp of the
//! others: after a rolling restart during a recovery, all would otherwise call at once.
//!
//! If its peers trip repeatedly, a quiet host follows them, and so can open up to two more times after a repair.

use std::time::Duration;

use rand_core::Rng;

use super::decision::SharedRamp;
use super::{Cluster, ClusterDecision};
use crate::breaker::notice::{ClusterNotice, Notice, WayIn};
use crate::breaker::{Disposition, Grant, RampInputs};
use crate::calls::counts::{Classified, Sample};
use crate::calls::spans::SPANS;
use crate::digest::{PeerReport, Urgency};
use crate::policy::{AfterMaxWait, HalfOpen};
use crate::reason::Reason;
use crate::recovery::probe_order::ProbeOrder;
use crate::services::Service;
use crate::services::cluster_trip::{ClusterTrip, TripEntry};
use crate::services::own_probes::is_good_probe;
use crate::time::MonoTime;

/// A service and its cluster, borrowed for one operation.
pub struct Participant<'a> {
    pub cluster: &'a mut Cluster,
    pub service: &'a mut Service,
    pub now: MonoTime,
    pub rng: &'a mut dyn Rng,
    pub changes: Vec<SideEffect>,
}

/// A side effect for the registry to carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SideEffect {
    /// The breaker changed as part of a cluster trip. If there is no notice, only its times changed.
    Shared(Option<Notice>),
    /// The breaker changed outside a cluster trip.
    Own(Option<Notice>),
    /// A step of the cluster trip, for watchers.
    Step(ClusterNotice),
    Alert(Urgency),
    /// The service has no cluster trip any more, and may be evicted.
    Released,
}

impl Participant<'_> {
    pub fn follow(&mut self, decision: ClusterDecision) {
        match decision {
            ClusterDecision::Enter(entering) => self.enter(entering),
            ClusterDecision::Ramp(along) => self.ramp_along(along),
            ClusterDecision::Tolerate => {
                self.service.breaker.withhold_trip(self.now);
                self.changes.push(SideEffect::Own(None));
            }
            ClusterDecision::Trip(reason) => {
                self.changes.push(SideEffect::Own(self.service.breaker.trip_for(self.now, reason, self.rng)));
            }
        }
    }

    fn enter(&mut self, entering: TripEntry) {
        let (now, cluster) = (self.now, &mut self.cluster);
        let (name, number) = (self.service.name.clone(), entering.number);
        let mut cluster_trip = ClusterTrip::enter(now, entering, ProbeOrder::of(cluster.settings.seed, &name, number));
        for reported in cluster.peers.of(&name).into_iter().flat_map(|known| known.peer_reports()) {
            if let Some(participation) = reported
                .peer_report
                .digest
                .participation
                .as_ref()
                .filter(|participation| participation.number == number)
            {
                cluster_trip.probes.learn(now, &participation.probes);
            }
        }
        let numbers = cluster.peers.numbers_mut(&name);
        numbers.receive(number);
        if numbers.cutoff(now).closed_ago > RELATED_WITHIN {
            self.service.evidence.trips_without_failure = 0;
        }
        let before = self.service.cluster_trip().map(ClusterTrip::number);
        before.into_iter().for_each(|left| numbers.leave(left));
        self.service.users.closed(now);
        self.service.evidence.cluster_trip = Some(Box::new(cluster_trip));
        let wait = cluster.settings.recovery_timeout_of(self.service.breaker.policy());
        let notice = self.service.breaker.join(now, entering.reason(), entering.been, wait);
        let TripEntry { how, on_peer_reports, judged, .. } = entering;
        let entered = ClusterNotice::Entered { number, from: before, how, on_peer_reports, judged };
        self.changes.push(SideEffect::Step(entered));
        self.changes.push(SideEffect::Shared(notice));
        if how != WayIn::Adopted {
            self.changes.push(SideEffect::Alert(Urgency::Trip));
        }
    }

    /// Leaves the cluster trip because the service has recovered.
    fn leave(&mut self, reason: Reason) {
        let Some(cluster_trip) = self.service.cluster_trip_mut() else { return };
        let (number, fastest) = (cluster_trip.number(), cluster_trip.probes.fastest());
        let are_probes_mixed = cluster_trip.probes.history().is_mixed();
        cluster_trip.close(self.now);
        let has_succeeded = cluster_trip.own.successes > 0;
        let (is_wanted, evidence) = (self.service.is_wanted(self.now), &mut self.service.evidence);
        let calls = evidence.spans.counted(self.now)[SPANS - 1] + evidence.unjudged(self.now);
        evidence.trips_without_failure =
            if calls.failed > 0 { 0 } else { evidence.trips_without_failure.saturating_add(is_wanted.into()) };
        evidence.forget();
        evidence.left_after_success = has_succeeded;
        self.cluster.peers.numbers_mut(&self.service.name).close(self.now, number);
        let left = ClusterNotice::Left { number, reason: reason.clone() };
        self.changes.push(SideEffect::Step(left));
        let ramp_inputs = RampInputs { are_probes_mixed, ..self.cluster.ramp_inputs(self.now, self.service, fastest) };
        let notice = self.service.breaker.recover(self.now, reason, ramp_inputs, self.rng);
        if self.service.evidence.has_followed_needlessly() {
            self.service.breaker.ramp_apart();
        }
        self.changes.push(SideEffect::Shared(notice));
    }

    /// Leaves the cluster trip on this host's evidence alone. It continues for the peers, so they are not told that it
    /// closed.
    fn leave_alone(&mut self, reason: Reason) {
        self.leave(reason);
        self.service.breaker.ramp_apart();
        self.service.evidence.cluster_trip = None;
    }

    /// Closes on this host alone, because `half_open.max_wait` has passed without a verdict.
    pub fn close_without_verdict(&mut self, reason: Reason) {
        if self.service.cluster_trip().is_some() {
            self.leave_by_hand(reason.clone());
        }
        self.changes.push(SideEffect::Own(self.service.breaker.close_unused(self.now, reason)));
    }

    /// Applies the timers that only matter to a call.
    pub fn asked(&mut self) {
        self.half_open_if_over();
        let HalfOpen { max_wait, after_max_wait, .. } = self.service.breaker.policy().half_open;
        let awaited_since = self.service.cluster_trip().and_then(|cluster_trip| cluster_trip.own.awaited_since);
        if after_max_wait == AfterMaxWait::Closed && awaited_since.is_some_and(|since| self.now >= since + max_wait) {
            self.close_without_verdict(Reason::MaxWaitOver);
        }
    }

    /// Leaves the cluster trip because an operator or a timer closed the service. Peers are not told that it closed.
    pub fn leave_by_hand(&mut self, reason: Reason) {
        self.service.evidence.forget();
        self.cluster.peers.close_by_hand(self.now, &self.service.name);
        if let Some(cluster_trip) = self.service.evidence.cluster_trip.take_if(|cluster_trip| !cluster_trip.is_closed())
        {
            let left = ClusterNotice::Left { number: cluster_trip.number(), reason };
            self.changes.push(SideEffect::Step(left));
        }
        self.changes.push(SideEffect::Released);
    }

    /// Closes a service that has no calls to probe with. Peers are not told that the cluster trip closed.
    pub fn close_unused(&mut self, reason: Reason) {
        if let Some(cluster_trip) =
            self.service.evidence.cluster_trip.take().filter(|cluster_trip| !cluster_trip.is_closed())
        {
            let number = cluster_trip.number();
            self.cluster.peers.numbers_mut(&self.service.name).leave_unused(number);
            self.changes.push(SideEffect::Step(ClusterNotice::Left { number, reason: reason.clone() }));
        }
        self.changes.push(SideEffect::Own(self.service.breaker.close_unused(self.now, reason)));
    }

    /// Applies the cluster trip's timers.
    pub fn expire(&mut self) {
        if self.service.reported_until().is_some_and(|until| until <= self.now) {
            self.service.evidence.cluster_trip = None;
            self.changes.push(SideEffect::Released);
        } else {
            if self.service.is_wanted(self.now) {
                self.half_open_if_over();
            }
            self.decide_by_probes();
        }
    }

    /// Rejoins the cluster trip when an override expires, unless the cluster trip is known to be closed.
    pub fn resume(&mut self) {
        let held_until = self.service.breaker.state().local_override().and_then(|local_override| local_override.until);
        let is_over = held_until.is_some_and(|until| until <= self.now);
        let Some(cluster_trip) = self.service.evidence.cluster_trip.as_ref().filter(|_| is_over) else { return };
        let numbers = self.cluster.peers.of(&self.service.name).map(|known| known.numbers).unwrap_or_default();
        if cluster_trip.is_closed() {
            return;
        }
        if cluster_trip.number() <= numbers.closed.max(numbers.left) {
            // Nothing else would end this participation, and it would keep the service from being evicted.
            self.service.evidence.cluster_trip = None;
            return;
        }
        let (been, whole) =
            (cluster_trip.been(self.now), self.cluster.settings.recovery_timeout_of(self.service.breaker.policy()));
        let notice = self.service.breaker.join(self.now, cluster_trip.entering.reason(), been, whole);
        self.changes.push(SideEffect::Shared(notice));
    }

    /// Begins shared probing if the cluster trip's Open period has ended.
    fn half_open_if_over(&mut self) {
        let Some(change) = self.service.breaker.probe_together(self.now) else { return };
        let number = self.service.cluster_trip().map_or(0, ClusterTrip::number);
        self.changes.push(SideEffect::Step(ClusterNotice::HalfOpen { number }));
        self.changes.push(SideEffect::Shared(Some(change)));
        // Others may have probed enough while it was Open here.
        self.decide_by_probes();
    }

    /// Grants a probe: an extra one, or else by claiming the next turn.
    #[cold]
    pub fn grant_probe(&mut self, is_extra: bool) -> Grant {
        let Some(cluster_trip) = self.service.evidence.cluster_trip.as_mut() else { return Grant::Unenforced };
        self.cluster.probes = self.cluster.probes.wrapping_add(1);
        let serial = self.cluster.probes;
        cluster_trip.own.granted_at = Some(self.now);
        cluster_trip.own.awaited_since.get_or_insert(self.now);
        if is_extra {
            cluster_trip.probes.start_unclaimed(serial);
            self.changes.push(SideEffect::Step(ClusterNotice::ExtraProbe { number: cluster_trip.number() }));
            return Grant::Probe(serial);
        }
        let probe = cluster_trip.probes.claim(self.now, serial);
        let notice = ClusterNotice::Probe { number: cluster_trip.number(), probe };
        self.changes.push(SideEffect::Step(notice));
        self.changes.push(SideEffect::Alert(Urgency::Trip));
        Grant::Probe(serial)
    }

    /// Records the outcome of a shared probe, and returns how it was counted.
    #[cold]
    pub fn settle_probe(&mut self, serial: u32, judged: Classified) -> Disposition {
        let is_probing = self.service.cluster_trip().is_some();
        let policy = self.service.breaker.policy();
        let sample = match judged {
            Classified::Counts(sample) => Some(sample),
            Classified::Vanished(lineage) => Some(Sample::lease_over(lineage)),
            Classified::Answered | Classified::Nowhere => None,
        };
        // Any answer shows that the service is up, but its latency may not be typical.
        let good = sample.map_or(judged == Classified::Answered, |sample| is_good_probe(policy, sample));
        let returned = self.service.evidence.cluster_trip.as_mut().and_then(|cluster_trip| {
            if good {
                cluster_trip.probes.claim_if_unclaimed(self.now, serial);
            }
            Some((cluster_trip.probes.returned(serial)?, cluster_trip))
        });
        let Some((probe, cluster_trip)) = returned else {
            return if sample.is_some() { Disposition::Dropped } else { Disposition::Nowhere };
        };
        if good {
            cluster_trip.probes.succeeded(probe, sample.and_then(Sample::duration));
            if is_probing && self.cluster.settings.switches.own_probes {
                self.service.round.keep_turn();
            }
        } else if sample.is_none_or(|sample| sample.is_host_fault() || cluster_trip.blame.excuses(sample.lineage)) {
            return Disposition::Nowhere;
        } else {
            cluster_trip.probes.failed(probe);
        }
        cluster_trip.own.record(policy, good, sample);
        let notice = ClusterNotice::Probed { number: cluster_trip.number(), probe, good };
        self.changes.push(SideEffect::Step(notice));
        self.decide_by_probes();
        self.changes.push(SideEffect::Alert(Urgency::Trip));
        sample.map_or(Disposition::Answered, Disposition::Probe)
    }

    /// Merges a peer's probe results for this host's cluster trip.
    pub fn learn(&mut self, peer_report: &PeerReport) {
        let Some(participation) = &peer_report.digest.participation else { return };
        let cluster_trip = self.service.evidence.cluster_trip.as_mut();
        // This applies after closing too, because peers may still need this host's successes.
        if let Some(cluster_trip) = cluster_trip.filter(|cluster_trip| cluster_trip.number() == participation.number) {
            cluster_trip.probes.learn(self.now, &participation.probes);
            if peer_report.digest.flags.thawed {
                self.service.breaker.note_thaw(self.now);
            }
            self.decide_by_probes();
        }
    }

    /// Leaves the cluster trip once enough probes have succeeded, of all hosts or of this one, and its waits are over.
    fn decide_by_probes(&mut self) {
        let (policy, may_leave_alone) = (self.service.breaker.policy(), self.cluster.settings.switches.own_probes);
        let needed = policy.half_open.verdict.probes();
        let own = self
            .service
            .cluster_trip()
            .and_then(|cluster_trip| cluster_trip.own.passed(policy))
            .filter(|_| may_leave_alone);
        let reported = self.cluster.peers.of(&self.service.name).into_iter().flat_map(|known| known.peer_reports());
        let (may_degrade, must_wait) =
            (self.service.breaker.may_degrade(), self.service.breaker.retry_at(self.now).is_some());
        let Some(cluster_trip) = self.service.cluster_trip_mut() else { return };
        let participations = reported.filter_map(|reported| reported.peer_report.digest.participation.as_ref());
        let number = cluster_trip.number();
        let good = cluster_trip.probes.pool(
            participations
                .filter(|participation| participation.number == number)
                .map(|participation| &participation.probes),
        );
        let good = if may_degrade && good > 0 { good.max(cluster_trip.probes.history().successes()) } else { good };
        if good < needed && own.is_none() || must_wait {
            return;
        }
        match self.service.breaker.state().open_until() {
            Some(until) if self.now < until => {}
            Some(_) => self.half_open_if_over(),
            None => match own.filter(|_| good < needed) {
                Some(probes) => self.leave_alone(Reason::ProbesSucceeded { probes }),
                None => self.leave(Reason::ProbesSucceeded { probes: good }),
            },
        }
    }

    /// Adjusts the ramp, and reports it to peers.
    pub fn steer(&mut self) -> Option<Notice> {
        let mut peer_ramps = self.cluster.peer_ramps(self.now, &self.service.name);
        peer_ramps.extend(self.cluster.fleet_ramp(self.now, self.service));
        if let Some((ramp, usual)) = self.service.breaker.ramp_mut().zip(self.service.backlogs.usual_misses()) {
            ramp.adopt_baseline(usual);
        }
        let notice = self.service.breaker.steer(self.now, &peer_ramps, self.rng);
        let ramps = self.service.breaker.ramp().is_some();
        if !ramps && self.service.breaker.has_thawed(self.now) {
            self.changes.push(SideEffect::Alert(Urgency::Poll));
        }
        if ramps && self.service.evidence.polled.is_none_or(|at| self.now.since(at) >= REPORT_EVERY) {
            self.service.evidence.polled = Some(self.now);
            self.changes.push(SideEffect::Alert(Urgency::Poll));
        }
        notice
    }

    /// Adopts the peers' ramp.
    fn ramp_along(&mut self, along: SharedRamp) {
        let name = self.service.name.clone();
        let reported = self.cluster.peer_digests(self.now, &name);
        let fastest_us = reported.filter_map(|(digest, _)| digest.participation?.probes.fastest_us).min();
        let fastest = fastest_us.map(|took| Duration::from_micros(took.get().into()));
        let ramp_inputs = self.cluster.ramp_inputs(self.now, self.service, fastest);
        self.cluster.peers.numbers_mut(&name).leave(along.number);
        let breaker = &mut self.service.breaker;
        let notice = breaker.follow(self.now, along.number, ramp_inputs, along.share, self.rng);
        self.changes.push(SideEffect::Own(notice));
    }
}

/// A cluster trip that begins this soon after the last one probably has the same cause.
const RELATED_WITHIN: Duration = Duration::from_secs(120);

/// The shortest time between ramp reports: every third check, so five or six a second.
const REPORT_EVERY: Duration = Duration::from_millis(150);
