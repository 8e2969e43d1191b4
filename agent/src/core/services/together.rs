//! What the services of an agent are told of others, and how they are judged together with them.
//!
//! Peers' words are kept in [`Peers`] and change nothing by themselves; what they lead to is decided in `judging`, carried
//! through in `probing`, and told in `telling`.
//!
//! Time matters where nothing arrives: evidence fades and peers fall silent. So services that may yet be judged otherwise
//! are looked at every tenth of a second, and only these: an agent at rest wakes for nothing.

pub(crate) mod judging;
mod probing;
mod ramps;
pub(crate) mod sick_host;
mod telling;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::opening::Opening;
use super::settings::ClusterSettings;
use super::{Services, Turn};
use crate::core::breaker::notice::HostNotice;
use crate::core::calls::spans::SPANS;
use crate::core::cluster::peers::{Channel, Peers};
use crate::core::cluster::sick::{Health, LOOK_EVERY};
use crate::core::digest::{FailureDigest, HostStatus, HostView, Stay, Testimony};
use crate::core::judgement::Judgement;
use crate::core::name::{HostId, ServiceName};
use crate::core::services::service::Service;
use crate::core::time::MonoTime;

/// What an agent needs to judge together with others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cluster {
    pub(crate) settings: ClusterSettings,
    pub(crate) peers: Peers,
    pub(crate) health: Health,
    /// Whether it hears fewer than half of all hosts, itself among them.
    pub(crate) is_deaf: bool,
    /// The number of the last digest.
    pub(crate) sequence: u64,
    /// The serial number of the last probe.
    pub(crate) probes: u32,
    /// Places of services that time alone may have judged otherwise.
    pub(crate) watched: BTreeSet<u32>,
    pub(crate) judge_at: Option<MonoTime>,
    pub(crate) examine_at: Option<MonoTime>,
    /// The rates that are told, by place, and when they were made.
    pub(crate) promises: BTreeMap<u32, telling::Promise>,
    pub(crate) promised_at: Option<MonoTime>,
}

/// A host's place in an opening.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpeningView {
    /// The opening, and how long it has been in its phase.
    pub stay: Stay,
    /// Whether the host's own calls said nothing of the sort when it was entered.
    pub on_hearsay: bool,
    /// What was judged when it was entered.
    pub entered_by: Judgement,
    /// How long until its phase ends, where that is a matter of time.
    pub ends_in: Option<Duration>,
}

/// A service as the cluster sees it from here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    /// What would be judged now.
    pub judgement: Judgement,
    /// The newest opening it was in here, while there is something to tell of it.
    pub place: Option<OpeningView>,
    /// The newest digest of each peer, with its age now.
    pub peers: Vec<Testimony>,
}

impl OpeningView {
    fn of(now: MonoTime, slot: &Service, opening: &Opening) -> Self {
        let until = slot.opening().and_then(|_| slot.breaker.state().refuses_until());
        Self {
            stay: opening.told(now, (slot.breaker.state(), slot.breaker.since())),
            on_hearsay: opening.entering.on_hearsay,
            entered_by: opening.entering.judged,
            ends_in: until.map(|until| until.since(now)),
        }
    }
}

impl Services {
    /// A digest of a peer reached us. Idempotent, in any order.
    pub fn hear(&mut self, turn: &mut Turn<'_>, testimony: &Testimony, way: Channel) {
        let cluster = &mut self.cluster;
        if testimony.host == cluster.settings.me {
            return;
        }
        let news = cluster.peers.hear(turn.now, testimony, way);
        if let Some(place) = self.store.find(testimony.digest.service.as_str()).filter(|_| news) {
            self.learn(turn, place, testimony);
            let FailureDigest { spans, flags, stay, ramp, .. } = &testimony.digest;
            if ramp.is_some() && !flags.standing {
                // Of those there are many, and none is urgent.
                self.cluster.judge_soon(turn.now, place);
            } else if flags.standing || stay.is_some() || spans[SPANS - 1].failed > 0 {
                self.consider(turn, place);
            }
        }
    }

    /// A peer no longer speaks of a service: it is plainly healthy there, or the peer is gone.
    pub fn withdrawn(&mut self, now: MonoTime, host: &HostId, service: &ServiceName) {
        self.cluster.peers.withdrawn(now, host, service);
    }

