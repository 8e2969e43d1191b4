//! Checks that gossip ignores replayed datagrams (S4) and stays within its budget (S13).
//!
//! Both are checked per incarnation, from the counters. An agent accepts no more datagrams than the genuine ones that
//! reached it. Its alerts and writes always stay within budget, and it sends no alerts when idle.
//!
//! The engine replays recorded datagrams after each restart. An agent that accepted one would exceed its number of
//! distinct genuine datagrams.

use std::time::Duration;

use crate::fabric::host_name;
use crate::world::facts::{Facts, IncarnationFacts, NetworkFacts, Spent, WorldEvent};

use super::Invariant;
use super::limits::is_limit;

/// S4.
pub(super) struct GenuineOnly;

impl Invariant for GenuineOnly {
    fn name(&self) -> &'static str {
        "S4"
    }

    fn description(&self) -> &'static str {
        "replayed datagrams have no effect"
    }

    fn applies_at_end(&self, network: &NetworkFacts) -> bool {
        network.lives.iter().any(|life| life.delivered_distinct > 0)
    }

    fn finish(&mut self, _: &Facts, _: Duration, network: &NetworkFacts) -> Option<String> {
        let replayed = network.lives.iter().find(|life| life.accepted > life.delivered_distinct)?;
        let IncarnationFacts { host, incarnation, accepted, delivered_distinct, .. } = replayed;
        let host = host_name(*host);
        Some(format!(
            "incarnation {incarnation} of {host} accepted {accepted} datagrams of {delivered_distinct} genuine ones"
        ))
    }
}

/// S13.
#[derive(Default)]
pub(super) struct Budgets {
    /// Whether a host has limited calls without a trip. It alerts its peers even if no call fails.
    has_limited: bool,
}

impl Invariant for Budgets {
    fn name(&self) -> &'static str {
        "S13"
    }

    fn description(&self) -> &'static str {
        "a host sends at most 300 datagrams of alerts a second, none at rest, and writes four values"
    }

    fn applies_at_end(&self, network: &NetworkFacts) -> bool {
        network.lives.iter().any(|life| !life.spent.is_empty())
    }

    fn see(&mut self, _: &Facts, _: Duration, what: &WorldEvent<'_>) -> Option<String> {
        self.has_limited |= is_limit(what);
        None
    }

    fn finish(&mut self, facts: &Facts, _: Duration, network: &NetworkFacts) -> Option<String> {
        // The ramp after an override sends reports too.
        let has_news = facts.ledger.has_failures() || !facts.overrides.is_empty() || self.has_limited;
        let alerts = if has_news { ALERTS_PER_SECOND } else { 0.0 };
        network.lives.iter().find_map(|life| {
            let alerts =
                excess(&life.spent, alerts, |spent| spent.alerts).map(|excess| ("datagrams of alerts", excess));
            let values =
                || excess(&life.spent, WRITES_PER_SECOND, |spent| spent.values).map(|excess| ("values", excess));
            let (what, Excess { over, by }) = alerts.or_else(values)?;
            let (host, life, by) = (host_name(life.host), life.incarnation, by.as_secs_f64());
            Some(format!("incarnation {life} of {host}: {over:.0} {what} too many, {by} s after it started"))
        })
    }
}

/// More than a budget allows.
struct Excess {
    over: f64,
    /// The time since the agent started.
    by: Duration,
}

/// Returns the first time that any interval exceeded `rate` per second, allowing a burst of one second's worth.
fn excess(spent: &[Spent], rate: f64, of: impl Fn(&Spent) -> u64) -> Option<Excess> {
    let mut last = Spent::default();
    // The excess of the worst interval ending here, which either extends the previous one or starts afresh.
    let mut above: f64 = 0.0;
    spent.iter().find_map(|now| {
        let (more, time) = (of(now).saturating_sub(of(&last)), now.by.saturating_sub(last.by));
        above = above.max(0.0) + more as f64 - rate * time.as_secs_f64();
        last = *now;
        (above > rate).then_some(Excess { over: above - rate, by: now.by })
    })
}

/// Datagrams of alerts a host may send in a second.
const ALERTS_PER_SECOND: f64 = 300.0;

/// Values a host may write in a second.
const WRITES_PER_SECOND: f64 = 4.0;
