//! Measures dissemination: the time from the first trip until other agents have that host's failure digest.
//!
//! It uses the same observer as the invariants and records only times. An agent "knows" once it has received, by any
//! route, a failure digest in which that host says that its own breaker for the service is open.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use breaker_agent::core::breaker::notice::Notice;

use breaker_agent::core::breaker::state::StateKind;
use breaker_agent::core::digest::PeerReport;
use breaker_agent::core::name::ServiceName;
use breaker_agent::observe::Observed;

use crate::fabric::node_name;

/// Tracks how the run's first trip spreads. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct News(Arc<Mutex<Option<Story>>>);

#[derive(Debug)]
struct Story {
    host: usize,
    service: ServiceName,
    tripped: Duration,
    known: BTreeMap<usize, Duration>,
    /// When hosts learned from a gateway that the service has tripped in another pool.
    known_in_fleet: BTreeMap<usize, Duration>,
}

/// How fast and how far the trip spread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spread {
    /// From the trip until agents knew.
    pub known_ms: Percentiles,
    /// How many agents knew.
    pub hosts: usize,
}

impl News {
    /// Looks at what an agent did.
    pub fn observe(&self, host: usize, at: Duration, seen: Observed<'_>) {
        match seen {
            Observed::Service(service, Notice::Changed(change)) if change.to == StateKind::Open => {
                self.lock().get_or_insert_with(|| Story {
                    host,
                    service: service.clone(),
                    tripped: at,
                    known: BTreeMap::new(),
                    known_in_fleet: BTreeMap::new(),
                });
            }
            Observed::Report(peer_report) => {
                if let Some(story) = self.lock().as_mut().filter(|story| story.is_reported_by(peer_report)) {
                    story.known.entry(host).or_insert(at);
                }
            }
            Observed::OtherRegions(outages) => {
                let has_tripped =
                    |story: &&mut Story| outages.get(&story.service).is_some_and(|of| of.tripped_pools > 0);
                if let Some(story) = self.lock().as_mut().filter(has_tripped) {
                    story.known_in_fleet.entry(host).or_insert(at);
                }
            }
            Observed::Service(..) | Observed::Host(_) => {}
        }
    }

    /// Returns the spread among `others` hosts; `None` if it did not reach 99 % of them.
    pub fn spread(&self, others: usize) -> Option<Spread> {
        let story = self.lock();
        let story = story.as_ref().filter(|story| story.known.len() * 100 >= others * 99 && others > 0)?;
        let after = story.known.values().map(|at| at.saturating_sub(story.tripped).as_millis());
        let known_ms = Percentiles::of(after.map(|ms| u64::try_from(ms).unwrap_or(u64::MAX)));
        Some(Spread { known_ms, hosts: story.known.len() })
    }

    /// The host that tripped first.
    pub fn origin(&self) -> Option<usize> {
        self.lock().as_ref().map(|story| story.host)
    }

    /// How long it took until all these hosts of other pools knew of the trip, if they all did.
    pub fn spread_to(&self, hosts: impl Iterator<Item = usize>) -> Option<Duration> {
        let story = self.lock();
        let story = story.as_ref()?;
        let times: Option<Vec<_>> = hosts.map(|host| story.known_in_fleet.get(&host)).collect();
        Some(times?.into_iter().max()?.saturating_sub(story.tripped))
    }

    /// Returns whether any breaker has tripped.
    pub fn is_out(&self) -> bool {
        self.lock().is_some()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Story>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A distribution in three numbers. Percentiles are by nearest rank, so each is a value that occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Percentiles {
    /// The median.
    pub p50: u64,
    /// The 99th percentile.
    pub p99: u64,
    pub max: u64,
}

impl Percentiles {
    /// Computes the percentiles; all zero if there are no values.
    pub fn of(values: impl IntoIterator<Item = u64>) -> Self {
        let mut sorted: Vec<_> = values.into_iter().collect();
        sorted.sort_unstable();
        let rank = |percent: usize| {
            let rank = (sorted.len() * percent).div_ceil(100).max(1);
            sorted.get(rank - 1).copied().unwrap_or_default()
        };
        Self { p50: rank(50), p99: rank(99), max: rank(100) }
    }
}

impl Story {
    fn is_reported_by(&self, peer_report: &PeerReport) -> bool {
        let digest = &peer_report.digest;
        let is_open = digest.flags.tripped || digest.state == StateKind::Open;
        is_open && digest.service == self.service && peer_report.host.as_str() == node_name(self.host)
    }
}

#[cfg(test)]
mod tests;
