//! Recovery metrics from the ledger: offered load, queueing delay, the time until demand is served again, and how the
//! oracle would have served the same demand.
//!
//! They cover the services that faults name or cut off and those that call them, or else all, and the requests of users.
//! Demand excludes injected errors, and is served when any attempt succeeds in time. Peaks use sliding seconds of ten
//! bins, because in a single bin chance alone shows 1.3 to 1.9 times the capacity.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::partition::blocks_calls;
use crate::plan::FaultKind;
use crate::series::BIN;

use super::super::facts::Facts;
use super::super::ledger::{Bin, Requests};
use super::super::oracle::{Ideal, ideal};
use super::super::roster::{PathId, Roster};

/// How services came back.
pub(super) struct Recovery<'a> {
    facts: &'a Facts,
    services: BTreeSet<PathId>,
    /// When the last of the services' faults ended, if all have, errors aside where there are others.
    back: Option<Duration>,
    /// Since when load is judged.
    judged: usize,
    /// The bin after the last outage, or else after the last partition that cut a service off.
    returned: Option<usize>,
    /// The bin in which each service that was down came back.
    restarts: BTreeMap<PathId, usize>,
}

/// The demand of a bin, and what was served of it.
#[derive(Clone, Copy, Default)]
pub(super) struct Want {
    pub(super) demand: f64,
    pub(super) served: f64,
}

impl<'a> Recovery<'a> {
    pub(super) fn of(facts: &'a Facts) -> Self {
        let mut services = BTreeSet::new();
        let (mut back, mut without_errors, mut goes_on, mut last_outage) = (None, None, false, None);
        let (mut last_cut, mut restarts) = (None, BTreeMap::new());
        for (fault, begun, ended) in facts.truth.faults() {
            let cut_off = cut_off(&facts.roster, &fault.what);
            if !cut_off.is_empty() {
                services.extend(cut_off);
                goes_on |= begun.is_some() && ended.is_none();
                back = back.max(ended);
                last_cut = last_cut.max(Some(ended.unwrap_or(Duration::MAX)));
            }
            // A demand that changes for good is the new baseline.
            if matches!(fault.what, FaultKind::Demand { .. }) && fault.lasts.is_some() {
                let all = facts.roster.services().map(|(service, _)| service);
                services.extend(all.filter(|service| fault.what.demand_factor(facts.roster.name(*service)).is_some()));
                goes_on |= begun.is_some() && ended.is_none();
                back = back.max(ended);
            }
            let (FaultKind::ServiceDown { service, .. }
            | FaultKind::ServiceErrors { service, .. }
            | FaultKind::NotFound { service }
            | FaultKind::RateLimit { service, .. }
            | FaultKind::ServiceSlow { service, .. }
            | FaultKind::Capacity { service, .. }) = &fault.what
            else {
                continue;
            };
            services.extend(facts.roster.find(service));
            // Alongside another fault, injected errors are the service's baseline and are excused.
            if matches!(fault.what, FaultKind::ServiceErrors { .. }) {
                without_errors = without_errors.max(ended);
            } else {
                goes_on |= begun.is_some() && ended.is_none();
                back = back.max(ended);
            }
            if matches!(fault.what, FaultKind::ServiceDown { .. }) {
                last_outage = last_outage.max(Some(ended.unwrap_or(Duration::MAX)));
                if let Some((service, ended)) = facts.roster.find(service).zip(ended) {
                    let restart: &mut usize = restarts.entry(service).or_default();
                    *restart = whole_bins(ended).max(*restart);
                }
            }
        }
        let all = facts.roster.services().map(|(service, _)| service);
        let calls_one = |it: &PathId| {
            facts.roster.application(*it).is_some()
                && facts.roster.relies_on(*it).any(|called| services.contains(&called))
        };
        services.extend(all.filter(calls_one).collect::<Vec<_>>());
        if services.is_empty() {
            services = facts.roster.services().map(|(service, _)| service).collect();
        }
        Self {
            facts,
            services,
            back: back.or(without_errors).filter(|_| !goes_on),
            judged: last_outage.map_or(0, whole_bins),
            returned: last_outage.or(last_cut).map(whole_bins),
            restarts,
        }
    }

    /// Returns when the services were back, if something was to come back.
    pub(super) fn back(&self) -> Option<Duration> {
        self.back
    }

    /// From when it was back until the start of the first five seconds with nearly all of the demand served.
    pub(super) fn recovered(&self) -> Option<Duration> {
        self.first_full(&self.wants()).map(bins_long)
    }

    /// The same for the oracle.
    pub(super) fn oracle_recovered(&self) -> Option<Duration> {
        self.first_full(&self.ideal_wants()).map(bins_long)
    }

