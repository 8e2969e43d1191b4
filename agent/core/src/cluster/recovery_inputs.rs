//! Derives the inputs of a recovery from peer reports: whose turn it is to probe, the peers' health and demand, and the
//! delays in their ramps.
//!
//! The whole cluster shares one budget of probes. The hosts that are in the same cluster trip and have demand are
//! ranked, and the next probe goes to a real call on the first of them. If that host does not take it, twice as many
//! hosts become eligible every tenth of a second. That favours busy hosts, so a host that has had no probe for a long
//! time takes one out of turn. An outlier only probes out of turn.

use std::time::Duration;

use super::outlier::{SEEN_IN, too_many};
use super::peers::{CallingPeer, Cutoff};
use super::quorum::QUORUM_MIN;
use super::{Authority, Cluster};
use crate::breaker::RampInputs;
use crate::breaker::state::StateKind;
use crate::calls::spans::{SPANS, aged};
use crate::digest::{FailureDigest, Flags, RampStatus};
use crate::name::ServiceName;
use crate::policy::Recovery;
use crate::recovery::ramp::{Delays, PeerRamp, SPAN};
use crate::services::cluster_trip::ClusterTrip;
use crate::services::own_probes::own_probe_interval;
use crate::services::{Elsewhere, Service};
use crate::time::MonoTime;

impl Cluster {
    /// Whether it is this host's turn to probe; if not, when it will be, if known.
    pub(crate) fn probe_turn(
        &self,
        now: MonoTime,
        service: &Service,
        cluster_trip: &ClusterTrip,
    ) -> Result<(), Option<MonoTime>> {
        if !self.settings.switches.probe_budget {
            return Ok(());
        }
        let own_turn = self.own_turn(now, service, cluster_trip);
        if self.is_outlier() {
            return if own_turn.is_some_and(|at| now >= at) { Ok(()) } else { Err(own_turn) };
        }
        // If Open has expired with no acquire since, HalfOpen would begin with this call.
        let is_open = service.breaker.state().open_until().is_some();
        let due = if is_open { now } else { cluster_trip.probes.due(service.breaker.since()) };
        let earliest = |at: MonoTime| own_turn.map_or(at, |own| own.min(at));
        if now < earliest(due) {
            return Err(Some(earliest(due)));
        }
        let (order, probe) = (cluster_trip.order, cluster_trip.probes.next());
        let mine = (order.rank(probe, &self.settings.me), &self.settings.me);
        let callers = self.peers.callers(now, &service.name);
        let ahead = callers.filter(|caller| {
            let before = || (order.rank(probe, caller.host), caller.host) < mine;
            !caller.is_outlier() && self.may_probe(*caller, cluster_trip) && before()
        });
        let at = earliest(due + cluster_trip.probes.wait_of(ahead.count()));
        if now < at { Err(Some(at)) } else { Ok(()) }
    }

    /// When this host may probe out of turn. The first time differs between hosts, because they enter together.
    fn own_turn(&self, now: MonoTime, service: &Service, cluster_trip: &ClusterTrip) -> Option<MonoTime> {
        let interval = own_probe_interval(self.fit_callers(now, &service.name).count() + 1);
        let first = || {
            let per_mille = 750 + (cluster_trip.order.rank(0, &self.settings.me) % 250) as u32;
            let wait = self.settings.recovery_timeout_of(service.breaker.policy());
            now.before(cluster_trip.been(now)) + wait + interval * per_mille / 1_000
        };
        self.settings.switches.own_probes.then(|| cluster_trip.own.granted_at.map_or_else(first, |at| at + interval))
    }

    /// Whether this host holds back its probes because the service has asked a quorum of callers to wait. Fewer callers
    /// may have hit rate limits of their own. That is possible even for a quorum, so this host holds back no longer
    /// than one wait can last.
    pub(crate) fn waits_with_peers(&self, now: MonoTime, service: &Service, cluster_trip: &ClusterTrip) -> bool {
        let policy = service.breaker.policy();
        let unprobed_for = cluster_trip.own.granted_at.map_or(cluster_trip.been(now), |at| now.since(at));
        if policy.recovery == Recovery::Fixed || unprobed_for >= policy.recovery_timeout * 11 / 10 {
            return false;
        }
        self.votes(now, service, |digest, age| digest.flags.waiting && age < policy.recovery_timeout).are_quorum()
    }

    /// Whether a peer may take the next probe. It must have demand, and be in this cluster trip or failing and about to
    /// enter it.
    fn may_probe(&self, caller: CallingPeer<'_>, cluster_trip: &ClusterTrip) -> bool {
        let Some((latest, _)) = caller.latest.filter(|_| !caller.is_overridden()) else { return false };
        let Flags { wanted, advisory, waiting, .. } = latest.digest.flags;
        let number = cluster_trip.number();
        let is_there = match &latest.digest.participation {
            Some(participation) if participation.is_in() => participation.number == number,
            Some(participation) if participation.number >= number => false,
            Some(_) | None => caller.fails(Cutoff::NONE),
        };
        wanted && !advisory && !waiting && is_there
    }

