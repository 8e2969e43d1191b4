//! Decides from the cluster's evidence whether this host starts or joins a cluster trip of a service.
//!
//! The decision is a pure function of current knowledge ([`EligibleCallers::decide`]); `participant` applies it.
//! Cluster trips are numbered, and there are three ways into one. If its own judgement trips, a host *starts* a new one
//! or *joins* a peer's. Otherwise it *adopts* one that enough peers are in. A host enters no trip while it is
//! overridden or its own calls succeed, and never re-enters a trip that it has left. The exception is a trip that it
//! left without probes: the host rejoins that as soon as a call fails.
//!
//! If a global service has tripped in another pool (a region of the fleet), a few failures on two hosts suffice
//! ([`Criteria::corroborated`]), and a host trips its own breaker on a short run of failures.
//!
//! **Invariant:** a host only moves to trips with higher numbers, and leaves the last one only by closing it.

use std::collections::BTreeSet;
use std::time::Duration;

use super::peers::{CallingPeer, Cutoff, TripNumbers};
use super::quorum::{Criteria, QUORUM_MIN, Witness, judge, quorum};
use super::{Authority, Cluster, criteria, tolerance};
use crate::breaker::notice::WayIn;
use crate::breaker::state::StateKind;
use crate::calls::spans::{SPANS, Span, index_of, span};
use crate::digest::Phase;
use crate::judgement::{Judgement, Scope};
use crate::name::ServiceName;
use crate::policy::{Policy, Rate};
use crate::reason::Reason;
use crate::services::SlotId;
use crate::services::cluster_trip::{ClusterTrip, TripEntry};
use crate::services::{Service, Services};
use crate::time::MonoTime;

/// The callers of one service that count: those that are not outliers or overridden, this host among them.
pub(super) struct EligibleCallers<'a> {
    cluster: &'a Cluster,
    callers: Vec<CallingPeer<'a>>,
    /// This host's own evidence.
    own: Witness<'a>,
    /// The cluster trip that this host is in.
    cluster_trip: Option<&'a ClusterTrip>,
    /// Whether this host's calls count: it is neither overridden nor an outlier.
    is_fit: bool,
    /// Whether the policy allows tolerating failures, and whether this host is tolerating them now.
    may_tolerate: bool,
    is_tolerating: bool,
    criteria: Criteria,
    authority: Authority,
    cluster_recovery_timeout: Duration,
    /// The other pools in which the service has tripped, if it is global.
    tripped_pools: u32,
    numbers: TripNumbers,
    cutoff: Cutoff,
    /// The numbers of the cluster trips that have a caller in them, this host included.
    occupied: BTreeSet<u64>,
}

/// The action that a judgement calls for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterDecision {
    /// This host enters a cluster trip.
    Enter(TripEntry),
    /// The local breaker trips early because of peer reports.
    Trip(Reason),
    /// This host joins the ramp that most peers are on, because it has only just begun to call the service.
    Ramp(SharedRamp),
    /// The failures are tolerated. They would cause a trip if the service were not still serving other calls.
    Tolerate,
}

/// A ramp that most peers are on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedRamp {
    pub number: u64,
    /// The median of their shares.
    pub share: Rate,
}

