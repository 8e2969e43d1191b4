//! Gossip: publishes this host's state and receives its peers', and survives crashes of chitchat.
//!
//! Chitchat (Scuttlebutt reconciliation) runs over the sealed transport. It restarts with a higher incarnation when one
//! of its assertions fails or another agent claims our name; the transport and its socket stay. [`run`] is one task. It
//! waits, takes one synchronous turn over `Publisher` (what to write, at most four times a second) and `PeerTable` (the
//! members and their values), and sends the changes to the driver without waiting for it. Each incarnation also runs
//! `Dispatch`, the alert plane, for news that cannot wait for chitchat. With static membership, chitchat does not run.
//!
//! Only `chitchat_node`, `socket` and the files that handle its member list (`roster`, `abbreviation`) import chitchat.
//!
//! **Invariant:** every task here is noticed when it dies; nothing here decides anything about a breaker.

mod abbreviation;
mod alerts;
mod driver_news;
mod membership;
mod own_pause;
mod peers;
mod publisher;
mod queries;
mod roster;
mod setup;
mod socket;
mod tasks;
mod wire;

pub use setup::{AlertSource, GivenPeer, GossipSetup, Membership, QuestionSource};
pub use wire::digest::LABEL_MAX;
// The parsers, for the fuzz targets.
pub use abbreviation::{Abbreviator, Expanded, Question};
pub use roster::listing::Listing;
pub use wire::compact::{compress, decompress};
pub use wire::entry::KeyValue;

use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::GossipHealth;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, RngExt, SeedableRng};
use tokio::sync::{mpsc, watch};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use self::alerts::ClusterTag;
use self::driver_news::{DriverNews, Waited};
use self::membership::chitchat_node::{ChitchatNode, ChitchatSetup};
use self::membership::lost_peers::LostPeers;
use self::membership::rejoin::Rejoin;
use self::membership::restarts::Restarts;
use self::membership::seeds::Seeds;
use self::own_pause::{InputAge, OwnPause};
use self::peers::{NodeIdentity, PeerTable};
use self::publisher::{Publisher, Write};
use self::tasks::{GossipTasks, StatePlane, TaskSetup};
use self::wire::heartbeat::{HeartbeatPace, HeartbeatSample};
use crate::core::members::MemberView;
use crate::core::name::HostId;
use crate::core::time::MonoTime;
use crate::datagram::Datagrams;
use crate::mail::{Mail, Published};
use crate::seal::{Received, SealedTransport};

/// Gossips until told to shut down, then says goodbye within half a second.
///
/// The socket must be bound and have no other reader. Dropping the future ends gossip without a goodbye.
pub async fn run(
    setup: GossipSetup,
    datagrams: Arc<dyn Datagrams>,
    published: watch::Receiver<Published>,
    news: mpsc::Sender<Mail>,
    shutdown: CancellationToken,
) {
    Gossip::new(setup, datagrams, published, news).run(&shutdown).await;
}

struct Gossip {
    setup: GossipSetup,
    interval: Duration,
    transport: Arc<SealedTransport>,
    seeds: Seeds,
    /// Round-robin counter for contacting seeds.
    greeted: usize,
    lost_peers: LostPeers,
    rejoin: Rejoin,
    /// The number of completed exchanges, and for how many rounds of discovery live peers have completed none.
    exchanges: u64,
    unanswered_rounds: u32,
    /// When this incarnation last tried a lost peer.
    sought: Option<MonoTime>,
    incarnation: u64,
    published: watch::Receiver<Published>,
    publisher: Publisher,
    pace: HeartbeatPace,
    peers: PeerTable,
    /// The latest member list from `peers`.
    members: Vec<MemberView>,
    restarts: Restarts,
    driver: DriverNews,
    news: mpsc::Sender<Mail>,
    own_pause: Arc<OwnPause>,
    rng: StdRng,
    /// Whether running hosts did not fit in the member list when the notices were last updated.
    is_full: bool,
    /// When the last unscheduled exchange began.
    gossiped_at: Option<MonoTime>,
}

