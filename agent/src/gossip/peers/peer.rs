//! One incarnation of a peer: its published values and its liveness.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::{ProxyKind, ProxyState};

use super::{NodeRef, NodeValue, NodeVersions};
use crate::core::calls::spans::aged;
use crate::core::checks::{CHECKS_MAX, Mark, Pings};
use crate::core::cluster::peers::Channel;
use crate::core::digest::{FailureDigest, HostStatus, Liveness, PeerReport};
use crate::core::drill::DrillStatus;
use crate::core::fleet::RegionReport;
use crate::core::members::{AgentInfo, MemberView};
use crate::core::name::{HostId, ServiceName};
use crate::core::time::MonoTime;
use crate::core::warnings::Waits;
use crate::counters::Counters;
use crate::gossip::publisher::PUBLISHED_MAX;
use crate::gossip::wire::digest::Malformed;
use crate::gossip::wire::entry::{KeyValue, pinged_of, service_of};
use crate::mail::{ClaimHashes, GossipNews};
use crate::seal::keyring::KeyringStatus;

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) incarnation: u64,
    pub(super) address: SocketAddr,
    pub(super) progress: NodeVersions,
    /// When its heartbeat last moved.
    pub(super) last_contact: Option<MonoTime>,
    pub(super) first_seen: MonoTime,
    pub(super) liveness: Liveness,
    pub(super) status: Option<HostStatus>,
    agent: Option<AgentInfo>,
    cluster_size: Option<usize>,
    /// The services that it publishes failure digests for. The driver keeps their contents.
    pub(super) digests: BTreeMap<ServiceName, LatestDigest>,
    /// Its settings that should be the same on all hosts.
    pub(super) settings: Option<Arc<str>>,
    pub(super) keys: Option<KeyringStatus>,
    /// Its ping results for failing services.
    pub(super) pings: BTreeMap<ServiceName, Pings>,
    /// What it pings, list by list.
    checks: BTreeMap<usize, BTreeSet<Mark>>,
    pub(super) proxies: BTreeMap<ProxyKind, ProxyState>,
    pub(super) waits: Waits,
    pub(super) claims: ClaimHashes,
    pub(super) drill: Option<Box<DrillStatus>>,
    /// Its pool's summary, if this is the gateways' cluster.
    pub(super) pool: Option<Box<RegionReport>>,
    /// Whether it reads abbreviated messages.
    pub(super) reads_marks: bool,
    pub(super) is_present: bool,
}

/// A peer's newest failure digest for one service.
#[derive(Debug)]
pub(super) struct LatestDigest {
    sequence: u64,
    /// The contents, kept only until the driver has them.
    pub(super) pending: Option<Box<PendingDigest>>,
}

/// A failure digest not yet delivered to the driver.
#[derive(Debug)]
pub(super) struct PendingDigest {
    pub(super) digest: FailureDigest,
    /// How old it was when it was read.
    age: Duration,
    read: MonoTime,
}

/// The context for reading a peer's values.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadContext {
    /// Values up to this version are known.
    pub(super) known: u64,
    /// The peer's current heartbeat.
    pub(super) heartbeat: u64,
    pub(super) interval: Duration,
    pub(super) now: MonoTime,
}

/// Which of a peer's values changed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PeerChange {
    Host,
    Digest(ServiceName),
    Keys,
    Pings(ServiceName),
    /// What it pings.
    Checks,
    Proxies,
    /// Which services wait for which others.
    Waits,
    Claims,
    Drill,
    Pool,
}

impl PendingDigest {
    pub(super) fn age(&self, now: MonoTime) -> Duration {
        self.age.saturating_add(now.since(self.read))
    }
}

impl Peer {
    pub(super) fn new(who: NodeRef<'_>, now: MonoTime) -> Self {
        Self {
            incarnation: who.incarnation,
            address: who.address,
            progress: NodeVersions::default(),
            last_contact: None,
            first_seen: now,
            liveness: Liveness::Silent,
            status: None,
            agent: None,
            cluster_size: None,
            digests: BTreeMap::new(),
            settings: None,
            keys: None,
            pings: BTreeMap::new(),
            checks: BTreeMap::new(),
            proxies: BTreeMap::new(),
            waits: Waits::new(),
            claims: ClaimHashes::new(),
            drill: None,
            pool: None,
            reads_marks: false,
            is_present: true,
        }
    }

