//! Exchanges copies of incidents with peers, and adds them to this host's report.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::oneshot;

use super::trouble::RECOVERED_FOR_MS;
use crate::core::members::MemberView;
use crate::core::name::{HostId, ServiceName, levels};
use crate::core::outage::{IncidentsOf, by_relevance};
use crate::core::time::MonoTime;
use crate::driver::Driver;
use crate::encoding::{millis, page};
use crate::history::copies::{COPIES_MAX, Carrier, CopyMessage, IncidentCopy};
use crate::history::host_report::PAGE_BYTES;
use crate::mail::ToPeers;

#[derive(Debug, Default)]
pub(in crate::driver) struct Copying {
    offered_at: MonoTime,
    /// Set while the agent waits to stop.
    handover: Option<oneshot::Sender<()>>,
}

impl Driver {
    pub(in crate::driver) fn copy_incidents(&mut self, now: MonoTime) {
        if now.since(self.copying.offered_at) >= OFFER_PAUSE {
            self.record_own_copies(now, REFRESH_AFTER);
            self.offer_copies(now, None);
        }
    }

    pub(super) fn hand_over(&mut self, now: MonoTime, answer: oneshot::Sender<()>) {
        self.copying.handover = Some(answer);
        self.record_own_copies(now, Duration::ZERO);
        self.offer_copies(now, None);
    }

    pub(in crate::driver) fn receive_copies(&mut self, now: MonoTime, from: SocketAddr, message: CopyMessage) {
        match message {
            // An agent that is stopping would lose them.
            CopyMessage::Offer(_) if self.copying.handover.is_some() => {}
            CopyMessage::Offer(offered) => {
                self.send_copies(from, CopyMessage::Confirm(offered.iter().map(|(number, _)| *number).collect()));
                offered.into_iter().for_each(|(_, copy)| self.recorder.copies_mut().store(now, copy));
            }
            CopyMessage::Confirm(numbers) => {
                let Some(peer) =
                    self.engine.members.peers().iter().find(|peer| peer.is_replica() && peer.address == from)
                else {
                    return;
                };
                self.recorder.copies_mut().confirm(from, peer.incarnation, &numbers);
                if self.copying.handover.is_some() {
                    self.offer_copies(now, Some(from));
                }
            }
        }
    }

    /// The incidents of departed hosts, for the history of one service and its instances, or of all.
    pub(in crate::driver) fn departed_copies(&self, now: MonoTime, service: Option<&str>) -> Vec<IncidentCopy> {
        let copies = self.recorder.copies().newest(now, |copy| is_about(copy, service) && self.is_departed(copy));
        let copies = by_relevance(copies, |copy| copy.incident.relevance(copy.age_ms));
        page(copies.into_iter(), 2 * PAGE_BYTES, COPIES_MAX).0
    }

    /// The incidents that may date a current or recent one, the oldest first.
    pub(super) fn recent_copies(&self, now: MonoTime, service: Option<&str>) -> Vec<IncidentCopy> {
        let me = self.engine.me();
        let copies = self.recorder.copies().newest(now, |copy| {
            is_about(copy, service) && (copy.is_ongoing() && copy.host != me.as_str() || self.is_departed(copy))
        });
        let is_troubled = |name: ServiceName| {
            self.recorder.ledger().ongoing().contains(&name) || self.engine.registry.peers().report_on(&name)
        };
        let matters = |copy: &IncidentCopy| {
            copy.ended_ago_ms() < RECOVERED_FOR_MS && !copy.incident.is_retired
                || copy.is_ongoing() && ServiceName::from_peer(copy.service()).is_ok_and(is_troubled)
        };
        page(copies.into_iter().rev().filter(matters), PAGE_BYTES / 2, COPIES_MAX).0
    }

    fn is_departed(&self, copy: &IncidentCopy) -> bool {
        let (host, members) = (HostId::new(&copy.host), &self.engine.members);
        let peer = MemberView::find(members.peers(), &host).filter(|peer| peer.is_live()).map(|peer| peer.incarnation);
        peer.or((host == self.engine.me()).then(|| members.incarnation())) != Some(copy.incarnation)
    }

    fn record_own_copies(&mut self, now: MonoTime, refresh_after: Duration) {
        if !self.engine.members.peers().iter().any(MemberView::is_replica) {
            return;
        }
        let clock = self.clock(now);
        // An incident that has left the list may still end or retire, and its copies must follow.
        let me = self.engine.me();
        let unfinished = self.recorder.copies().newest(now, |copy| {
            let is_watched = |name: ServiceName| self.recorder.ledger().watched().contains(&name);
            copy.host == me.as_str()
                && !copy.incident.is_retired
                && (copy.is_ongoing() || ServiceName::from_peer(copy.service()).is_ok_and(is_watched))
        });
        let mut incidents = self.recorder.incidents(clock.now, IncidentsOf::All);
        for copy in &unfinished {
            let Ok(name) = ServiceName::from_peer(copy.service()) else { continue };
            let own = self.recorder.incidents(clock.now, IncidentsOf::Service(&name));
            incidents.extend(own.into_iter().filter(|own| copy.matches(name.as_str(), own.began_ago_ms())));
        }
        for incident in incidents {
            let copy = IncidentCopy {
                host: self.engine.me().to_string(),
                incarnation: self.engine.members.incarnation(),
                uptime_ms: millis(clock.now.since(MonoTime::START)),
                began_unix_ms: clock.ago(incident.began_ago_ms()).unix_ms,
                age_ms: 0,
                incident,
            };
            self.recorder.copies_mut().record(now, copy, refresh_after);
        }
    }

    /// Sends one message to each carrier that lacks copies, or `only` to one.
    fn offer_copies(&mut self, now: MonoTime, only: Option<SocketAddr>) {
        let (me, members) = (self.engine.me(), &self.engine.members);
        let peers = members.peers().iter().filter(|peer| peer.is_replica()).map(|peer| Carrier {
            host: peer.node.as_str(),
            incarnation: peer.incarnation,
            address: Some(peer.address),
        });
        let myself = Carrier { host: me.as_str(), incarnation: members.incarnation(), address: None };
        let offers =
            self.recorder.copies_mut().offers(now, peers.chain(self.copying.handover.is_none().then_some(myself)));
        self.copying.offered_at = now;
        if let Some(answer) = self.copying.handover.take_if(|_| offers.is_empty()) {
            answer.send(()).ok();
        }
        for (to, offered) in offers.into_iter().filter(|(to, _)| only.is_none_or(|only| only == *to)) {
            self.send_copies(to, CopyMessage::Offer(page(offered.into_iter().rev(), PAGE_BYTES, COPIES_MAX).0));
        }
    }

    /// A message that finds the queue full is lost, and the next offer repeats it.
    fn send_copies(&self, to: SocketAddr, message: CopyMessage) {
        self.engine.outlets.questions.try_send(ToPeers::Copies { to, message }).ok();
    }
}

fn is_about(copy: &IncidentCopy, service: Option<&str>) -> bool {
    service.is_none_or(|service| levels(copy.service()).any(|level| level == service))
}

/// A little less than the time between two publishes.
const OFFER_PAUSE: Duration = Duration::from_millis(900);

/// The most of an incident's counts that a crash can lose.
const REFRESH_AFTER: Duration = Duration::from_secs(5);