    /// What a peer says of itself; replaces what it said before, unless that was in a later life.
    pub fn host_said(&mut self, host: &HostId, incarnation: u64, word: HostStatus) {
        if *host != self.cluster.settings.me {
            self.cluster.peers.said(host, incarnation, word);
        }
    }

    /// Everybody known but ourselves; replaces what was said before.
    pub fn hosts_are(&mut self, turn: &mut Turn<'_>, mut hosts: Vec<HostView>) {
        let cluster = &mut self.cluster;
        hosts.retain(|view| view.host != cluster.settings.me);
        cluster.peers.are(turn.now, hosts);
        let is_deaf = cluster.peers.hears_few(turn.now);
        if is_deaf != std::mem::replace(&mut cluster.is_deaf, is_deaf) {
            self.effects.host.push(HostNotice::Deaf(is_deaf));
        }
    }

    pub fn peers(&self) -> &Peers {
        &self.cluster.peers
    }

    /// What this host says of itself. Its rates are those of the last [`Services::digests`].
    pub fn host_word(&self) -> HostStatus {
        self.cluster.word()
    }

    /// The opening a service is in here, which refuses or probes; `None` if this host or an operator decides alone. Cheap
    /// enough for every refusal. Changes nothing.
    pub fn cluster_place(&self, now: MonoTime, service: &str) -> Option<OpeningView> {
        let slot = self.store.at(self.store.find(service)?);
        slot.opening().map(|opening| OpeningView::of(now, slot, opening))
    }

    /// What is judged of a service at present, and its stay in an opening; `None` if it is neither tracked here nor
    /// spoken of by a peer. Changes nothing.
    pub fn cluster_view(&self, now: MonoTime, service: &str) -> Option<ClusterView> {
        let cluster = &self.cluster;
        let slot = self.store.find(service).map(|place| self.store.at(place));
        let name = slot.map(|slot| Some(slot.name.clone())).unwrap_or_else(|| ServiceName::parse(service).ok())?;
        let of_service = cluster.peers.of(&name);
        if slot.is_none() && of_service.is_none_or(|known| known.testimonies().next().is_none()) {
            return None;
        }
        let peers = of_service.into_iter().flat_map(|known| known.testimonies());
        Some(ClusterView {
            judgement: cluster.look(now, &name, slot.map(|slot| (slot, self.store.seen(now, slot)))).judged(),
            place: slot.and_then(|slot| Some(OpeningView::of(now, slot, slot.told_opening()?))),
            peers: peers.map(|told| Testimony { age: told.made.age(now), ..told.testimony.clone() }).collect(),
        })
    }

    /// Does what is due of what concerns others: judges, and looks at itself.
    pub(crate) fn look_around(&mut self, turn: &mut Turn<'_>) {
        let due = |at: Option<MonoTime>| at.is_some_and(|at| at <= turn.now);
        let (judge, examine) = (due(self.cluster.judge_at), due(self.cluster.examine_at));
        if judge {
            self.judge_watched(turn);
        }
        if examine {
            self.examine(turn);
        }
    }
}

impl Cluster {
    pub(crate) fn new(settings: ClusterSettings) -> Self {
        Self { peers: Peers::new(settings.reach), settings, ..Self::default() }
    }

    /// Has a service judged within a tenth of a second.
    pub(crate) fn judge_soon(&mut self, now: MonoTime, place: u32) {
        self.watched.insert(place);
        self.judge_at = self.judge_at.or(Some(now + JUDGE_EVERY));
    }

    /// Own calls fail: it is time to look at oneself, if there is anybody to compare with.
    pub(crate) fn examine_soon(&mut self, now: MonoTime) {
        let look_at = self.peers.is_anybody_known().then(|| now + LOOK_EVERY);
        self.examine_at = self.examine_at.or(look_at);
    }

    /// When something concerns others by time alone.
    pub(crate) fn deadline(&self) -> Option<MonoTime> {
        [self.judge_at, self.examine_at].into_iter().flatten().min()
    }

    /// Whether this host counts nowhere because it fails where others do not.
    pub(crate) fn is_sick(&self) -> bool {
        self.settings.guards.sick_host && self.health.is_sick()
    }
}

/// How often services are judged anew for no other reason than time.
const JUDGE_EVERY: Duration = Duration::from_millis(100);