    /// Reads the values newer than the known version and drops deleted failure digests and pings. Returns the changes.
    pub(super) fn read<'a>(
        &mut self,
        values: impl Iterator<Item = NodeValue<'a>>,
        reading: ReadContext,
        counters: &Counters,
    ) -> BTreeSet<PeerChange> {
        let mut changed = BTreeSet::new();
        let mut spoken_of = BTreeSet::new();
        let mut pinged = BTreeSet::new();
        for NodeValue { key, value, version } in values {
            spoken_of.extend(service_of(key));
            pinged.extend(pinged_of(key));
            if version <= reading.known {
                continue;
            }
            match KeyValue::read(key, value) {
                Ok(KeyValue::Digest { digest, stamp }) => {
                    let age = stamp.age(reading.heartbeat);
                    // Transit may have taken two more intervals. Counts are aged by that much so that they never look
                    // too fresh; the cluster trip keeps the best estimate of its age.
                    let spans = aged(&digest.spans, reading.interval.saturating_mul(2));
                    let digest = FailureDigest { spans, ..digest };
                    changed.extend(self.take(PendingDigest { digest, age, read: reading.now }, counters));
                }
                Ok(KeyValue::Agent(info)) => self.agent = Some(info),
                Ok(KeyValue::ClusterSize(size)) => self.cluster_size = Some(size),
                Ok(KeyValue::Host(status)) => {
                    self.status = Some(status);
                    changed.insert(PeerChange::Host);
                }
                Ok(KeyValue::Keys(status)) => {
                    self.keys = Some(status);
                    changed.insert(PeerChange::Keys);
                }
                Ok(KeyValue::Settings(statuses)) => self.settings = Some(statuses),
                Ok(KeyValue::Pings { service, pings })
                    if self.pings.len() < CHECKS_MAX || self.pings.contains_key(&service) =>
                {
                    changed.insert(PeerChange::Pings(service.clone()));
                    self.pings.insert(service, pings);
                }
                Ok(KeyValue::Pings { .. }) => counters.gossip_beyond_limits.one(),
                Ok(KeyValue::Proxies(proxies)) => {
                    self.proxies = proxies;
                    changed.insert(PeerChange::Proxies);
                }
                Ok(KeyValue::Drill(status)) => {
                    self.drill = status;
                    changed.insert(PeerChange::Drill);
                }
                Ok(KeyValue::Waits(waits)) => {
                    self.waits = waits;
                    changed.insert(PeerChange::Waits);
                }
                Ok(KeyValue::Claims(claims)) => {
                    self.claims = claims;
                    changed.insert(PeerChange::Claims);
                }
                Ok(KeyValue::Checks { list, marks }) => {
                    changed.insert(PeerChange::Checks);
                    self.checks.insert(list, marks);
                }
                Ok(KeyValue::Pool(report)) => {
                    self.pool = Some(report);
                    changed.insert(PeerChange::Pool);
                }
                Ok(KeyValue::Marks) => self.reads_marks = true,
                Ok(KeyValue::Bye) => self.liveness = Liveness::Left,
                Ok(KeyValue::Unknown) => {}
                Err(Malformed) => counters.gossip_malformed_values.one(),
            }
        }
        let gone: Vec<_> = self.digests.keys().filter(|service| !spoken_of.contains(*service)).cloned().collect();
        gone.iter().for_each(|service| drop(self.digests.remove(service)));
        changed.extend(gone.into_iter().map(PeerChange::Digest));
        let gone: Vec<_> = self.pings.keys().filter(|service| !pinged.contains(*service)).cloned().collect();
        self.pings.retain(|service, _| pinged.contains(service));
        changed.extend(gone.into_iter().map(PeerChange::Pings));
        changed
    }

    /// Stores a failure digest if it is the newest, and returns the change. A value rewritten with the same sequence
    /// number is no change.
    fn take(&mut self, new: PendingDigest, counters: &Counters) -> Option<PeerChange> {
        let (service, sequence) = (new.digest.service.clone(), new.digest.sequence);
        match self.digests.get(&service).map(|known| known.sequence.cmp(&sequence)) {
            Some(Ordering::Greater) => {
                counters.gossip_stale_values.one();
                return None;
            }
            Some(Ordering::Equal) => return None,
            None if self.digests.len() >= DIGESTS_MAX => {
                counters.gossip_beyond_limits.one();
                return None;
            }
            Some(Ordering::Less) | None => {}
        }
        self.digests.insert(service.clone(), LatestDigest { sequence, pending: Some(Box::new(new)) });
        Some(PeerChange::Digest(service))
    }

    pub(super) fn view(&self, node: &HostId, now: MonoTime) -> MemberView {
        MemberView {
            node: node.clone(),
            zone: self.zone().cloned(),
            address: self.address,
            incarnation: self.incarnation,
            liveness: self.liveness,
            last_contact: self.silence(now),
            digests: self.digests.len(),
            agent: self.agent.clone().map(|info| AgentInfo { cluster_size: self.cluster_size, ..info }),
        }
    }

    /// Whether `view` is up to date, ignoring its age.
    pub(super) fn matches_view(&self, view: &MemberView) -> bool {
        (self.zone(), self.address, self.incarnation) == (view.zone.as_ref(), view.address, view.incarnation)
            && (self.liveness, self.digests.len()) == (view.liveness, view.digests)
            && self.agent == view.agent
    }

    fn zone(&self) -> Option<&Arc<str>> {
        self.status.as_ref().and_then(|status| status.zone.as_ref())
    }

    pub(super) fn status_news(&self, node: &HostId) -> Option<GossipNews> {
        let status = self.status.clone()?;
        Some(GossipNews::Status { host: node.clone(), incarnation: self.incarnation, status })
    }

    /// Returns the undelivered failure digest for a service, if any.
    pub(super) fn report_news(&self, node: &HostId, service: &ServiceName, now: MonoTime) -> Option<GossipNews> {
        let pending = self.digests.get(service)?.pending.as_ref()?;
        let (age, digest) = (pending.age(now), pending.digest.clone());
        let peer_report = PeerReport { host: node.clone(), incarnation: self.incarnation, age, digest };
        Some(GossipNews::Report { peer_report: Box::new(peer_report), way: Channel::State })
    }

    /// What it pings.
    pub(super) fn checks(&self) -> BTreeSet<Mark> {
        self.checks.values().flatten().copied().collect()
    }

    /// Returns the values to withdraw when this incarnation ends. The next one may never overwrite them.
    pub(super) fn withdrawals(&self) -> impl Iterator<Item = PeerChange> {
        let digests = self.digests.keys().cloned().map(PeerChange::Digest);
        let checks = (!self.checks.is_empty()).then_some(PeerChange::Checks);
        let proxies = (!self.proxies.is_empty()).then_some(PeerChange::Proxies);
        let waits = (!self.waits.is_empty()).then_some(PeerChange::Waits);
        let drill = self.drill.is_some().then_some(PeerChange::Drill);
        digests
            .chain(self.pings.keys().cloned().map(PeerChange::Pings))
            .chain(checks)
            .chain(proxies)
            .chain(waits)
            .chain((!self.claims.is_empty()).then_some(PeerChange::Claims))
            .chain(drill)
    }

    /// Updates the liveness. A peer that has left cannot return in the same incarnation.
    pub(super) fn judge(&mut self, now: MonoTime, silent_after: Duration) {
        let is_reachable = self.last_contact.is_some_and(|last_contact| now.since(last_contact) < silent_after);
        self.liveness = match self.liveness {
            Liveness::Left => Liveness::Left,
            Liveness::Live | Liveness::Silent if is_reachable => Liveness::Live,
            Liveness::Live | Liveness::Silent => Liveness::Silent,
        };
    }

    /// Time since its heartbeat last advanced, or else since it was first seen.
    pub(super) fn silence(&self, now: MonoTime) -> Duration {
        now.since(self.last_contact.unwrap_or(self.first_seen))
    }

    /// Whether its failure digests no longer count.
    pub(super) fn is_mute(&self, now: MonoTime) -> bool {
        self.liveness == Liveness::Left || self.silence(now) >= MUTE_AFTER
    }
}

/// Most digests kept of one peer: as many as one publishes.
pub(super) const DIGESTS_MAX: usize = PUBLISHED_MAX;

/// A peer's failure digests are withdrawn after this much silence.
pub(super) const MUTE_AFTER: Duration = Duration::from_secs(60);
