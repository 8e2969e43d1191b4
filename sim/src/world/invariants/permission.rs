//! Checks that an Open breaker allows no calls, and a HalfOpen one only the probes that it has claimed (S5).
//!
//! Checked from the callers' side. A grant counts only if the breaker's state has not changed since the acquire, so the
//! agent must have decided in that state.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::core::breaker::state::StateKind;
use breaker_agent::core::digest::Phase;

use crate::world::HostChange;
use crate::world::facts::{Facts, WorldEvent};
use crate::world::roster::PathId;

use super::{Invariant, breaker_label};

/// S5.
#[derive(Default)]
pub(super) struct OnlyClaimedProbes {
    /// Calls admitted in HalfOpen during this incarnation.
    granted: BTreeMap<(usize, PathId), u64>,
}

impl Invariant for OnlyClaimedProbes {
    fn name(&self) -> &'static str {
        "S5"
    }

    fn description(&self) -> &'static str {
        DESCRIPTION
    }

    fn applies(&self, facts: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        matches!(what, WorldEvent::Notice { host, path, .. } if facts.agents.rejects(*host, *path))
    }

    fn see(&mut self, facts: &Facts, _at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let (host, path) = match what {
            WorldEvent::Granted { host, path, .. } => (*host, *path),
            WorldEvent::HostChange { host, lives: HostChange::Started } => {
                self.granted.retain(|(of, _), _| of != host);
                return None;
            }
            _ => return None,
        };
        let breaker = facts.agents.of(host, path);
        let halfway = breaker.participation.is_some_and(|participation| participation.phase == Phase::HalfOpen);
        match breaker.state {
            StateKind::Open | StateKind::ForcedOpen => {
                Some(format!("{} allowed a call while {}", breaker_label(facts, host, path), breaker.state.as_str()))
            }
            StateKind::HalfOpen if halfway => {
                let granted = self.granted.entry((host, path)).or_default();
                *granted += 1;
                let (granted, claimed) = (*granted, breaker.claimed);
                let label = breaker_label(facts, host, path);
                (granted > claimed).then(|| format!("{label} allowed {granted} calls and claimed {claimed} probes"))
            }
            StateKind::HalfOpen | StateKind::Ramping | StateKind::Closed => None,
            StateKind::Disabled | StateKind::MetricsOnly => None,
        }
    }
}

/// S5, of which the ramp's part is judged elsewhere.
pub(super) const DESCRIPTION: &str = "Open permits nothing, HalfOpen only claimed probes, a ramp only its share";
