//! Checks that every rejection has a cause that is still true (S14).
//!
//! A breaker is forced open only while a force-open order lasts; L10 checks that the order is also the latest. A breaker
//! is Open, HalfOpen or Ramping only while something is wrong with the service, or for the time that a recovery takes
//! after the last failure or force-open. This includes hosts that never call the service. It is checked only while the
//! service has enough calls to show its recovery.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::core::breaker::notice::Notice;
use breaker_agent::core::breaker::state::StateKind;
use breaker_client::wire::{Action, State};

use crate::world::facts::{Facts, WorldEvent};
use crate::world::roster::PathId;

use super::{Invariant, breaker_label};

/// S14.
#[derive(Default)]
pub(super) struct HasCause {
    /// When a path was last seen forced open on any host.
    forced: BTreeMap<PathId, Duration>,
}

impl Invariant for HasCause {
    fn name(&self) -> &'static str {
        "S14"
    }

    fn description(&self) -> &'static str {
        "every rejection has a current cause: an active override, or a recent failure"
    }

    fn applies(&self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        let WorldEvent::Polled { status, .. } = what else { return false };
        status.states.values().any(|state| !matches!(state, State::Closed | State::Disabled | State::MetricsOnly))
    }

    fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        match what {
            WorldEvent::Notice { host, path, notice: Notice::Changed(change), .. }
                if change.to == StateKind::ForcedOpen && facts.roster.is_operated =>
            {
                self.forced_open(facts, at, *host, *path)
            }
            WorldEvent::Polled { host, status } => status.states.iter().find_map(|(name, state)| {
                let path = facts.roster.find(name)?;
                match state {
                    State::ForcedOpen => self.forced_open(facts, at, *host, path),
                    State::Open | State::HalfOpen | State::Ramping => {
                        let since = self.overdue_since(facts, at, *host, path)?.as_secs_f64();
                        let label = breaker_label(facts, *host, path);
                        Some(format!("{label} is {state:?} without a cause; it was due to close by {since:.3} s"))
                    }
                    State::Closed | State::Disabled | State::MetricsOnly => None,
                }
            }),
            _ => None,
        }
    }
}

impl HasCause {
    fn forced_open(&mut self, facts: &Facts, at: Duration, host: usize, path: PathId) -> Option<String> {
        self.forced.insert(path, at);
        let mut overrides = facts.overrides.on(path);
        let has_cause = overrides.any(|(_, cluster_override)| {
            cluster_override.action == Action::ForceOpen && facts.overrides.may_last(cluster_override, at)
        });
        (!has_cause)
            .then(|| format!("{} is forced open, but no force-open is active", breaker_label(facts, host, path)))
    }

    /// Returns the time by which the breaker had to close, if that has passed.
    fn overdue_since(&self, facts: &Facts, at: Duration, host: usize, path: PathId) -> Option<Duration> {
        let Facts { roster, truth, ledger, .. } = facts;
        let calls_enough = |of: usize| truth.is_live(of) && roster.patient_rate(of, path) >= RATE_MIN;
        let shows_recovery = match roster.callers(path).contains_key(&host) {
            true => calls_enough(host),
            false => roster.follows_overrides && (0..roster.hosts()).any(calls_enough),
        };
        let calm = truth.calm_since(roster, host, path).filter(|_| shows_recovery)?;
        let failures = roster
            .covers(path)
            .iter()
            .flat_map(|service| (0..roster.hosts()).filter_map(|of| ledger.last(of, *service).failed));
        // Health checks can open a service without any failed call.
        let fault = Some(calm).filter(|calm| !calm.is_zero() && roster.checked().any(|(checked, _)| checked == path));
        let open_until = failures.chain(fault).max().map(|failed| failed + roster.open_max(path));
        let causes = [open_until, self.forced.get(&path).copied(), Some(calm), Some(truth.host(host).since)];
        causes.into_iter().flatten().max().map(|cause| cause + RECOVERY).filter(|due| at > *due)
    }
}

/// Calls per second at which probes and a ramp finish in time.
const RATE_MIN: f64 = 1.0;

/// The time for probes and a ramp, and for a host without calls to follow.
const RECOVERY: Duration = Duration::from_secs(40);