impl<'a> EligibleCallers<'a> {
    /// Collects the current callers of a service and this host's evidence. The service need not be tracked.
    pub(super) fn of(cluster: &'a Cluster, now: MonoTime, name: &'a ServiceName, services: &'a Services) -> Self {
        let service = services.view(name.as_str());
        let numbers = cluster.peers.of(name).map(|known| known.numbers).unwrap_or_default();
        let callers: Vec<_> = cluster.fit_callers(now, name).collect();
        let cluster_trip = service.and_then(Service::cluster_trip);
        let own = Witness {
            spans: service.map(|service| services.seen(now, service)).unwrap_or_default(),
            age: Duration::ZERO,
            zone: cluster.settings.zone.as_deref(),
            rate: service.map_or(0, |service| service.evidence.spans.rate(now)),
            tripped: service.is_some_and(|service| service.evidence.is_tripped(&service.breaker)),
            in_cluster_trip: cluster_trip.is_some(),
            myself: true,
        };
        let is_overridden = service.is_some_and(|service| service.state().is_overridden());
        let is_fit = !is_overridden && !cluster.is_outlier();
        let ours = cluster_trip.filter(|_| is_fit).map(ClusterTrip::number);
        let occupied = callers
            .iter()
            .filter_map(|caller| caller.participation())
            .map(|participation| participation.number)
            .chain(ours)
            .collect();
        let (default, breaker) = (Policy::default(), service.map(|service| &service.breaker));
        let (settings, policy) = (&cluster.settings, breaker.map_or(&default, |breaker| breaker.policy()));
        let (criteria, cutoff) = (criteria::of(now, settings, policy, breaker), numbers.cutoff(now));
        let (authority, cluster_recovery_timeout) =
            (settings.authority_over(policy), settings.recovery_timeout_of(policy));
        // A ramp has failures by design, and other pools may just be slower to recover.
        let is_settled = |service: &&Service| service.breaker.ramp().is_none();
        let tripped_pools = service.filter(is_settled).map_or(0, |of| cluster.outage_elsewhere(now, of).tripped_pools);
        Self {
            cluster,
            callers,
            own,
            cluster_trip,
            is_fit,
            may_tolerate: policy.tolerates_before_trip(),
            is_tolerating: breaker.is_some_and(|breaker| breaker.tolerates_failures(now)),
            criteria,
            authority,
            cluster_recovery_timeout,
            tripped_pools,
            numbers,
            cutoff,
            occupied,
        }
    }

    /// Keeps the pooled failure rate from causing a trip until it has lasted for the policy's `sustained`. Returns the
    /// time since which it has lasted. Tripped hosts have already waited that long.
    pub(super) fn apply_sustained(&mut self, now: MonoTime, service: &Service) -> Option<MonoTime> {
        let sustained = service.breaker.policy().conditions.sustained?;
        let is_corroborated = || self.tripped_pools > 0 && self.judged_by(&self.criteria.corroborated()).trips;
        let holds = self.cluster_trip.is_none() && self.may_trip() && (self.judged().trips || is_corroborated());
        let since = holds.then(|| service.evidence.tripping_since.unwrap_or(now));
        self.criteria.trips_by_rate &= since.is_some_and(|since| now.since(since) >= sustained);
        since
    }

    /// Returns the action that the current evidence calls for, if any.
    pub(super) fn decide(&self, now: MonoTime, slot: SlotId, service: &Service) -> Option<ClusterDecision> {
        let advisory = self.authority == Authority::Advisory;
        if advisory || service.breaker.state().local_override().is_some() {
            return None;
        }
        if service.cluster_trip().is_some() {
            return Some(ClusterDecision::Enter(self.entering(self.to_adopt()?, WayIn::Adopted, self.judged())));
        }
        let may_follow =
            service.breaker.state().kind() == StateKind::Closed && self.authority == Authority::Authoritative;
        if let Some(along) = may_follow.then(|| self.to_ramp_along(now, service)).flatten() {
            return Some(ClusterDecision::Ramp(along));
        }
        if self.has_recovered_alone(service) {
            return None;
        }
        let decision = self.decide_by_pooled_calls(slot).or_else(|| self.trip_on_first_failures(service))?;
        Some(if service.breaker.works_in_part(now) { ClusterDecision::Tolerate } else { decision })
    }