    /// Returns the seconds of demand lost beyond what the oracle loses.
    pub(super) fn lost_demand_seconds(&self) -> Option<f64> {
        let (own, oracle) = (self.wants(), self.ideal_wants());
        self.back?;
        let until = self.first_full(&own).unwrap_or(own.len());
        let lost = |wants: &[Want]| wants.iter().take(until).map(|want| want.demand - want.served).sum::<f64>();
        let demand: f64 = own.iter().map(|want| want.demand).sum();
        let rate = demand / (own.len() as f64 * BIN.as_secs_f64());
        (rate > 0.0).then(|| ((lost(&own) - lost(&oracle)) / rate).max(0.0))
    }

    /// How often, once recovered, half of the demand was lost again in a second.
    pub(super) fn relapses(&self) -> Option<f64> {
        let wants = self.wants();
        let mut from = self.first_full(&wants)?;
        let mut relapses = 0.0;
        while let Some(after) = wants.get(from..) {
            let second = after.windows(SECOND).position(is_lost);
            let Some(lost) = second else { break };
            relapses += 1.0;
            let Some(again) = after.get(lost..).and_then(first_full) else { break };
            from += lost + again;
        }
        Some(relapses)
    }

    /// Returns the peak ratio of offered load to capacity over one second.
    pub(super) fn overshoot(&self) -> Option<f64> {
        let seconds = self.services.iter().flat_map(|service| self.loads(*service));
        seconds.reduce(f64::max)
    }

    /// Returns how long the offered load exceeded the capacity.
    pub(super) fn overload_seconds(&self) -> Option<f64> {
        let over = |service: &PathId| self.loads(*service).filter(|load| *load > 1.0).count();
        let longest = self.services.iter().map(over).max().map(seconds_long);
        longest.filter(|_| self.returned.is_some())
    }

    pub(super) fn queue_delay_max(&self) -> Duration {
        let bins = self.services.iter().flat_map(|service| self.judged(*service));
        bins.map(|bin| bin.delay).max().unwrap_or_default()
    }

    /// For how long calls waited so long that their callers would have given up. Probes are sent to find out just that.
    pub(super) fn collapse_seconds(&self) -> f64 {
        let collapsed = |service: &PathId| {
            let long = self.facts.roster.timeout(*service).mul_f64(COLLAPSE);
            self.judged(*service).iter().filter(|bin| bin.granted > bin.probes && bin.delay > long).count()
        };
        self.services.iter().map(collapsed).max().map(seconds_long).unwrap_or_default()
    }

    /// Returns goodput as a share of the possible, while capacity was reduced.
    pub(super) fn brownout_goodput(&self) -> Option<f64> {
        let (mut good, mut possible) = (0.0, 0.0);
        for (fault, begun, ended) in self.facts.truth.faults() {
            let FaultKind::Capacity { service, .. } = &fault.what else { continue };
            let (Some(service), Some(begun)) = (self.facts.roster.find(service), begun) else { continue };
            let bins = self.facts.ledger.bins(service);
            let until = ended.map_or(bins.len(), |ended| whole_bins(ended).min(bins.len()));
            let bins = bins.get(whole_bins(begun)..until).unwrap_or_default();
            let demand: u32 = bins.iter().map(|bin| bin.demand - bin.excused).sum();
            let capacity: f64 = bins.iter().map(|bin| bin.capacity * BIN.as_secs_f64()).sum();
            good += bins.iter().map(|bin| f64::from(bin.good)).sum::<f64>();
            possible += f64::from(demand).min(capacity);
        }
        (possible > 0.0).then(|| good / possible)
    }

