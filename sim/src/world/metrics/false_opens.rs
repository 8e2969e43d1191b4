//! Counts false opens. In a false open, a breaker rejects calls for more than a second although, for the three seconds
//! before, the service was healthy and reachable and no failures were injected.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_agent::core::breaker::notice::Notice;
use breaker_agent::core::breaker::state::StateKind;

use super::super::agents::BreakerState;
use super::super::facts::{Facts, WorldEvent};
use super::super::roster::PathId;
use super::super::truth::{JudgedBy, Viewpoint, Window};

/// Opens that nothing justified.
#[derive(Default)]
pub(super) struct FalseOpens {
    counted: u32,
    /// The unjustified trips that have not yet lasted long enough to count.
    pending: BTreeMap<(usize, PathId), Duration>,
}

impl FalseOpens {
    pub(super) fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) {
        match what {
            WorldEvent::Notice { host, path, notice: Notice::Changed(changed), before } => {
                let breaker = facts.agents.of(*host, *path);
                if !breaker.rejects() {
                    self.end(at, (*host, *path));
                } else if !before.rejects()
                    && changed.to != StateKind::ForcedOpen
                    && is_innocent(facts, at, *host, *path, &breaker)
                {
                    self.pending.insert((*host, *path), at);
                }
            }
            WorldEvent::HostChange { host, .. } => {
                let of_host: Vec<_> = self.pending.keys().filter(|(of, _)| of == host).copied().collect();
                of_host.into_iter().for_each(|breaker| self.end(at, breaker));
            }
            WorldEvent::Notice { .. }
            | WorldEvent::Host { .. }
            | WorldEvent::Report { .. }
            | WorldEvent::Granted { .. }
            | WorldEvent::Polled { .. }
            | WorldEvent::Replied { .. }
            | WorldEvent::Limited { .. }
            | WorldEvent::Fault
            | WorldEvent::Pinged { .. }
            | WorldEvent::Charged { .. }
            | WorldEvent::Sweep => {}
        }
    }

    pub(super) fn count(&self, now: Duration) -> f64 {
        let long = self.pending.values().filter(|since| is_long(now, **since)).count();
        f64::from(self.counted) + long as f64
    }

    fn end(&mut self, at: Duration, breaker: (usize, PathId)) {
        if self.pending.remove(&breaker).is_some_and(|since| is_long(at, since)) {
            self.counted += 1;
        }
    }
}

fn is_long(now: Duration, since: Duration) -> bool {
    now.saturating_sub(since) > REJECTED_MIN
}

fn is_innocent(facts: &Facts, at: Duration, host: usize, path: PathId, breaker: &BreakerState) -> bool {
    let window = Window::before(at, BEFORE);
    let by = if breaker.participation.is_some() { JudgedBy::Pooled } else { JudgedBy::Itself };
    let truth = &facts.truth;
    !truth.is_unwell(&facts.roster, path, Viewpoint { by, window })
        && !truth.is_cut(&facts.roster, host, path, window)
        && !truth.is_made_to_fail(&facts.roster, host, path, window)
}

/// How long everything must have been healthy.
const BEFORE: Duration = Duration::from_secs(3);

/// A breaker that rejects calls for no longer than this does little harm.
const REJECTED_MIN: Duration = Duration::from_secs(1);