    /// Whether the failures after a recent cluster trip affect only the peers. That is so if this host has no failures,
    /// and either its calls have succeeded while most failing peers never recovered, or it has already followed them
    /// into two trips without a failure of its own. It then ignores their failures for the longest span. Otherwise it
    /// would enter each new trip, and end it with its own probes.
    fn has_recovered_alone(&self, service: &Service) -> bool {
        let has_succeeded = service.evidence.left_after_success || self.own.spans[SPANS - 1].calls > 0;
        let is_recent = self.cutoff.closed_ago < span(SPANS - 1);
        if !(self.criteria.switches.own_probes && is_recent) || self.fails_here() {
            return false;
        }
        let since_close = self.callers.iter().map(|caller| caller.spans(self.cutoff).0[SPANS - 1]);
        let failing: Vec<Span> = since_close.filter(|calls| calls.failed > 0).collect();
        let has_not_recovered = |of: &&Span| self.criteria.threshold.is_reached_by(of.failed.into(), of.calls.into());
        service.evidence.has_followed_needlessly()
            || has_succeeded && failing.iter().filter(has_not_recovered).count() * 2 > failing.len()
    }

    fn decide_by_pooled_calls(&self, slot: SlotId) -> Option<ClusterDecision> {
        let enter = |(number, how), judged| Some(ClusterDecision::Enter(self.entering(number, how, judged)));
        // The only known callers may be two broken hosts, while many healthy ones publish no rate for the service.
        if self.cluster.promises.may_be_unknown(slot) && !self.fails_here() {
            return None;
        }
        let adopted = self.to_adopt();
        if !self.may_trip() && adopted.is_none() {
            return None;
        }
        let mut judged = self.judged();
        if self.is_tolerated(&judged) {
            if adopted.is_none() {
                return Some(ClusterDecision::Tolerate);
            }
            judged.trips = false;
        }
        if self.tripped_pools > 0 && !judged.trips {
            let corroborated = self.judged_by(&self.criteria.corroborated());
            if corroborated.trips && !corroborated.first_hand_good && self.are_first_failures(&corroborated) {
                return self.follow_other_regions(corroborated);
            }
            // Peers stop calling after a few failures, so the usual span would reach back to successes before the
            // outage.
            judged = Judgement { trips: false, ..corroborated };
        }
        if judged.first_hand_good {
            return None;
        }
        match self.authority {
            Authority::Accelerate if judged.trips => self.trip_sooner(&judged),
            Authority::Accelerate | Authority::Advisory => None,
            Authority::Authoritative if judged.trips => enter(self.to_enter(), judged),
            Authority::Authoritative => {
                let number = adopted?;
                // Local calls that have succeeded since then overrule the peers' judgement.
                let judged = Some(self.judged_since(number, &judged)).filter(|judged| !judged.first_hand_good)?;
                enter((number, WayIn::Adopted), judged)
            }
        }
    }

    /// Whether hardly any call failed before the judged ones. Background errors would meet the lowered criteria by
    /// chance.
    fn are_first_failures(&self, judged: &Judgement) -> bool {
        let minute = self.judged_by(&Criteria { shortest_span: SPANS - 1, ..self.criteria });
        minute.failed.saturating_sub(judged.failed) <= minute.calls / BACKGROUND_ONE_IN
    }

    /// Trips the local breaker if the service has tripped in another pool, and a run of calls fails on a host that had
    /// hardly any failures before. Judging the pooled calls would take longer, because their spans include the
    /// successes just before the outage.
    fn trip_on_first_failures(&self, service: &Service) -> Option<ClusterDecision> {
        let (run, minute) = (service.evidence.row, self.own.spans[SPANS - 1]);
        let are_first = self.own_calls(JUST_BEFORE).failed <= run
            && u64::from(minute.failed.saturating_sub(run)) <= u64::from(minute.calls) / BACKGROUND_ONE_IN;
        let is_closed = service.breaker.state().kind() == StateKind::Closed;
        let conditions = &service.breaker.policy().conditions;
        let trips_on_runs = conditions.failure_threshold.is_some() && conditions.sustained.is_none();
        (self.tripped_pools > 0 && is_closed && trips_on_runs && run.min(minute.failed) >= FIRST_FAILURES && are_first)
            .then(|| self.trip_after_other_regions(Span { calls: run, failed: run }))
    }

