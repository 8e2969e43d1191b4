//! Computes what the faults cost the callers, as one number by which any two modes or policies can be compared.
//!
//! It covers the time from the first fault to the planned end of the run. A run that ends early serves its demand from
//! then on, so the rest counts as served. Users' requests are demand too. They represent the calls that applications
//! make for them, because a request without a worker makes none.

use super::super::facts::Facts;
use super::recovery::{unsettled_bins, whole_bins};

/// Counts of calls since the first fault.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Losses {
    demand: f64,
    unserved: f64,
    failed_fast: f64,
    timed_out: f64,
}

impl Losses {
    /// Returns `None` if there was no demand.
    pub(super) fn of(facts: &Facts) -> Option<Self> {
        let (roster, mut losses) = (&facts.roster, Self::default());
        let from = facts.truth.faults().filter_map(|(_, begun, _)| begun).min().map_or(0, whole_bins);
        let services = || roster.services().map(|(service, _)| service);
        let unsettled = unsettled_bins(roster, services());
        let until = services().map(|service| facts.ledger.bins(service).len()).max()?.saturating_sub(unsettled);
        for service in services() {
            let weight = f64::from(!roster.is_internal(service));
            for bin in facts.ledger.bins(service).iter().take(until).skip(from) {
                losses.demand += weight * f64::from(bin.demand);
                losses.unserved += weight * f64::from(bin.demand.saturating_sub(bin.served));
                losses.failed_fast += f64::from(bin.failed - bin.timed_out);
                losses.timed_out += f64::from(bin.timed_out);
            }
        }
        for (_, requests) in facts.ledger.requests.range(from.min(until)..until) {
            losses.demand += requests.all as f64;
            losses.unserved += (requests.all - requests.served) as f64;
        }
        let planned = whole_bins(roster.duration).saturating_sub(unsettled).max(until);
        let stretch = || (planned - from) as f64 / (until - from) as f64;
        (losses.demand > 0.0).then(|| Self { demand: losses.demand * stretch(), ..losses })
    }

    pub(super) fn served_share(self) -> f64 {
        1.0 - self.unserved / self.demand
    }

    /// The cost per 100 requested calls.
    pub(super) fn cost(self) -> f64 {
        100.0 * (self.unserved + FAST_FAILURE * self.failed_fast + TIMEOUT * self.timed_out) / self.demand
    }
}

/// The extra cost of a call that was sent and failed, where a call without a good answer costs 1. A timeout also holds
/// its caller. Both weights are a choice, not a measurement.
const FAST_FAILURE: f64 = 0.1;
const TIMEOUT: f64 = 1.0;
