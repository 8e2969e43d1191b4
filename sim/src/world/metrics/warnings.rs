//! Bad results that break no invariant. They do not fail a run, but its verdict must not hide them.

use super::recovery::{Recovery, SECOND, unsettled_bins};
use crate::describe::{list, percent};
use crate::world::facts::Facts;
use crate::world::ledger::Bin;
use crate::world::roster::PathId;

pub(crate) fn warnings(facts: &Facts) -> Vec<String> {
    let (recovery, mut warnings) = (Recovery::of(facts), Vec::new());
    let unserved = facts.roster.services().filter(|(service, _)| ends_unserved(facts, *service));
    let unserved: Vec<_> = unserved.map(|(service, _)| facts.roster.name(service)).collect();
    if !unserved.is_empty() {
        warnings.push(format!(
            "over {} of the demand for {} was unserved at the end",
            percent(UNSERVED_MAX),
            list(&unserved)
        ));
    } else if recovery.back().is_some() && recovery.recovered().is_none() {
        warnings.push("demand was not fully served again after the last fault".to_owned());
    }
    let needless = facts.ledger.needless / facts.ledger.total(|bin| bin.granted + bin.rejected).max(1.0);
    if needless > NEEDLESS_MAX {
        warnings.push(format!("{} of all calls were rejected, but would have succeeded", percent(needless)));
    }
    warnings
}

fn ends_unserved(facts: &Facts, service: PathId) -> bool {
    let unsettled = unsettled_bins(&facts.roster, [service].into_iter());
    let last = facts.ledger.bins(service).iter().rev().skip(unsettled).take(END);
    let sum = |count: fn(&Bin) -> u32| last.clone().map(|bin| f64::from(count(bin))).sum::<f64>();
    sum(|bin| bin.served) < sum(|bin| bin.demand) * (1.0 - UNSERVED_MAX)
}

/// The bins that count as the end of a run: as many as a recovery takes to show.
const END: usize = 5 * SECOND;

/// Well above a usual error rate.
const UNSERVED_MAX: f64 = 0.25;

/// Chosen by feel: more than a ramp rejects in a short run.
const NEEDLESS_MAX: f64 = 0.25;
