//! S4 and S13, from what the network and the agents counted over a life: it accepts no more datagrams than genuine ones
//! reached it, and its alerts and writes keep to their budgets at all times, which for alerts at rest is none.
//!
//! The engine delivers recorded datagrams once more after each restart. An agent that took one in would have accepted
//! more than the distinct ones that were meant for that life.

use std::time::Duration;

use crate::fabric::host_name;
use crate::world::facts::{Facts, IncarnationFacts, NetworkFacts, Spent};

use super::Invariant;

/// S4.
pub(super) struct GenuineOnly;

impl Invariant for GenuineOnly {
    fn name(&self) -> &'static str {
        "S4"
    }

    fn says(&self) -> &'static str {
        "recorded datagrams replayed change nothing"
    }

    fn finish(&mut self, _: &Facts, _: Duration, network: &NetworkFacts) -> Option<String> {
        let replayed = network.lives.iter().find(|life| life.accepted > life.delivered_distinct)?;
        let IncarnationFacts { host, incarnation, accepted, delivered_distinct, .. } = replayed;
        let host = host_name(*host);
        Some(format!("life {incarnation} of {host} accepted {accepted} datagrams of {delivered_distinct} genuine ones"))
    }
}

/// S13.
pub(super) struct Budgets;

impl Invariant for Budgets {
    fn name(&self) -> &'static str {
        "S13"
    }

    fn says(&self) -> &'static str {
        "a host sends at most 300 datagrams of alerts a second, none at rest, and writes four values"
    }

    fn finish(&mut self, facts: &Facts, _: Duration, network: &NetworkFacts) -> Option<String> {
        let alerts = if facts.ledger.has_failures() { ALERTS_PER_SECOND } else { 0.0 };
        network.lives.iter().find_map(|life| {
            let alerts =
                excess(&life.spent, alerts, |spent| spent.alerts).map(|excess| ("datagrams of alerts", excess));
            let values =
                || excess(&life.spent, WRITES_PER_SECOND, |spent| spent.values).map(|excess| ("values", excess));
            let (what, Excess { over, by }) = alerts.or_else(values)?;
            let (host, life, by) = (host_name(life.host), life.incarnation, by.as_secs_f64());
            Some(format!("life {life} of {host}: {over:.0} {what} too many, {by} s after it began"))
        })
    }
}

/// More than a budget allows.
struct Excess {
    over: f64,
    /// When, since the life began.
    by: Duration,
}

/// The first time at which some stretch of a life up to then had more than `rate` a second, with a second's worth saved
/// up before it.
fn excess(spent: &[Spent], rate: f64, of: impl Fn(&Spent) -> u64) -> Option<Excess> {
    let mut last = Spent::default();
    // What the worst stretch that ends here had above the rate: the one before goes on in it, or it begins anew.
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
