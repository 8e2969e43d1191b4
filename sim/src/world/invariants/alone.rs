//! Checks that a host on its own uses only its own breaker (L9). With gossip off, one host or one caller of a service,
//! there must be no cluster trips.
//!
//! The core's own tests check that each decision is then the one that a local breaker would make.

use std::time::Duration;

use breaker_agent::core::breaker::notice::Notice;

use crate::world::facts::{Facts, WorldEvent};

use super::{Invariant, breaker_label};

/// L9.
pub(super) struct OwnBreakerOnly;

impl Invariant for OwnBreakerOnly {
    fn name(&self) -> &'static str {
        "L9"
    }

    fn description(&self) -> &'static str {
        "with one host, one caller or gossip off, only the local breaker decides"
    }

    fn applies(&self, facts: &Facts, _: Duration, what: &WorldEvent<'_>) -> bool {
        let WorldEvent::Notice { path, notice: Notice::Changed(_), .. } = what else { return false };
        !facts.roster.mode.is_clustered() || facts.roster.callers(*path).len() <= 1
    }

    fn see(&mut self, facts: &Facts, _at: Duration, what: &WorldEvent<'_>) -> Option<String> {
        let WorldEvent::Notice { host, path, notice: Notice::Cluster(notice), .. } = what else { return None };
        let callers = facts.roster.callers(*path).len();
        let is_off = !facts.roster.mode.is_clustered();
        (is_off || callers <= 1).then(|| {
            let label = breaker_label(facts, *host, *path);
            let why = if is_off { "gossip is off".to_owned() } else { format!("{callers} hosts call it") };
            format!("{label} had an opening although {why}: {notice:?}")
        })
    }
}
