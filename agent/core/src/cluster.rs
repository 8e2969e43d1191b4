//! Decides when a service trips for the whole cluster, from this host's calls and its peers' reports. An agent without
//! peers is a cluster of one, which never trips in this way.
//!
//! `peers` stores the reports of other hosts, and `quorum` combines them into a *judgement*. `decision` derives an
//! action from the judgement, and `participant` takes the service through the cluster trip. `outgoing` builds this
//! host's own reports.
//!
//! Evidence fades and peers fall silent, so a judgement can change while nothing arrives. Only services where that is
//! possible are judged again, every tenth of a second. An agent at rest does not wake for this.

pub mod carriers;
mod criteria;
mod decision;
pub mod other_regions;
mod outgoing;
pub mod outlier;
mod overload;
pub mod overrides;
mod participant;
pub mod peers;
mod published_rates;
pub mod quorum;
mod recovery_inputs;
mod settings;
mod tolerance;

use std::collections::BTreeSet;
use std::time::Duration;

use self::other_regions::{OtherRegions, Outage};
use super::breaker::notice::HostNotice;
use super::calls::spans::{Span, Spans, aged_span, span};
use super::digest::{HostView, PeerReport};
use super::judgement::Judgement;
use super::name::ServiceName;
use super::services::SlotId;
use super::services::{ClusterTripView, Service, Services};
use super::time::MonoTime;
use decision::EligibleCallers;
use outlier::Health;
use peers::{CallingPeer, Peers};
use published_rates::Promises;

pub use super::policy::Authority;
pub use decision::ClusterDecision;
pub use participant::{Participant, SideEffect};
pub use settings::ClusterSettings;

/// The state that an agent needs to judge services together with its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    pub(super) settings: ClusterSettings,
    pub(super) peers: Peers,
    pub(super) other_regions: OtherRegions,
    health: Health,
    /// Whether this host hears from fewer than half of all hosts, counting itself.
    is_isolated: bool,
    /// The number of the last digest.
    sequence: u64,
    /// The serial number of the last probe.
    probes: u32,
    /// Slots of services whose judgement may change with time alone.
    watched: BTreeSet<SlotId>,
    judge_at: Option<MonoTime>,
    examine_at: Option<MonoTime>,
    promises: Promises,
    /// Slots of services that may have something to report.
    pub(super) unwell: BTreeSet<SlotId>,
}

/// This host's view of a service across the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    /// The current judgement.
    pub judgement: Judgement,
    /// This host's latest cluster trip, for as long as it is reported to peers.
    pub cluster_trip: Option<ClusterTripView>,
    /// The newest digest of each peer, with its age now.
    pub peers: Vec<PeerReport>,
}

impl Cluster {
    pub fn new(settings: ClusterSettings) -> Self {
        Self { peers: Peers::new(settings.reach), settings, ..Self::default() }
    }

    /// Judges a service by all current evidence. Returns the action to take, if any.
    pub fn judge(&mut self, now: MonoTime, services: &mut Services, slot: SlotId) -> Option<ClusterDecision> {
        let service = services.at(slot);
        let is_alone = self.peers.of(&service.name).is_none() && self.settings.switches.quorum;
        if is_alone && self.outage_elsewhere(now, service).tripped_pools == 0 {
            services.at_mut(slot).evidence.tripping_since = None;
            return None;
        }
        let mut callers = EligibleCallers::of(self, now, &service.name, services);
        let tripping_since = callers.apply_sustained(now, service);
        let decision = callers.decide(now, slot, service);
        if callers.may_change() || tripping_since.is_some() {
            self.judge_soon(now, slot);
        }
        services.at_mut(slot).evidence.tripping_since = tripping_since;
        decision
    }

    /// Schedules a judgement of the service within a tenth of a second.
    pub fn judge_soon(&mut self, now: MonoTime, slot: SlotId) {
        self.watched.insert(slot);
        self.judge_at = self.judge_at.or(Some(now + JUDGE_EVERY));
    }

