//! A run's metrics, by name. Decision times are recorded as they happen (`outage`, `alert`, `false_opens`,
//! `agreement`). Recovery is computed from the ledger at the end (`recovery`).
//!
//! A metric is `None` if it does not apply, for example because no service was down or no breaker tripped.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::describe::Names;
use crate::outcome::PartitionOutcome;
use crate::plan::{Fault, Mode};

use super::facts::{CallEvent, Facts, NetworkFacts, WorldEvent};
use super::roster::Roster;

mod agreement;
mod alert;
mod false_opens;
mod losses;
mod outage;
mod pings;
mod rate_limit;
mod recovery;
mod sides;
mod warnings;

pub use agreement::REST;
pub(super) use outage::DownService;
pub(super) use recovery::FULL_SHARE;
pub(super) use warnings::warnings;

use agreement::{Agreement, Rest};
use alert::Alert;
use false_opens::FalseOpens;
use losses::Losses;
use outage::Outages;
use pings::Pings;
use recovery::Recovery;
use sides::Partitions;

/// Notes what happens when, for the metrics.
pub(super) struct MetricsCollector {
    outage: Outages,
    alert: Alert,
    false_opens: FalseOpens,
    agreement: Agreement,
    rest: Rest,
    pings: Pings,
    partitions: Partitions,
}

/// The times that a timeline and a verdict are made of.
pub(super) struct Milestones<'a> {
    pub(super) outages: &'a [DownService],
    /// When the last fault of a service ended.
    pub(super) back: Option<Duration>,
    /// How long recovery took from then.
    pub(super) recovered: Option<Duration>,
    pub(super) oracle_recovered: Option<Duration>,
    /// Whether half of the demand was lost again after that.
    pub(super) has_relapsed: bool,
}

impl MetricsCollector {
    pub(super) fn new(faults: &[Fault], roster: &Roster) -> Self {
        Self {
            outage: Outages::new(faults, roster),
            alert: Alert::default(),
            false_opens: FalseOpens::default(),
            agreement: Agreement::default(),
            rest: Rest::default(),
            pings: Pings::new(roster.checked().collect()),
            partitions: Partitions::new(faults, roster),
        }
    }

    pub(super) fn see(&mut self, facts: &Facts, at: Duration, what: &WorldEvent<'_>) {
        self.outage.see(facts, at, what);
        self.alert.see(facts, at, what);
        self.false_opens.see(facts, at, what);
        self.pings.see(facts, at, what);
        self.partitions.see(facts, at, what);
        if let WorldEvent::Sweep = what {
            self.agreement.look(facts, at);
            self.rest.look(facts, at);
        }
    }

    pub(super) fn see_call(&mut self, host: usize, what: CallEvent) {
        self.partitions.see_call(host, what);
    }

    pub(super) fn milestones(&self, facts: &Facts) -> Milestones<'_> {
        let recovery = Recovery::of(facts);
        Milestones {
            outages: self.outage.all(),
            back: recovery.back(),
            recovered: recovery.recovered(),
            oracle_recovered: recovery.oracle_recovered(),
            has_relapsed: recovery.relapses() > Some(0.0),
        }
    }

    pub(super) fn partitions(&self, facts: &Facts, names: &Names, end: Duration) -> Vec<PartitionOutcome> {
        self.partitions.outcomes(facts, names, end)
    }

    pub(super) fn is_over(&self, at: Duration) -> bool {
        self.rest.is_over(at)
    }

    pub(super) fn finish(&self, facts: &Facts, at: Duration, network: &NetworkFacts) -> BTreeMap<String, Option<f64>> {
        let ms = |time: Option<Duration>| time.map(|time| time.as_secs_f64() * 1_000.0);
        let recovery = Recovery::of(facts);
        let mode = facts.roster.mode;
        let oracle = if mode == Mode::Oracle { recovery.recovered() } else { recovery.oracle_recovered() };
        let excess = recovery.recovered().zip(oracle).map(|(own, oracle)| own.saturating_sub(oracle));
        let (gossips, decides) = (mode.is_clustered().then_some(network), mode.has_agents());
        let losses = Losses::of(facts);
        let measured = [
            ("doomed_calls", self.outage.doomed_calls(facts, at)),
            ("first_trip_ms", ms(self.outage.first_trip())),
            ("all_protected_ms", ms(self.outage.time_to_protection(&facts.roster))),
            ("alert_p99_ms", ms(self.alert.p99())),
            ("false_opens", decides.then(|| self.false_opens.count(at))),
            ("converged_within_ms", ms(self.agreement.within().filter(|_| decides))),
            ("probes", decides.then(|| facts.ledger.total(|bin| bin.probes))),
            ("overshoot", recovery.overshoot()),
            ("overload_seconds", recovery.overload_seconds()),
            ("queue_delay_max_ms", ms(Some(recovery.queue_delay_max()))),
            ("collapse_seconds", Some(recovery.collapse_seconds())),
            ("brownout_goodput", recovery.brownout_goodput()),
            ("recovered_ms", ms(recovery.recovered())),
            ("oracle_recovered_ms", ms(oracle)),
            ("recovered_excess_ms", ms(excess)),
            ("lost_demand_seconds", recovery.lost_demand_seconds()),
            ("relapses", recovery.relapses()),
            ("failed_calls", Some(facts.ledger.failed_calls() as f64)),
            ("unserved_calls", Some(facts.ledger.total(|bin| bin.demand.saturating_sub(bin.served)))),
            ("timed_out_calls", Some(facts.ledger.total(|bin| bin.timed_out))),
            ("served_share", losses.map(Losses::served_share)),
            ("unrelated_served", facts.ledger.unrelated.served_share()),
            ("cost", losses.map(Losses::cost)),
            ("succeeded_calls", Some(facts.ledger.total(|bin| bin.good))),
            ("rejected_calls", Some(facts.ledger.total(|bin| bin.rejected))),
            ("second_attempts", facts.ledger.second_attempts.map(|all| all.made as f64)),
            ("saved_requests", facts.ledger.second_attempts.map(|all| all.saved as f64)),
            ("needless_rejections", Some(facts.ledger.needless.round())),
            ("pings_per_interval", self.pings.per_interval()),
            ("ping_gap", self.pings.gap()),
            ("gossip_bytes_per_host_s", gossips.map(|network| network.gossip_bytes_per_host_s)),
            ("digest_bytes_max", gossips.map(|it| it.digest_bytes_max as f64).filter(|bytes| *bytes > 0.0)),
        ];
        measured
            .into_iter()
            .chain(rate_limit::metrics(facts, at))
            .map(|(name, value)| (name.to_owned(), value))
            .collect()
    }
}

/// Returns whether the part is at least 99 %.
fn nearly_all(part: Part) -> bool {
    part.all > 0 && part.of_them * 100 >= part.all * 99
}

/// A count out of a total.
#[derive(Clone, Copy)]
struct Part {
    of_them: usize,
    all: usize,
}

#[cfg(test)]
mod tests;
