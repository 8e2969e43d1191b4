//! Measures how fast news travels: the time from the run's first trip until 99 % of the other live hosts have heard of
//! it.
//!
//! The trip may be a cluster trip or a local one. A host has heard of it once it has the tripping host's own failure
//! digest. Only the first trip is measured, since later ones often come from hosts that had already heard.

use std::collections::BTreeSet;
use std::time::Duration;

use breaker_agent::core::breaker::notice::{ClusterNotice, Notice, WayIn};
use breaker_agent::core::breaker::state::StateKind;
use breaker_agent::core::digest::PeerReport;

use crate::fabric::node_name;

use super::super::facts::{Facts, WorldEvent};
use super::{Part, nearly_all};

/// How fast news travels.
#[derive(Default)]
pub(super) struct Alert {
    trip: Option<Trip>,
}

/// A trip and who knows of it.
struct Trip {
    at: Duration,
    host: usize,
    node: String,
    service: String,
    /// The number of the cluster trip that the host started, or `None` for a local trip.
    number: Option<u64>,
    heard: BTreeSet<usize>,
    known: Option<Duration>,
}

impl Alert {
    pub(super) fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) {
        match what {
            WorldEvent::Notice { host, path, notice, .. } if self.trip.is_none() => {
                let is_alone = facts.agents.number(*host, *path).is_none();
                let number = match notice {
                    Notice::Cluster(ClusterNotice::Entered { number, how: WayIn::Started, .. }) => Some(*number),
                    Notice::Changed(changed) if changed.to == StateKind::Open && is_alone => None,
                    _ => return,
                };
                let (node, service) = (node_name(*host), facts.roster.name(*path).to_owned());
                let heard = BTreeSet::new();
                self.trip = Some(Trip { at, host: *host, node, service, number, heard, known: None });
            }
            WorldEvent::Report { host, peer_report } => {
                if let Some(trip) =
                    self.trip.as_mut().filter(|trip| trip.known.is_none() && trip.is_reported_by(peer_report))
                {
                    trip.receive(facts, at, *host);
                }
            }
            WorldEvent::Notice { .. }
            | WorldEvent::Host { .. }
            | WorldEvent::Granted { .. }
            | WorldEvent::HostChange { .. }
            | WorldEvent::Fault
            | WorldEvent::Pinged { .. }
            | WorldEvent::Polled { .. }
            | WorldEvent::Replied { .. }
            | WorldEvent::Limited { .. }
            | WorldEvent::Charged { .. }
            | WorldEvent::Sweep => {}
        }
    }

    pub(super) fn p99(&self) -> Option<Duration> {
        let trip = self.trip.as_ref()?;
        Some(trip.known?.saturating_sub(trip.at))
    }
}

impl Trip {
    fn is_reported_by(&self, peer_report: &PeerReport) -> bool {
        let digest = &peer_report.digest;
        let tells = match self.number {
            Some(number) => digest.participation.is_some_and(|participation| participation.number == number),
            None => digest.flags.tripped || digest.state == StateKind::Open,
        };
        tells && peer_report.host.as_str() == self.node && digest.service.as_str() == self.service
    }

    fn receive(&mut self, facts: &Facts, at: Duration, host: usize) {
        self.heard.insert(host);
        let others: Vec<usize> = facts
            .truth
            .live()
            .filter(|other| *other != self.host && facts.roster.pool(*other) == facts.roster.pool(self.host))
            .collect();
        let of_them = others.iter().filter(|other| self.heard.contains(other)).count();
        if nearly_all(Part { of_them, all: others.len() }) {
            self.known = Some(at);
        }
    }
}