    /// Returns a service's health on the peers that call it. Peers without recent calls are ignored, or idle hosts
    /// would keep each other open.
    pub(crate) fn health_elsewhere(&self, now: MonoTime, service: &Service) -> Elsewhere {
        let (mut healthy, mut failing, mut in_cluster_trip) = (0, 0, 0);
        for caller in self.fit_callers(now, &service.name) {
            let Some((latest, age)) = caller.latest else {
                healthy += 1;
                continue;
            };
            let (digest, spans) = (&latest.digest, aged(&latest.digest.spans, age));
            let is_open = matches!(digest.state, StateKind::Open | StateKind::HalfOpen);
            // The shortest span that has calls is the most recent evidence.
            let recent = spans[SEEN_IN..].iter().find(|span| span.calls > 0);
            if is_open && (digest.flags.wanted || spans[SPANS - 1].failed > 0) {
                failing += 1;
                in_cluster_trip += usize::from(caller.participation().is_some());
            } else if let Some(recent) = recent.filter(|_| !is_open) {
                *(if too_many(service, *recent) { &mut failing } else { &mut healthy }) += 1;
            }
        }
        match (healthy, failing) {
            (0, 0) => Elsewhere::Unknown,
            _ if healthy > failing && in_cluster_trip < QUORUM_MIN => Elsewhere::Healthy,
            _ => Elsewhere::Failing,
        }
    }

    /// Whether a peer's call has succeeded within this period. The rate of a peer that reports failures may be
    /// outdated.
    pub(crate) fn has_peer_succeeded(&self, now: MonoTime, service: &Service, period: Duration) -> bool {
        let has_succeeded = |peer: CallingPeer<'_>| match peer.latest {
            Some(_) => CallingPeer { rate: 0, ..peer }.succeeded_within(period) > 0,
            None => peer.succeeded_within(period) > 0,
        };
        self.settings.authority_over(service.breaker.policy()) != Authority::Advisory
            && self.fit_callers(now, &service.name).any(has_succeeded)
    }

    /// Collects the inputs for a ramp, given the latency of the fastest probe.
    pub(crate) fn ramp_inputs(&self, now: MonoTime, service: &Service, fastest: Option<Duration>) -> RampInputs {
        let theirs = self.peer_digests(now, &service.name).map(|(digest, _)| u64::from(digest.demand));
        let demand = u64::from(service.breaker.demand.rate(now)) + theirs.sum::<u64>();
        // The other pools' ramps go to the same service.
        let elsewhere = self.outage_elsewhere(now, service).demand;
        let allowed = |(digest, _): (&FailureDigest, _)| {
            Some(u64::from(digest.demand) * u64::from(digest.ramp.as_ref()?.share.ppm()) / 1_000_000)
        };
        RampInputs {
            baseline: fastest.unwrap_or_default(),
            demand: demand.saturating_add(elsewhere),
            allowed: self.peer_digests(now, &service.name).filter_map(allowed).sum(),
            are_probes_mixed: false,
            is_shared: elsewhere > 0,
        }
    }

    /// The latest calls of this host's ramp and of the peers that it hears.
    pub fn pool_delays(&self, now: MonoTime, name: &ServiceName, service: Option<&Service>) -> Delays {
        let own = service.and_then(|service| Some(service.breaker.ramp()?.seen(now))).unwrap_or_default();
        self.peer_ramps(now, name).iter().filter(|peer| peer.age < SPAN).fold(own, |all, peer| all + peer.seen)
    }

    /// The ramps of a global service in the other pools, as if they were one more peer. Without them, a pool with few
    /// calls would notice too late that all pools together overload the service.
    pub(super) fn fleet_ramp(&self, now: MonoTime, service: &Service) -> Option<PeerRamp> {
        let ramp = service.breaker.ramp().filter(|_| service.breaker.policy().is_global)?;
        let (seen, age) = self.other_regions.delays(now, &service.name)?;
        // Their baseline reflects their distance from the service.
        Some(PeerRamp { share: ramp.share(), seen, baseline: ramp.baseline(), age, lasted: Duration::ZERO })
    }

    /// Returns the reports of ramping peers.
    pub(super) fn peer_ramps(&self, now: MonoTime, name: &ServiceName) -> Vec<PeerRamp> {
        let ramp = |(digest, age): (&FailureDigest, Duration)| {
            let RampStatus { seen, share, baseline } = *digest.ramp.as_deref()?;
            Some(PeerRamp { share, seen, baseline, age, lasted: digest.age.saturating_add(age) })
        };
        self.peer_digests(now, name).filter_map(ramp).collect()
    }

    /// Returns the latest digest of each eligible peer, with its age.
    pub(super) fn peer_digests(
        &self,
        now: MonoTime,
        name: &ServiceName,
    ) -> impl Iterator<Item = (&FailureDigest, Duration)> {
        let callers = self.fit_callers(now, name);
        callers.filter_map(|caller| caller.latest).map(|(latest, age)| (&latest.digest, age))
    }
}
