//! The alert plane's task: does the I/O for [`Alerts`].
//!
//! It runs independently of chitchat, so an alert waits for no lock or turn of the state plane. It never waits for the
//! driver either: news that finds the mailbox full is dropped and counted, and arrives later on the state plane.
//!
//! Unknown peers in the view are greeted once per incarnation, one at a time, because a first message takes three
//! trips.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, sleep_until};

use super::{Alerts, Neighbour, ReceivedAlerts};
use crate::clock::Clock;
use crate::core::cluster::peers::Channel;
use crate::core::time::MonoTime;
use crate::counters::Counters;
use crate::gossip::AlertSource;
use crate::gossip::own_pause::{InputAge, OwnPause};
use crate::gossip::socket::Inbound;
use crate::mail::{GossipNews, Mail, Published, RaisedAlert};
use crate::seal::{Plane, SealedTransport};

/// The task's state and channels.
pub(crate) struct Dispatch {
    pub(crate) alerts: Alerts,
    pub(crate) transport: Arc<SealedTransport>,
    pub(crate) source: AlertSource,
    pub(crate) clock: Clock,
    pub(crate) inbox: mpsc::Receiver<Inbound>,
    pub(crate) published: watch::Receiver<Published>,
    pub(crate) live: watch::Receiver<Vec<Neighbour>>,
    pub(crate) outnumbered: watch::Sender<Option<u64>>,
    pub(crate) news: mpsc::Sender<Mail>,
    pub(crate) own_pause: Arc<OwnPause>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) seed: [u8; 32],
}

impl Dispatch {
    /// Sends, receives and relays alerts until its input channels close.
    pub(crate) async fn run(mut self) {
        let source = Arc::clone(&self.source);
        let mut source = source.lock().await;
        let mut rng = StdRng::from_seed(self.seed);
        let mut greeted = BTreeMap::new();
        let mut greetings = tokio::time::interval(GREET_EVERY);
        greetings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_greeting = false;
        loop {
            let due = self.due();
            // Membership and published state come first because the rest depends on them. Our own alerts are the
            // freshest, so they precede received ones. Deadlines are checked after every branch.
            tokio::select! {
                biased;
                Ok(()) = self.live.changed() => {
                    self.alerts.update_neighbours(&self.live.borrow_and_update());
                    is_greeting = true;
                }
                Ok(()) = self.published.changed() => self.alerts.published(&self.published.borrow_and_update()),
                Some(alert) = source.recv() => self.push_all(alert, &mut source),
                Some(inbound) = self.inbox.recv() => self.receive_all(inbound),
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
                _ = greetings.tick(), if is_greeting => is_greeting = self.greet_next(&mut greeted).await,
                else => return,
            }
            for parcel in self.alerts.send(self.transport.now(), &mut rng) {
                // Fails only if the seal forbids the message, which it counts.
                let _ = self.transport.send(Plane::Alert, parcel.to, &parcel.message).await;
            }
        }
    }

    /// When to send, on tokio's clock.
    fn due(&self) -> Option<Instant> {
        let wait = self.alerts.next_at()?.since(self.transport.now());
        Some(Instant::now() + wait)
    }

    fn push_all(&mut self, first: RaisedAlert, source: &mut mpsc::Receiver<RaisedAlert>) {
        let (now, clock) = (self.transport.now(), self.clock.now());
        let waiting = std::iter::from_fn(|| source.try_recv().ok());
        for RaisedAlert { alert, at } in std::iter::once(first).chain(waiting).take(AT_ONCE_MAX) {
            self.alerts.push(alert, clock.since(at), now);
        }
    }

    fn receive_all(&mut self, first: Inbound) {
        let now = self.transport.now();
        self.receive(first, now);
        for _ in 1..AT_ONCE_MAX {
            let Ok(inbound) = self.inbox.try_recv() else { break };
            self.receive(inbound, now);
        }
    }

    fn receive(&mut self, inbound: Inbound, now: MonoTime) {
        if self.own_pause.look(now) == InputAge::Stale {
            return self.counters.gossip_away_dropped.one();
        }
        let Inbound { received, at } = inbound;
        let came = ReceivedAlerts { from: received.from, message: &received.message, waited: now.since(at) };
        for peer_report in self.alerts.receive(came, now) {
            if self
                .news
                .try_send(Mail::Gossip(GossipNews::Report { peer_report: Box::new(peer_report), way: Channel::Alert }))
                .is_err()
            {
                self.counters.alert_overflowed();
            }
        }
        let by = self.alerts.outnumbered_by();
        self.outnumbered.send_if_modified(|known| std::mem::replace(known, by) != by);
    }

    /// Greets one unknown peer. Returns whether there may be more.
    async fn greet_next(&self, greeted: &mut BTreeMap<SocketAddr, u64>) -> bool {
        let lives: BTreeMap<_, _> =
            self.alerts.neighbours().iter().map(|peer| (peer.address, peer.incarnation)).collect();
        greeted.retain(|address, _| lives.contains_key(address));
        for (address, incarnation) in lives {
            let former = greeted.insert(address, incarnation);
            // The transport may know only the previous incarnation at this address.
            let is_met = if former.is_some() { former == Some(incarnation) } else { self.transport.knows(address) };
            if !is_met {
                self.counters.gossip_greetings.one();
                let _ = self.transport.send(Plane::Alert, address, &self.alerts.greeting()).await;
                return true;
            }
        }
        false
    }
}

/// Most alerts or messages handled between two sends: a millisecond of work.
const AT_ONCE_MAX: usize = 64;

/// Time between greetings. It covers a view in 1.3 s, and spreads out the greetings to a host that joins a cluster of a
/// thousand.
const GREET_EVERY: Duration = Duration::from_millis(20);