    fn trip_after_other_regions(&self, own: Span) -> ClusterDecision {
        let (failed, calls) = (own.failed.into(), own.calls.into());
        ClusterDecision::Trip(Reason::FleetHastened {
            failed,
            calls,
            pools: self.tripped_pools,
            is_cluster_trip: false,
        })
    }

    /// Trips after another pool has tripped. A cluster trip needs two callers and an authoritative cluster. Otherwise a
    /// host with failures trips its own breaker.
    fn follow_other_regions(&self, judged: Judgement) -> Option<ClusterDecision> {
        let pools = self.tripped_pools;
        if self.authority == Authority::Authoritative && judged.callers as usize >= QUORUM_MIN {
            let (number, how) = self.to_enter();
            return Some(ClusterDecision::Enter(TripEntry {
                tripped_pools: pools,
                ..self.entering(number, how, judged)
            }));
        }
        Some(self.own_calls(judged.span)).filter(|own| own.failed > 0).map(|own| self.trip_after_other_regions(own))
    }

    /// Trips the local breaker early, where peers may only accelerate a trip. At least two local calls must have
    /// failed, at the threshold rate.
    fn trip_sooner(&self, judged: &Judgement) -> Option<ClusterDecision> {
        let own = self.own_calls(judged.span);
        let fails = self.criteria.threshold.is_reached_by(own.failed.into(), own.calls.into());
        if own.failed < OWN_FAILURES_MIN || !fails {
            return None;
        }
        let Judgement { failing_hosts, callers, .. } = *judged;
        Some(ClusterDecision::Trip(Reason::ClusterHastened {
            failed: own.failed,
            calls: own.calls,
            failing_hosts,
            callers,
        }))
    }

    /// Whether enough hosts have any failures. This cheap check settles most outcomes.
    fn may_trip(&self) -> bool {
        let own = self.is_fit && self.fails_here();
        let failing = self.callers.iter().filter(|caller| caller.fails(self.cutoff));
        let needed = if self.criteria.switches.quorum && self.tripped_pools == 0 { QUORUM_MIN } else { 1 };
        failing.take(needed).count() + usize::from(own) >= needed
    }

    fn fails_here(&self) -> bool {
        self.own.tripped || self.own.spans[SPANS - 1].failed > 0
    }

    /// Whether time alone may lead to another decision.
    pub(super) fn may_change(&self) -> bool {
        self.enterable().next().is_some() || self.cluster_trip.is_none() && self.may_trip()
    }

    /// Judges the pooled evidence of all callers.
    fn judged(&self) -> Judgement {
        self.judged_by(&self.criteria)
    }

    /// The judgement for display: it counts all failures, but does not trip on tolerated ones.
    pub(super) fn shown(&self) -> Judgement {
        let judged = self.judged();
        Judgement { trips: judged.trips && !self.is_tolerated(&judged), ..judged }
    }

    /// Whether a judgement trips only by failures that their hosts tolerate.
    fn is_tolerated(&self, judged: &Judgement) -> bool {
        if !judged.trips || !self.may_tolerate || self.tripped_pools > 0 {
            return false;
        }
        let peers = self.callers.iter().filter(|caller| judged.scope == Scope::All || self.is_near(caller));
        let tolerates = |caller: &CallingPeer<'_>| caller.latest.is_some_and(|(of, _)| of.digest.flags.tolerating);
        let (reported, counted): (Vec<_>, Vec<_>) = peers
            .map(|caller| (self.witness(*caller), tolerates(caller)))
            .chain(self.is_fit.then_some((self.own, self.is_tolerating)))
            .map(|(witness, tolerates)| {
                (witness, if tolerates { tolerance::without_failures(witness) } else { witness })
            })
            .unzip();
        !tolerance::have_successes_stopped(&self.criteria, &reported)
            && !judge(&self.criteria, self.own.zone, &counted).trips
    }