/// Why an incarnation ended.
enum StopReason {
    Shutdown,
    Died {
        why: String,
    },
    Outnumbered {
        by: u64,
    },
    /// This agent was paused for so long that chitchat would be slow to catch up on its missed turns.
    Away,
}

impl Gossip {
    fn new(
        setup: GossipSetup,
        datagrams: Arc<dyn Datagrams>,
        published: watch::Receiver<Published>,
        news: mpsc::Sender<Mail>,
    ) -> Self {
        let mut rng = StdRng::from_seed(setup.seed);
        let permille = rng.random_range(900..=1_100);
        let mut seal_seed = [0; 32];
        rng.fill_bytes(&mut seal_seed);
        let interval = setup.interval.max(INTERVAL_MIN) * permille / 1_000;
        let counters = Arc::clone(&setup.counters);
        let transport = SealedTransport::new(datagrams, setup.keyring.clone(), seal_seed, Arc::clone(&setup.counters));
        let seeds = Seeds::of(&setup.seeds);
        let rejoin = Rejoin::new(&setup.saved_peers.borrow(), &setup.cluster, &setup.seeds, setup.clock.now());
        let me =
            NodeIdentity { node: HostId::new(&setup.node), incarnation: setup.incarnation, address: setup.advertise };
        Self {
            interval,
            transport: Arc::new(transport.with_clock(setup.clock)),
            seeds,
            greeted: 0,
            lost_peers: LostPeers::default(),
            rejoin,
            exchanges: 0,
            unanswered_rounds: 0,
            sought: None,
            incarnation: setup.incarnation,
            published,
            publisher: Publisher::default(),
            pace: HeartbeatPace::begin(MonoTime::START, interval),
            own_pause: Arc::new(OwnPause::new(Arc::clone(&counters))),
            peers: PeerTable::new(me, interval, counters),
            members: Vec::new(),
            restarts: Restarts::default(),
            driver: DriverNews::new(news.clone()),
            news,
            rng,
            is_full: false,
            gossiped_at: None,
            setup,
        }
    }

    async fn run(mut self, shutdown: &CancellationToken) {
        loop {
            let began = self.transport.now();
            let end = match self.setup.membership.clone() {
                Membership::Gossiped => self.run_gossiped(shutdown).await,
                Membership::Given(peers) => self.run_static(&peers, shutdown).await,
            };
            self.own_pause.rest();
            let pause = match end {
                StopReason::Shutdown => return,
                StopReason::Outnumbered { by } => {
                    self.raise_above(by);
                    Duration::ZERO
                }
                StopReason::Away => {
                    self.raise_above(self.incarnation);
                    Duration::ZERO
                }
                StopReason::Died { why } => {
                    self.setup.counters.gossip_deaths.one();
                    let pause = self.restarts.after_death(self.transport.now().since(began));
                    tracing::error!(%why, again_in = ?pause, "gossip failed; breakers keep working without it");
                    self.driver.update_health(GossipHealth::Degraded, self.incarnation);
                    self.raise_above(self.incarnation);
                    pause
                }
            };
            if self.driver.wait(pause, shutdown).await == Waited::Shutdown {
                return;
            }
        }
    }

    /// Runs one incarnation with chitchat.
    async fn run_gossiped(&mut self, shutdown: &CancellationToken) -> StopReason {
        let (state, inbox) = StatePlane::open();
        let tasks = GossipTasks::spawn(self.task_setup(), state);
        match ChitchatNode::begin(self.chitchat_setup(inbox)).await {
            Ok(chitchat) => self.event_loop(chitchat, tasks, shutdown).await,
            Err(why) => StopReason::Died { why },
        }
    }

