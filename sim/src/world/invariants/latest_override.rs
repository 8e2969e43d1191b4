//! Checks that the latest order (a cluster-wide override) is in force on every connected host (L10).
//!
//! A host must know an order once it has accepted it, or once it has been connected for [`SETTLING`] to a host that
//! knows it. From then on it never shows an earlier order, also after a restart from saved state. Where two orders are
//! too close in time to tell which is later, either may win, but the same one on all hosts that know both. Deploys and
//! overrides are independent of each other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use breaker_agent::core::breaker::notice::Notice;
use breaker_agent::core::breaker::state::StateKind;
use breaker_client::wire::{Action, State};

use crate::fabric::host_name;
use crate::world::facts::{Facts, Status, WorldEvent};
use crate::world::overrides::ClusterOverride;
use crate::world::roster::PathId;
use crate::world::truth::Window;
use crate::world::{HostChange, Reply};

use super::{Invariant, breaker_label};

/// L10.
#[derive(Default)]
pub(super) struct LatestOverride {
    /// The hosts that must know each accepted order.
    known_by: BTreeMap<usize, BTreeSet<usize>>,
    /// For each register, the last host that knew all its orders, and what it showed.
    agreed: BTreeMap<Register, Shown>,
}

/// The orders that replace each other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Register {
    path: PathId,
    is_deploy: bool,
}

#[derive(Clone, Copy)]
struct Shown {
    host: usize,
    at: Duration,
    /// The number of the register's last order at that time.
    last_override: usize,
    in_force: Option<Action>,
}

impl Invariant for LatestOverride {
    fn name(&self) -> &'static str {
        "L10"
    }

    fn description(&self) -> &'static str {
        "the latest override is in force on every host that has been connected for 15 s"
    }

    fn applies(&self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        matches!(what, WorldEvent::Polled { .. }) && !self.known_by.is_empty()
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        if !facts.roster.follows_overrides || facts.overrides.is_empty() {
            return None;
        }
        match what {
            WorldEvent::Replied { cluster_override: number } => {
                let cluster_override = facts
                    .overrides
                    .get(*number)
                    .filter(|cluster_override| cluster_override.reply == Some(Reply::Accepted))?;
                self.known_by.entry(*number).or_default().insert(cluster_override.host);
                None
            }
            WorldEvent::HostChange { host, lives: HostChange::Started } => {
                for (number, hosts) in &mut self.known_by {
                    // A host learns of deploys from its peers again.
                    let is_deploy = facts
                        .overrides
                        .get(*number)
                        .is_some_and(|cluster_override| cluster_override.action == Action::Deploy);
                    if is_deploy || !facts.roster.saved_state {
                        hosts.remove(host);
                    }
                }
                None
            }
            WorldEvent::Notice { host, path, notice: Notice::Changed(change), .. }
                if change.to == StateKind::ForcedOpen =>
            {
                self.check(facts, at, *host, Register { path: *path, is_deploy: false }, Some(Action::ForceOpen))
            }
            WorldEvent::Polled { host, status } => {
                self.spread(facts, at, *host);
                registers(facts).find_map(|register| {
                    let in_force = in_force(facts, status, register);
                    let wrong = self.check(facts, at, *host, register, in_force);
                    wrong.or_else(|| self.compare(facts, at, *host, register, in_force))
                })
            }
            _ => None,
        }
    }
}

impl LatestOverride {
    fn knows(&self, host: usize, cluster_override: usize) -> bool {
        self.known_by.get(&cluster_override).is_some_and(|hosts| hosts.contains(&host))
    }

    /// Adds the orders that have had time to reach a host.
    fn spread(&mut self, facts: &Facts, at: Duration, host: usize) {
        let is_settled = |host: usize| facts.truth.is_live(host) && facts.truth.host(host).since + SETTLING <= at;
        if !is_settled(host) || facts.truth.is_network_troubled(Window::before(at, SETTLING)) {
            return;
        }
        for (number, hosts) in &mut self.known_by {
            let is_due =
                facts.overrides.get(*number).is_some_and(|cluster_override| cluster_override.at + SETTLING <= at);
            if is_due && hosts.iter().any(|source| is_settled(*source)) {
                hosts.insert(host);
            }
        }
    }