    /// Judges the calls since the first host entered this cluster trip, over at least the judged span. That span alone
    /// sometimes has too few calls even on a busy host: if twelve hosts call a hundred times a second and eight cannot
    /// reach the service, one or two of the other four would reject its calls too.
    fn judged_since(&self, number: u64, judged: &Judgement) -> Judgement {
        let been = self.been(number);
        let since = (0..SPANS).rev().find(|index| span(*index) <= been).unwrap_or_default();
        let shortest_span = since.max(index_of(judged.span).into());
        Judgement { trips: false, ..self.judged_by(&Criteria { minimum: 0, shortest_span, ..self.criteria }) }
    }

    fn judged_by(&self, criteria: &Criteria) -> Judgement {
        let mut witnesses: Vec<Witness<'_>> = self.callers.iter().map(|caller| self.witness(*caller)).collect();
        witnesses.extend(self.is_fit.then_some(self.own));
        judge(criteria, self.own.zone, &witnesses)
    }

    /// Returns the ramp that over half of the callers are on, if this host has just begun to call. Its own outcomes are
    /// ignored, because any single host's calls would succeed.
    fn to_ramp_along(&self, now: MonoTime, service: &Service) -> Option<SharedRamp> {
        if service.evidence.spans.calling_for(now) >= NEWCOMER {
            return None;
        }
        let ramp_of = |caller: &CallingPeer<'_>| caller.ramp().filter(|(number, _)| *number > self.cutoff.left_number);
        let (ramping, all) = self.count(|caller| ramp_of(caller).is_some());
        let mut ramps: Vec<(u64, Rate)> = self.callers.iter().filter_map(ramp_of).collect();
        let number = ramps.iter().map(|(number, _)| *number).max().filter(|_| ramping * 2 > all)?;
        ramps.sort_by_key(|(_, share)| *share);
        Some(SharedRamp { number, share: ramps[ramps.len() / 2].1 })
    }

    /// Returns the highest enterable cluster trip with enough callers in it: a quorum, or two if local calls have
    /// failed since it began or another pool has tripped. This host counts too if it is in a lower cluster trip,
    /// returns to one closed by hand, or is one of two callers and fails. Otherwise a cluster of two could never adopt.
    fn to_adopt(&self) -> Option<u64> {
        let is_enough = |number: &u64| {
            let (there, all) = self
                .count(|caller| caller.participation().is_some_and(|participation| participation.number == *number));
            let fails = self.fails_since(*number);
            let has_entered = self.cluster_trip.is_some() || *number <= self.numbers.left;
            let is_with = self.is_fit && (has_entered || fails && all == QUORUM_MIN);
            let is_plausible = self.tripped_pools > 0 || fails;
            there + usize::from(is_with) >= if is_plausible { QUORUM_MIN } else { quorum(all) }
        };
        self.enterable().rev().filter(|_| self.criteria.switches.adoption).find(is_enough)
    }