    /// The event loop of one incarnation.
    async fn event_loop(
        &mut self,
        mut chitchat: ChitchatNode,
        mut tasks: GossipTasks,
        shutdown: &CancellationToken,
    ) -> StopReason {
        self.peers.restart(self.incarnation);
        let now = self.transport.now();
        self.publisher.restart(now);
        self.pace = HeartbeatPace::begin(now, self.interval);
        self.sought = None;
        self.published.mark_changed();
        self.driver.update_health(GossipHealth::Running, self.incarnation);
        let mut turns = tokio::time::interval((self.interval / 2).clamp(TURN_MIN, TURN_MAX));
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let wakes = chitchat.wakes();
        loop {
            // Shutdown and dead tasks come first, then received values, then writes that have become due.
            tokio::select! {
                biased;
                () = shutdown.cancelled() => {
                    let peers = self.peers.live().take(GOODBYES_MAX).collect();
                    chitchat.leave(peers).await;
                    return StopReason::Shutdown;
                }
                why = chitchat.death() => return StopReason::Died { why },
                why = tasks.death() => return StopReason::Died { why },
                () = wakes.notified() => {}
                // Waking marks the value as seen, but the turn must still find it changed.
                Ok(()) = self.published.changed() => self.published.mark_changed(),
                _ = turns.tick() => self.greet_seed(&chitchat),
            }
            if let Some(end) = self.turn(&chitchat, &tasks).await {
                return end;
            }
        }
    }

    /// Publishes what is due, reads the peers' state and updates the driver. It awaits only chitchat's lock and, after
    /// a pause, a short sleep.
    async fn turn(&mut self, chitchat: &ChitchatNode, tasks: &GossipTasks) -> Option<StopReason> {
        let now = self.transport.now();
        if self.own_pause.turn(now) == InputAge::Stale {
            if self.own_pause.absence() >= self.interval * TURNS_MISSED_MAX {
                return Some(StopReason::Away);
            }
            // Without the sleep, a pending change to `published` would wake the loop again at once.
            tokio::time::sleep(TURN_MIN).await;
            return None;
        }
        self.publish(chitchat, now).await;
        let heartbeat = chitchat.observe(&mut self.peers, now).await;
        self.pace.note(HeartbeatSample { at: now, heartbeat });
        let listed = self.members.len();
        if self.peers.show(&mut self.members, now) {
            if self.members.len() > listed {
                self.save_peers();
            }
            tasks.update_members(&self.members);
            chitchat.abbreviate_for(self.peers.abbreviating());
            self.driver.members_changed();
        }
        self.seek(chitchat, now);
        if self.peers.has_urgent_change(now) {
            self.gossip_now(chitchat, now);
        }
        if self.driver.send(&self.members, &mut self.peers, now).is_err() {
            return Some(StopReason::Shutdown);
        }
        self.outnumber(self.peers.outnumbered_by().max(tasks.outnumbered_by())?, now)
    }

    /// Ends this incarnation to outnumber another agent with our name, unless that has happened too often recently.
    fn outnumber(&mut self, by: u64, now: MonoTime) -> Option<StopReason> {
        if !self.restarts.outnumber(now) {
            return None;
        }
        self.setup.counters.gossip_name_clashes.one();
        let (node, ours) = (&self.setup.node, self.incarnation);
        // A lasting clash is reported as a notice instead.
        if !self.restarts.is_clashing(now) {
            tracing::error!(
                node,
                ours,
                theirs = by,
                "another agent uses this node ID, or the incarnation file was lost; raising the incarnation"
            );
        }
        Some(StopReason::Outnumbered { by })
    }