    /// When the next judgement or outlier check is due.
    pub fn deadline(&self) -> Option<MonoTime> {
        [self.judge_at, self.examine_at].into_iter().flatten().min()
    }

    /// Takes the services that are due to be judged again, the deepest first.
    pub fn take_due(&mut self, now: MonoTime, services: &Services) -> Vec<SlotId> {
        let watched = self.judge_at.take_if(|at| *at <= now).map(|_| std::mem::take(&mut self.watched));
        let mut slots: Vec<SlotId> =
            watched.into_iter().flatten().filter(|slot| services.get(*slot).is_some()).collect();
        slots.sort_by_key(|slot| std::cmp::Reverse(services.path(*slot).slots().len()));
        slots
    }

    /// Replaces the list of members.
    pub fn update_members(&mut self, now: MonoTime, mut hosts: Vec<HostView>) -> Option<HostNotice> {
        hosts.retain(|view| view.host != self.settings.me);
        self.peers.update(now, hosts);
        let was_isolated = std::mem::replace(&mut self.is_isolated, self.peers.reaches_few(now));
        (self.is_isolated != was_isolated).then_some(HostNotice::Isolated(self.is_isolated))
    }

    /// The present judgement of a service; `None` if it is neither tracked here nor reported by a peer.
    pub fn view(&self, now: MonoTime, services: &Services, name: &str) -> Option<ClusterView> {
        let service = services.view(name);
        let reported = || ServiceName::parse(name).ok().filter(|name| self.peers.report_on(name));
        let name = service.map(|service| service.name.clone()).or_else(reported)?;
        let peers = self.peers.of(&name).into_iter().flat_map(|known| known.peer_reports());
        Some(ClusterView {
            judgement: EligibleCallers::of(self, now, &name, services).shown(),
            cluster_trip: service
                .and_then(|service| Some(service.reported_cluster_trip()?.view(now, &service.breaker))),
            peers: peers.map(|latest| PeerReport { age: latest.made.age(now), ..latest.peer_report.clone() }).collect(),
        })
    }

    /// The recent calls of all peers, if any reports failures. A silent caller counts with its published rate.
    pub fn calls_of_peers(&self, now: MonoTime, name: &ServiceName) -> Option<Spans> {
        let cutoff = self.peers.of(name)?.numbers.cutoff(now);
        let (mut reported, mut silent_rate) = (Spans::default(), 0);
        for caller in self.fit_callers(now, name) {
            let (spans, age) = caller.spans(cutoff);
            reported = std::array::from_fn(|index| reported[index] + aged_span(&spans, index, age));
            silent_rate += if caller.fails(cutoff) { 0 } else { u128::from(caller.rate) };
        }
        let silent = |index| u32::try_from(silent_rate * span(index).as_millis() / 1_000_000).unwrap_or(u32::MAX);
        Some(std::array::from_fn(|index| reported[index] + Span { calls: silent(index), failed: 0 }))
    }

    /// The peers that call a service and are neither outliers nor overridden.
    fn fit_callers(&self, now: MonoTime, name: &ServiceName) -> impl Iterator<Item = CallingPeer<'_>> + use<'_> {
        let callers = self.peers.callers(now, name);
        callers.filter(|caller| !(caller.is_overridden() || self.settings.switches.sick_host && caller.is_outlier()))
    }

    /// Returns what other pools (regions of the fleet) report about a service, if its policy declares it global.
    fn outage_elsewhere(&self, now: MonoTime, service: &Service) -> Outage {
        if service.breaker.policy().is_global {
            self.other_regions.outage(now, &service.name)
        } else {
            Outage::default()
        }
    }

    /// Whether this host is excluded because it fails where others do not.
    pub fn is_outlier(&self) -> bool {
        self.settings.switches.sick_host && self.health.is_outlier()
    }
}

/// The interval at which watched services are judged again.
const JUDGE_EVERY: Duration = Duration::from_millis(100);