    /// Returns how many callers in the judged scope match `is_such`, and the size of that scope.
    fn count(&self, is_such: impl Fn(&CallingPeer<'_>) -> bool) -> (usize, usize) {
        let is_near = |caller: &&CallingPeer<'_>| self.is_near(caller);
        let here = self.callers.iter().filter(is_near).count() + usize::from(self.is_fit);
        let such = self.callers.iter().filter(|caller| is_such(caller));
        match Scope::of(here, self.size()) {
            Scope::Zone => (such.filter(is_near).count(), here),
            Scope::All => (such.count(), self.size()),
        }
    }

    fn is_near(&self, caller: &CallingPeer<'_>) -> bool {
        caller.status.zone.as_deref() == self.own.zone
    }

    /// Whether this host's calls have failed at the threshold rate since peers entered this cluster trip.
    fn fails_since(&self, number: u64) -> bool {
        let been = self.been(number);
        let since = (self.criteria.shortest_span..SPANS).find(|index| span(*index) >= been).unwrap_or(SPANS - 1);
        let Span { calls, failed } = self.own.spans[since];
        failed > 0 && self.criteria.threshold.is_reached_by(failed.into(), calls.into())
    }

    /// Returns the cluster trip to enter by this host's own judgement: the highest enterable one, or a new one.
    fn to_enter(&self) -> (u64, WayIn) {
        let started = || (self.numbers.highest.saturating_add(1), WayIn::Started);
        self.enterable().next_back().map_or_else(started, |number| (number, WayIn::Joined))
    }

    fn entering(&self, number: u64, how: WayIn, judged: Judgement) -> TripEntry {
        let own_failed = self.own_calls(judged.span).failed > 0 || self.own.tripped;
        let before = self.cluster_trip.map(|cluster_trip| cluster_trip.entering.on_peer_reports);
        let on_peer_reports = before.unwrap_or(!own_failed);
        let in_scope = self.callers.iter().filter(|caller| judged.scope == Scope::All || self.is_near(caller));
        let inside = in_scope
            .filter(|caller| caller.participation().is_some_and(|participation| participation.number == number));
        let hosts = u32::try_from(inside.count()).unwrap_or(u32::MAX);
        TripEntry { number, how, hosts, judged, on_peer_reports, been: self.been(number), tripped_pools: 0 }
    }

    /// Returns this host's calls in the span of this length.
    fn own_calls(&self, length: Duration) -> Span {
        self.own.spans[usize::from(index_of(length))]
    }

    /// Returns how long ago the first peer entered a cluster trip.
    fn been(&self, number: u64) -> Duration {
        let participations = self.callers.iter().filter_map(|caller| Some((caller.participation()?, caller.latest?.1)));
        let there = participations.filter(|(participation, _)| participation.number == number);
        let been = there.map(|(participation, age)| {
            let open = if participation.phase == Phase::Open { Duration::ZERO } else { self.cluster_recovery_timeout };
            participation.age.saturating_add(age).saturating_add(open)
        });
        been.max().unwrap_or_default()
    }

    /// Returns the cluster trips that have a caller in them, are newer than this host's and are not over, in ascending
    /// order.
    fn enterable(&self) -> impl DoubleEndedIterator<Item = u64> + '_ {
        let own = self.cluster_trip.map(ClusterTrip::number);
        let is_over = |number: u64| self.criteria.switches.reentry && self.is_over(number);
        self.occupied.iter().copied().filter(move |number| Some(*number) > own && !is_over(*number))
    }

    /// Whether a cluster trip is over for this host.
    fn is_over(&self, number: u64) -> bool {
        let TripNumbers { left, closed, left_unprobed, .. } = self.numbers;
        // Once one host has closed the trip, the others soon will, though they have not reported that yet. A host that
        // is in a cluster trip itself may still join them.
        let others_close = self.cluster_trip.is_none() && number <= closed;
        // This host left it without probes, and its own calls have failed since.
        let goes_on = left_unprobed == Some(number) && self.own.spans[SPANS - 1].failed > 0;
        others_close || number <= left && !goes_on
    }

    /// Returns the number of eligible callers, this host included.
    fn size(&self) -> usize {
        self.callers.len() + usize::from(self.is_fit)
    }

    fn witness<'b>(&self, caller: CallingPeer<'b>) -> Witness<'b> {
        let (spans, age) = caller.spans(self.cutoff);
        Witness {
            spans,
            age,
            zone: caller.status.zone.as_deref(),
            rate: caller.rate,
            tripped: caller.is_tripped(self.cutoff),
            in_cluster_trip: caller.participation().is_some(),
            myself: false,
        }
    }
}

/// Failures count as a pool's first if at most one in this many of its earlier calls failed.
const BACKGROUND_ONE_IN: u64 = 50;

/// The consecutive failures that trip a host after another pool has tripped.
const FIRST_FAILURES: u32 = 3;

/// Other failures within this time show that only a share of the calls fails.
const JUST_BEFORE: Duration = Duration::from_millis(4_096);

/// One local failure is not a trend, whatever peers report.
const OWN_FAILURES_MIN: u32 = 2;

/// A host that has called a service for less than this adopts its peers' ramp.
pub(super) const NEWCOMER: Duration = Duration::from_secs(10);