    async fn publish(&mut self, chitchat: &ChitchatNode, now: MonoTime) {
        if self.published.has_changed().unwrap_or(false) {
            let mut published = self.published.borrow_and_update().clone();
            published.host.zone = published.host.zone.or_else(|| self.setup.zone.as_deref().map(Arc::from));
            if let Some(keys) = &published.keys {
                self.transport.use_keys(keys.ring.keyring_with(&keys.retiring));
            }
            let left_out = self.publisher.want(&published, now);
            self.setup.counters.gossip_unpublished.add(left_out as u64);
        }
        let writes: Vec<_> = std::iter::from_fn(|| self.publisher.next(now)).collect();
        if !writes.is_empty() {
            self.setup.counters.gossip_writes.add(writes.len() as u64);
            chitchat.write(&writes, &self.pace, now).await;
        }
        if writes.iter().any(Write::is_urgent) {
            self.gossip_now(chitchat, now);
        }
    }

    /// Gossips with a few peers immediately, at most eight times an interval. Joins are not sent as alerts, so this is
    /// how a host just short of its threshold learns that there is a majority to follow.
    fn gossip_now(&mut self, chitchat: &ChitchatNode, now: MonoTime) {
        if self.gossiped_at.is_some_and(|at| now.since(at) < self.interval / 8) {
            return;
        }
        self.gossiped_at = Some(now);
        let live: Vec<_> = self.peers.live().collect();
        live.sample(&mut self.rng, URGENT_FAN_OUT).for_each(|peer| chitchat.gossip_with(*peer));
    }

    fn raise_above(&mut self, incarnation: u64) {
        // `u64::MAX` cannot be outnumbered; an agent that claims it keeps our name.
        self.incarnation = incarnation.saturating_add(1);
        (self.setup.on_incarnation)(self.incarnation);
    }

    fn task_setup(&mut self) -> TaskSetup {
        let mut seed = [0; 32];
        self.rng.fill_bytes(&mut seed);
        TaskSetup {
            host: HostId::new(&self.setup.node),
            incarnation: self.incarnation,
            cluster: ClusterTag::of(&self.setup.cluster),
            transport: Arc::clone(&self.transport),
            source: Arc::clone(&self.setup.alerts),
            questions: Arc::clone(&self.setup.questions),
            clock: self.setup.clock,
            published: self.published.clone(),
            news: self.news.clone(),
            own_pause: Arc::clone(&self.own_pause),
            counters: Arc::clone(&self.setup.counters),
            seed,
        }
    }

    fn chitchat_setup(&self, inbox: mpsc::Receiver<Received>) -> ChitchatSetup {
        ChitchatSetup {
            me: NodeIdentity {
                node: HostId::new(&self.setup.node),
                incarnation: self.incarnation,
                address: self.setup.advertise,
            },
            cluster: self.setup.cluster.clone(),
            seeds: self.seeds.clone(),
            interval: self.interval,
            transport: Arc::clone(&self.transport),
            inbox,
            own_pause: Arc::clone(&self.own_pause),
            counters: Arc::clone(&self.setup.counters),
        }
    }
}

/// Turns run twice an interval within these bounds: shorter overloads a slow host, longer delays writes.
const TURN_MIN: Duration = Duration::from_millis(25);
const TURN_MAX: Duration = Duration::from_millis(250);

/// The shortest gossip interval: a hundred exchanges a second.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Most turns that chitchat may miss without a restart. It catches up on each with messages that are never sent. A
/// restart costs peers an entry for ten minutes, so a short pause causes none.
const TURNS_MISSED_MAX: u32 = 60;

/// Peers contacted immediately when this host or a peer enters a cluster trip. All hosts do so at the same time, so
/// each learns of most others within two rounds. Joins are not pushed, so some would otherwise learn of the majority
/// half a second late.
const URGENT_FAN_OUT: usize = 3;

/// Peers that get our goodbye directly; they relay it.
const GOODBYES_MAX: usize = 3;

/// The log filter that limits chitchat to errors. It would warn about every lost datagram.
pub const QUIET: &str = "chitchat=error";

/// The name under which the gossip library logs.
pub const LIBRARY: &str = "chitchat";

#[cfg(test)]
mod tests;