    fn judged(&self, service: PathId) -> &'a [Bin] {
        self.facts.ledger.bins(service).get(self.judged..).unwrap_or_default()
    }

    /// Returns the ratio of offered load to capacity in each sliding second.
    fn loads(&self, service: PathId) -> impl Iterator<Item = f64> + use<'a> {
        let bins = self.returned.and_then(|returned| self.facts.ledger.bins(service).get(returned..));
        bins.unwrap_or_default().windows(SECOND).filter_map(|second| {
            let offered: f64 = second.iter().map(|bin| f64::from(bin.offered)).sum();
            let capacity: f64 = second.iter().map(|bin| bin.capacity * BIN.as_secs_f64()).sum();
            (capacity > 0.0).then(|| offered / capacity)
        })
    }

    fn first_full(&self, wants: &[Want]) -> Option<usize> {
        self.back.and_then(|_| first_full(wants))
    }

    /// The demand of each bin since all were back, but for the last ones, whose calls may still be on their way.
    fn wants(&self) -> Vec<Want> {
        self.summed(|bins, _| bins.iter().map(|bin| f64::from(bin.served)).collect(), |requests| requests.served)
    }

    fn ideal_wants(&self) -> Vec<Want> {
        self.summed(|bins, ability| ideal(ability, bins), |requests| requests.all - requests.excused)
    }

    fn summed(&self, served: impl Fn(&[Bin], Ideal) -> Vec<f64>, of_users: fn(&Requests) -> u64) -> Vec<Want> {
        let Some(back) = self.back.map(whole_bins) else { return Vec::new() };
        let all = |service: &PathId| self.facts.ledger.bins(*service);
        let until = self.services.iter().map(|service| all(service).len()).max().unwrap_or_default();
        let until = until.saturating_sub(unsettled_bins(&self.facts.roster, self.services.iter().copied()));
        let mut wants = vec![Want::default(); until.saturating_sub(back)];
        for (service, spec) in self.facts.roster.services().filter(|(service, _)| self.services.contains(service)) {
            let bins = all(&service);
            // Only one that was down comes back cold, and it warms up during the faults that follow.
            let restart = self.restarts.get(&service).map(|restart| back.min(*restart));
            let from = restart.unwrap_or(back);
            let bins = bins.get(from..until.min(bins.len())).unwrap_or_default();
            let served = served(bins, Ideal { capacity: spec.capacity, warmup: restart.and(spec.warmup) });
            for (want, (bin, served)) in wants.iter_mut().zip(bins.iter().zip(served).skip(back - from)) {
                want.demand += f64::from(bin.demand.saturating_sub(bin.excused));
                want.served += served;
            }
        }
        for (bin, requests) in self.facts.ledger.requests.range(back.min(until)..until) {
            wants[bin - back].demand += (requests.all - requests.excused) as f64;
            wants[bin - back].served += of_users(requests) as f64;
        }
        wants
    }
}

/// Returns the services that a fault hides from some of their callers.
fn cut_off(roster: &Roster, what: &FaultKind) -> Vec<PathId> {
    if !what.is_partition() {
        return Vec::new();
    }
    let is_cut = |path: &PathId| roster.callers(*path).keys().any(|host| blocks_calls(what, *host, roster.name(*path)));
    roster.services().map(|(path, _)| path).filter(is_cut).collect()
}

/// Returns how many bins at the end of a run may have calls in flight.
pub(super) fn unsettled_bins(roster: &Roster, services: impl Iterator<Item = PathId>) -> usize {
    let longest = services.map(|service| roster.timeout(service) * (1 + roster.retries(service))).max();
    whole_bins(longest.unwrap_or_default().min(UNSETTLED_MAX))
}

pub(super) fn first_full(wants: &[Want]) -> Option<usize> {
    wants.windows(FULL).position(|window| {
        let (demand, served) = sums(window);
        demand > 0.0 && served >= demand * FULL_SHARE
    })
}

fn is_lost(second: &[Want]) -> bool {
    let (demand, served) = sums(second);
    demand >= DEMAND_MIN && served < demand * LOST_SHARE
}

fn sums(wants: &[Want]) -> (f64, f64) {
    wants.iter().fold((0.0, 0.0), |(demand, served), want| (demand + want.demand, served + want.served))
}

/// The first bin that begins at that time or after it.
pub(super) fn whole_bins(time: Duration) -> usize {
    usize::try_from(time.as_millis().div_ceil(BIN.as_millis())).unwrap_or(usize::MAX)
}

pub(super) fn bins_long(bins: usize) -> Duration {
    BIN.saturating_mul(u32::try_from(bins).unwrap_or(u32::MAX))
}

fn seconds_long(bins: usize) -> f64 {
    bins_long(bins).as_secs_f64()
}

/// Bins of a sliding second.
pub(super) const SECOND: usize = 10;

/// Bins of five seconds, in which nearly all of the demand must be served.
const FULL: usize = 50;

/// Nearly all: what a service at 83 % of its capacity serves in five seconds but for one time in a thousand.
pub(crate) const FULL_SHARE: f64 = 0.985;

/// A relapse is a second in which the served share of the demand falls to this.
const LOST_SHARE: f64 = 0.5;

/// A relapse needs this many demands, so that chance does not explain it.
const DEMAND_MIN: f64 = 10.0;

/// The share of the callers' timeout spent queueing at which responses come too late.
const COLLAPSE: f64 = 0.8;

/// The end of a run that is not looked at is never longer than this.
const UNSETTLED_MAX: Duration = Duration::from_secs(5);
