//! Connects a pool to its fleet. A gateway summarizes its pool for the other gateways, and tells its own pool of the
//! outages of global services elsewhere.
//!
//! Both are sent directly when a condition changes. The gateways' state plane repairs a lost summary, and the list of
//! outages is repeated every second. While a global service ramps up, both also carry the delays of its calls.

mod notices;
mod overrides;
mod views;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};

use super::Driver;
use crate::core::cluster::overrides::{Command, OverrideRegister, Replicator};
use crate::core::digest::{FailureDigest, Liveness};
use crate::core::fleet::{
    Fleet, Lifted, Outages, RegionCondition, RegionReport, RegionService, SERVICES_MAX, summarize,
};
use crate::core::members::{AgentInfo, MemberView};
use crate::core::name::HostId;
use crate::core::recovery::ramp::Delays;
use crate::core::time::MonoTime;
use crate::mail::{GossipNews, Published, ToPeers};
use crate::notices::Notices;
use crate::observe::Observed;

/// A gateway's links to the gossip between gateways.
pub struct GatewayOutlets {
    pub pool: Arc<str>,
    /// Its name among the gateways.
    pub node: HostId,
    pub published: watch::Sender<Published>,
    pub questions: mpsc::Sender<ToPeers>,
    /// The problems of that gossip.
    pub notices: Arc<Notices>,
}

pub(super) struct Gateway {
    outlets: GatewayOutlets,
    fleet: Fleet,
    /// The other gateways.
    members: Vec<MemberView>,
    report: RegionReport,
    summarized_at: MonoTime,
    summarize_at: Option<MonoTime>,
    /// What the pool was last told, and when.
    outages: (Outages, MonoTime),
    /// The fleet-wide overrides.
    register: OverrideRegister,
    replicator: Replicator,
    lifted: Lifted,
    /// The checksums of the pool's register and of this one when they were last merged.
    merged: (u64, u64),
}

impl Gateway {
    pub(super) fn deadline(&self) -> Option<MonoTime> {
        self.summarize_at
    }

    /// Schedules a summary if a peer's digest shows a trip that the report lacks.
    pub(super) fn note_digest(&mut self, now: MonoTime, digest: &FailureDigest) {
        let is_open = digest.flags.tripped || digest.participation.is_some_and(|participation| participation.is_in());
        if is_open && self.report.omitted == 0 && !self.report.is_tripped(&digest.service) {
            self.summarize_soon(now);
        }
    }

    fn summarize_soon(&mut self, now: MonoTime) {
        self.summarize_at = Some(now.max(self.summarized_at + SUMMARY_PAUSE));
    }

    /// A message that finds the queue full is lost like any datagram.
    fn send(&self, message: ToPeers) {
        self.outlets.questions.try_send(message).ok();
    }

    fn publish(&self) {
        let agent = AgentInfo { overrides: self.register.checksum(), ..AgentInfo::default() };
        let mut report = self.report.clone();
        // The state plane is too slow for delays.
        report.services.iter_mut().for_each(|of| of.delays = Delays::default());
        let published = Published { agent: Some(agent), pool: Some(report), ..Published::default() };
        self.outlets.published.send_if_modified(|before| std::mem::replace(before, published) != *before);
    }
}

impl Driver {
    /// Makes this agent a gateway, if it has the outlets of one.
    pub fn with_gateway(mut self, outlets: Option<GatewayOutlets>) -> Self {
        self.gateway = outlets.map(|outlets| Gateway {
            fleet: Fleet::default(),
            members: Vec::new(),
            report: RegionReport {
                pool: Arc::clone(&outlets.pool),
                gateway: outlets.node.clone(),
                version: (self.engine.identity.incarnation, 0),
                hosts: 1,
                services: Vec::new(),
                omitted: 0,
            },
            summarized_at: MonoTime::START,
            summarize_at: None,
            outages: (Outages::new(), MonoTime::START),
            register: OverrideRegister::default(),
            replicator: Replicator::default(),
            lifted: Lifted::default(),
            merged: (0, 0),
            outlets,
        });
        self
    }

    pub(super) fn receive_from_fleet(&mut self, now: MonoTime, news: GossipNews) {
        let Some(gateway) = &mut self.gateway else { return };
        match news {
            GossipNews::Members(members) => {
                gateway.fleet.update_members(now, &members);
                gateway.members = members;
            }
            // Gossip raises an incarnation that is below the previous run's, and the summaries must follow it.
            GossipNews::Health { incarnation, .. } if incarnation > gateway.report.version.0 => {
                gateway.report.version.0 = incarnation;
                gateway.summarize_soon(now);
            }
            GossipNews::Pool(report) => drop(gateway.fleet.receive(now, *report)),
            GossipNews::Replication { from, message } => return self.receive_fleet_replication(now, from, *message),
            _ => return,
        }
        self.announce_outages(now);
    }

