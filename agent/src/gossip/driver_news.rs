//! Sends gossip's news to the driver: at once if its mailbox has room, otherwise on a later turn.
//!
//! Gossip never waits for the driver. Pending news is kept as state instead of a queue, so a slow driver costs no
//! memory and gets the current state when it catches up.

use std::time::Duration;

use breaker_client::wire::GossipHealth;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::peers::PeerTable;
use crate::core::members::MemberView;
use crate::core::time::MonoTime;
use crate::mail::{GossipNews, Mail};

/// Tracks what the driver has yet to receive.
#[derive(Debug)]
pub(super) struct DriverNews {
    news: mpsc::Sender<Mail>,
    /// Health and incarnation, until they are sent.
    health: Option<(GossipHealth, u64)>,
    /// Whether the members changed since they were last sent, at `members_at`.
    members_changed: bool,
    members_at: MonoTime,
}

/// Why sending stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    /// The mailbox is full.
    Full,
    /// The driver is gone.
    Gone,
}

/// The driver is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Gone;

/// How a wait ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Waited {
    /// The time elapsed.
    Out,
    /// Gossip must stop.
    Shutdown,
}

impl DriverNews {
    pub(super) fn new(news: mpsc::Sender<Mail>) -> Self {
        Self { news, health: None, members_changed: false, members_at: MonoTime::START }
    }

    /// Records gossip's health for the next send.
    pub(super) fn update_health(&mut self, health: GossipHealth, incarnation: u64) {
        self.health = Some((health, incarnation));
    }

    /// Records that the members changed in more than their ages.
    pub(super) fn members_changed(&mut self) {
        self.members_changed = true;
    }

    /// Sends as much pending news as the mailbox takes.
    pub(super) fn send(&mut self, members: &[MemberView], peers: &mut PeerTable, now: MonoTime) -> Result<(), Gone> {
        // Checked even without news, because gossip must stop when the driver is gone.
        if self.news.is_closed() {
            return Err(Gone);
        }
        let reported = self
            .send_health()
            .and_then(|()| self.send_members(members, now))
            .and_then(|()| self.send_changes(peers, now));
        if reported == Err(Stop::Gone) { Err(Gone) } else { Ok(()) }
    }

    /// Waits for `pause`, and meanwhile tries to send gossip's health.
    pub(super) async fn wait(&mut self, pause: Duration, shutdown: &CancellationToken) -> Waited {
        let end = Instant::now() + pause;
        while Instant::now() < end {
            if self.send_health() == Err(Stop::Gone) {
                return Waited::Shutdown;
            }
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return Waited::Shutdown,
                () = tokio::time::sleep_until(end.min(Instant::now() + RETRY)) => {}
            }
        }
        if shutdown.is_cancelled() { Waited::Shutdown } else { Waited::Out }
    }

    fn send_health(&mut self) -> Result<(), Stop> {
        if let Some((health, incarnation)) = self.health {
            self.try_send(GossipNews::Health { health, incarnation })?;
            self.health = None;
        }
        Ok(())
    }

    fn send_members(&mut self, members: &[MemberView], now: MonoTime) -> Result<(), Stop> {
        let are_aged = !members.is_empty() && now.since(self.members_at) >= AGES_EVERY;
        if are_aged || self.members_changed {
            self.try_send(GossipNews::Members(members.to_vec()))?;
            (self.members_changed, self.members_at) = (false, now);
        }
        Ok(())
    }

    fn send_changes(&self, peers: &mut PeerTable, now: MonoTime) -> Result<(), Stop> {
        while let Some(change) = peers.next_change(now) {
            self.try_send(change)?;
            peers.mark_delivered();
        }
        Ok(())
    }

    fn try_send(&self, news: GossipNews) -> Result<(), Stop> {
        match self.news.try_send(Mail::Gossip(news)) {
            Ok(()) => Ok(()),
            Err(TrySendError::Full(_)) => Err(Stop::Full),
            Err(TrySendError::Closed(_)) => Err(Stop::Gone),
        }
    }
}

/// How often members' ages are resent. They are for display, and the receiver adds the time since.
const AGES_EVERY: Duration = Duration::from_secs(1);

/// The retry delay for a full mailbox: the driver should learn within a second that gossip died.
const RETRY: Duration = Duration::from_millis(100);