    /// Checks that what a host shows follows from an order that it cannot know to be replaced.
    fn check(
        &self,
        facts: &Facts,
        at: Duration,
        host: usize,
        register: Register,
        in_force: Option<Action>,
    ) -> Option<String> {
        let latest = overrides(facts, register).filter(|(number, _)| self.knows(host, *number)).last();
        let mut candidates = overrides(facts, register).filter(|(_, cluster_override)| {
            latest.is_none_or(|(_, latest)| !facts.overrides.supersedes(latest, cluster_override))
        });
        let is_right = match in_force {
            Some(action) => candidates.any(|(_, cluster_override)| {
                cluster_override.action == action && facts.overrides.may_last(cluster_override, at)
            }),
            None => {
                latest.is_none()
                    || candidates.any(|(_, cluster_override)| facts.overrides.may_be_over(cluster_override, at))
            }
        };
        (!is_right).then(|| {
            let latest = latest.map_or("no override is active".to_owned(), |(_, cluster_override)| {
                let lasting =
                    cluster_override.lasting.map(|time| format!(" for {} s", time.as_secs_f64())).unwrap_or_default();
                format!(
                    "the latest override is {:?} at {:.3} s{lasting}",
                    cluster_override.action,
                    cluster_override.at.as_secs_f64()
                )
            });
            format!("{} has {} in force, but {latest}", breaker_label(facts, host, register.path), describe(in_force))
        })
    }

    /// Checks that hosts that know all orders show the same, unless an order may be just ending.
    fn compare(
        &mut self,
        facts: &Facts,
        at: Duration,
        host: usize,
        register: Register,
        in_force: Option<Action>,
    ) -> Option<String> {
        let is_ending = |cluster_override: &ClusterOverride| {
            facts.overrides.may_last(cluster_override, at) && facts.overrides.may_be_over(cluster_override, at)
        };
        let is_clear = |(number, cluster_override): (usize, &ClusterOverride)| {
            self.knows(host, number) && cluster_override.at + SETTLING <= at && !is_ending(cluster_override)
        };
        let is_connected = !facts.truth.is_network_troubled(Window::before(at, SETTLING));
        if !is_connected || !overrides(facts, register).all(is_clear) {
            return None;
        }
        let (last_override, _) = overrides(facts, register).last()?;
        let other = self.agreed.insert(register, Shown { host, at, last_override, in_force })?;
        let is_comparable = other.last_override == last_override && at.saturating_sub(other.at) < SAME_POLL;
        (is_comparable && other.in_force != in_force).then(|| {
            let (label, name) = (breaker_label(facts, host, register.path), host_name(other.host));
            format!("{label} has {} in force, but {name} has {}", describe(in_force), describe(other.in_force))
        })
    }
}

/// All registers. A deploy also covers descendants, so deploys are checked only on paths without ancestors.
fn registers(facts: &Facts) -> impl Iterator<Item = Register> {
    let all = facts.roster.paths().flat_map(|path| [false, true].map(|is_deploy| Register { path, is_deploy }));
    all.filter(|register| !register.is_deploy || facts.roster.is_top(register.path))
}

fn overrides(facts: &Facts, register: Register) -> impl Iterator<Item = (usize, &ClusterOverride)> {
    facts
        .overrides
        .on(register.path)
        .filter(move |(_, cluster_override)| (cluster_override.action == Action::Deploy) == register.is_deploy)
}

/// The action whose effect a status shows.
fn in_force(facts: &Facts, status: &Status, register: Register) -> Option<Action> {
    let name = facts.roster.name(register.path);
    if register.is_deploy {
        return status.deployed.contains(name).then_some(Action::Deploy);
    }
    match status.states.get(name)? {
        State::ForcedOpen => Some(Action::ForceOpen),
        State::Disabled => Some(Action::Disable),
        State::MetricsOnly => Some(Action::MetricsOnly),
        State::Closed | State::Open | State::HalfOpen | State::Ramping => None,
    }
}

fn describe(in_force: Option<Action>) -> String {
    in_force.map_or("nothing".to_owned(), |action| format!("{action:?}"))
}

/// The time for hosts to find each other after a partition, and for an order to reach all of them.
const SETTLING: Duration = Duration::from_secs(15);

/// All hosts are polled within this time, once a second.
const SAME_POLL: Duration = Duration::from_millis(100);