    pub(super) fn receive_outages(&mut self, now: MonoTime, gateway: Option<SocketAddr>, outages: Outages) {
        self.engine.observe(now, Observed::OtherRegions(&outages));
        let (registry, mut context) = self.engine.context(now);
        registry.receive_outages(&mut context, gateway, outages);
    }

    /// The work that follows each publish.
    pub(super) fn maintain_fleet(&mut self, now: MonoTime) {
        self.gateway.iter_mut().for_each(|gateway| gateway.summarize_soon(now));
        self.end_lifted_overrides(now);
        self.exchange_fleet_overrides(now);
        self.announce_outages(now);
        self.update_fleet_notices(now);
    }

    pub(super) fn summarize_if_due(&mut self, now: MonoTime) {
        let Some(gateway) = self.gateway.as_mut().filter(|gateway| gateway.summarize_at.is_some_and(|at| at <= now))
        else {
            return;
        };
        (gateway.summarized_at, gateway.summarize_at) = (now, None);
        let in_force = self.overrides.entries(now).filter(|of| of.is_in_force() && of.command != Command::Deploy);
        let overridden = in_force.map(|of| of.service).collect();
        let (peers, own) = (self.engine.registry.peers(), self.engine.outlets.published.borrow());
        let mut services = summarize(now, peers, (&own.host, &own.digests), &overridden);
        let is_global = |of: &&mut RegionService| self.engine.config.policy_of(&of.service).is_global;
        for of in services.iter_mut().take(SERVICES_MAX).filter(is_global) {
            let tracked = self.engine.services().view(of.service.as_str());
            of.delays = self.engine.registry.cluster().pool_delays(now, &of.service, tracked);
            if of.condition == RegionCondition::Recovering || of.delays.calls() > 0 {
                gateway.summarize_at = Some(now + RAMP_PAUSE);
            }
        }
        let hosts = u32::try_from(peers.live().count() + 1).unwrap_or(u32::MAX);
        let since_ms = (now.since(MonoTime::START) >= CATCHING_UP).then(|| self.engine.unix_ms(now));
        if gateway.report.update(hosts, services, since_ms) {
            gateway.send(ToPeers::Pool { to: live(&gateway.members), report: Box::new(gateway.report.clone()) });
        }
        gateway.publish();
    }

    /// Sends the outages to the pool if the tripped pools have changed, or a repetition is due.
    fn announce_outages(&mut self, now: MonoTime) {
        let Some(gateway) = &mut self.gateway else { return };
        let config = &self.engine.config;
        let outages = gateway.fleet.outages(now, &gateway.report.pool, |service| config.policy_of(service).is_global);
        let (before, at) = &gateway.outages;
        let trips =
            |outages: &Outages| Vec::from_iter(outages.iter().map(|(name, of)| (name.clone(), of.tripped_pools > 0)));
        let is_ramping = |of: &RegionService| outages.get(&of.service).is_some_and(|other| other.delays.calls() > 0);
        let pause = if gateway.report.services.iter().any(is_ramping) { RAMP_PAUSE } else { REPEAT_AFTER };
        if trips(before) == trips(&outages) && (outages.is_empty() || now.since(*at) < pause) {
            return;
        }
        gateway.outages = (outages.clone(), now);
        let message = ToPeers::Outages { to: live(self.engine.members.peers()), outages: outages.clone() };
        self.engine.outlets.questions.try_send(message).ok();
        self.receive_outages(now, None, outages);
    }

    /// The gateways of this pool among the peers, except those that have shut down.
    fn peer_gateways(&self) -> impl Iterator<Item = &MemberView> {
        let peers = self.engine.members.peers().iter().filter(|peer| peer.liveness != Liveness::Left);
        peers.filter(|peer| peer.is_gateway())
    }
}

fn live(members: &[MemberView]) -> Vec<SocketAddr> {
    members.iter().filter(|member| member.is_replica()).map(|member| member.address).collect()
}

/// The shortest time between summaries, each of which reads all failure digests of the pool.
const SUMMARY_PAUSE: Duration = Duration::from_millis(20);

/// How often the delays of ramps are exchanged: well within the quarter of a second for which they count.
const RAMP_PAUSE: Duration = Duration::from_millis(100);

/// A little less than the time between two publishes, so that each repeats the outages.
const REPEAT_AFTER: Duration = Duration::from_millis(900);

/// For this long after its start, a gateway may be learning of incidents that began earlier.
const CATCHING_UP: Duration = Duration::from_secs(5);
