//! Checks that a sick host recognizes its own fault within 10 s (the first half of L8).
//!
//! This applies to a host that fails nearly all calls to at least three services, and calls each often enough to fail
//! in every span. Few other hosts may be sick, and nothing else may be wrong. `closing` checks the second half: that
//! its breakers close after it recovers.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::core::breaker::notice::HostNotice;

use crate::fabric::host_name;
use crate::plan::FaultKind;
use crate::world::facts::{Facts, WorldEvent};
use crate::world::truth::Window;

use super::Invariant;

/// L8.
#[derive(Default)]
pub(super) struct OutlierReport {
    /// Since when a host is plainly sick.
    outlier: BTreeMap<usize, Duration>,
}

impl Invariant for OutlierReport {
    fn name(&self) -> &'static str {
        "L8"
    }

    fn description(&self) -> &'static str {
        "an outlier detects it within 10 s, and closes one Open time after its fault ends"
    }

    fn applies(&self, _: &Facts, _: Duration, _: &WorldEvent<'_>) -> bool {
        !self.outlier.is_empty()
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        match what {
            WorldEvent::Host { host, notice: HostNotice::Outlier(true) } => drop(self.outlier.remove(host)),
            WorldEvent::HostChange { host, .. } => drop(self.outlier.remove(host)),
            WorldEvent::Fault => {
                self.outlier.clear();
                if is_plain(facts, at) {
                    self.outlier
                        .extend(outlier(facts, at).filter(|host| is_reported(facts, *host)).map(|host| (host, at)));
                }
            }
            WorldEvent::Sweep => {
                let (host, since) = self.outlier.iter().find(|(_, since)| at.saturating_sub(**since) > WITHIN)?;
                let since = since.as_secs_f64();
                return Some(format!(
                    "{} has been faulty since {since:.3} s and has not detected it",
                    host_name(*host)
                ));
            }
            _ => {}
        }
        None
    }
}

/// The hosts that fail nearly all their calls now.
fn outlier(facts: &Facts, at: Duration) -> impl Iterator<Item = usize> {
    let in_force = facts.truth.in_force(Window::moment(at));
    let plainly = in_force.filter_map(|what| match what {
        FaultKind::SickHost { hosts, fails } if *fails >= FAILS_MIN => Some(hosts),
        _ => None,
    });
    plainly.flatten().copied()
}

/// Whether nothing is wrong, and was lately, but for a few sick hosts.
fn is_plain(facts: &Facts, at: Duration) -> bool {
    let gossips = facts.roster.mode.is_clustered();
    let mut others = facts.truth.in_force(Window::before(at, REMEMBERED));
    gossips
        && others.all(|what| matches!(what, FaultKind::SickHost { .. }))
        && outlier(facts, at).count() * FEW <= facts.roster.hosts()
        && at >= ACQUAINTED
}

/// Returns whether a sick host can be expected to detect it: it has not yet, and it calls enough.
fn is_reported(facts: &Facts, host: usize) -> bool {
    let often =
        |path: &crate::world::roster::PathId| facts.roster.rate(host, *path) >= RATE_MIN && facts.roster.is_top(*path);
    let calls = facts.roster.paths().filter(often).count();
    let knows = facts.agents.host(host).is_some_and(|agent| agent.outlier_since.is_some());
    facts.truth.is_live(host) && !knows && calls >= SERVICES_MIN
}

/// Ten seconds, plus half a second for polling.
const WITHIN: Duration = Duration::from_millis(10_500);

/// A host that fails less is not plainly sick.
const FAILS_MIN: f64 = 0.9;

/// At most one host in this many is sick.
const FEW: usize = 10;

/// Calls to at least this many services must fail.
const SERVICES_MIN: usize = 3;

/// At this rate a four-second span surely holds failures, and the host's breaker reaches its minimum throughput.
const RATE_MIN: f64 = 5.0;

/// What the longest span remembers of another fault.
const REMEMBERED: Duration = Duration::from_secs(70);

/// The time until hosts know each other.
const ACQUAINTED: Duration = Duration::from_secs(5);
