//! Follows the instances that are outliers: since when, and what share of the calls they still get.
//!
//! The share is measured, because it need not follow the weight: an ordered list keeps a slow primary, and Envoy can only
//! eject.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::views::{BadCalls, ReducedInstance};

use crate::core::instances::{Counts, Instance, Siblings, Weight, spread_weight};
use crate::core::name::ServiceName;
use crate::core::outage::FirstFailure;
use crate::core::time::MonoTime;

#[derive(Debug, Default)]
pub struct Reductions {
    services: BTreeMap<ServiceName, BTreeMap<Instance, Reduction>>,
}

#[derive(Debug)]
struct Reduction {
    since: MonoTime,
    /// The start of the first reduction of its service that leads up to this one without a break.
    service_since: MonoTime,
    /// When it last was an outlier.
    last: MonoTime,
    /// The calls to it, and to all instances, at that time.
    counted: [u64; 2],
    /// The same calls since it began, which fade with their age.
    recent: [f64; 2],
    first_failure: Option<(MonoTime, FirstFailure)>,
}

/// A reduction that is over.
#[derive(Debug)]
pub struct Ended {
    pub service: ServiceName,
    pub instance: Instance,
    pub since: MonoTime,
    pub lasted: Duration,
}

impl Reductions {
    /// Takes a service's new weights, and returns the instances whose reduction begins.
    pub fn update(&mut self, now: MonoTime, service: &ServiceName, siblings: &Siblings) -> Vec<Instance> {
        let mut begun = Vec::new();
        for (instance, of) in
            siblings.outliers.names().into_iter().filter_map(|name| Some((name, siblings.outlier(name)?)))
        {
            let counted = siblings.outliers.calls(instance);
            if let Some(reduction) = self.services.get_mut(service).and_then(|all| all.get_mut(instance)) {
                reduction.extend(now, counted);
            } else {
                // Its share of the evidence counts as one call, so it stands only until more are made.
                let share = of.calls.calls() / (of.calls + of.siblings).calls().max(CALLS_MIN);
                // Slow calls occur by chance, so only a failure dates a fault.
                let run = siblings.outliers.health.run(instance).filter(|run| run.calls().failed > 0.0);
                let since = run.map_or(now, |run| run.began);
                let service_since = self.since(service.as_str()).unwrap_or(since);
                let (recent, first_failure) = ([share, 1.0], None);
                let reduction = Reduction { since, service_since, last: now, counted, recent, first_failure };
                self.services.entry(service.clone()).or_default().insert(Instance::clone(instance), reduction);
                begun.push(Instance::clone(instance));
            }
        }
        begun
    }

    /// Keeps the first failure that `find` has for each of a service's reductions, so that it outlasts the evidence.
    pub fn keep_first_failures(&mut self, now: MonoTime, service: &str, find: impl Fn(&str) -> Option<FirstFailure>) {
        for (instance, reduction) in self.services.get_mut(service).into_iter().flatten() {
            if reduction.first_failure.is_none() {
                reduction.first_failure = find(instance).map(|first| (now, first));
            }
        }
    }

    /// The first failure of these reduced instances.
    pub fn first_failure(&self, now: MonoTime, service: &str, instances: &[&Instance]) -> Option<FirstFailure> {
        let kept = instances.iter().filter_map(|name| self.services.get(service)?.get(*name)?.first_failure.as_ref());
        kept.map(|(at, first)| FirstFailure { ago: first.ago + now.since(*at), ..first.clone() })
            .max_by_key(|of| of.ago)
    }

    /// Since when a service has had outliers, even if the first has recovered.
    pub fn since(&self, service: &str) -> Option<MonoTime> {
        self.services.get(service)?.values().next().map(|of| of.service_since)
    }

    /// Removes the reductions that are over.
    pub fn end(&mut self, now: MonoTime) -> Vec<Ended> {
        let mut ended = Vec::new();
        self.services.retain(|service, all| {
            let over = all.extract_if(.., |_, of| now.since(of.last) >= OVER_AFTER);
            ended.extend(over.map(|(instance, of)| Ended {
                service: service.clone(),
                instance,
                since: of.since,
                lasted: of.last.since(of.since),
            }));
            !all.is_empty()
        });
        ended
    }

    /// A service's instances that are outliers now, the lowest first.
    pub fn current<'a>(&self, service: &str, siblings: &'a Siblings) -> Vec<&'a Instance> {
        let Some(followed) = self.services.get(service) else { return Vec::new() };
        let names = siblings.outliers.names().into_iter().filter(|name| followed.contains_key(*name));
        let mut current: Vec<_> = names.filter_map(|name| Some((name, siblings.outlier(name)?))).collect();
        current.sort_by(|(_, a), (_, b)| a.weight.total_cmp(&b.weight));
        current.into_iter().map(|(instance, _)| instance).collect()
    }

    /// One of them, after the start of its reduction.
    pub fn describe(
        &self,
        now: MonoTime,
        service: &str,
        instance: &str,
        siblings: &Siblings,
        is_applied: bool,
    ) -> Option<(MonoTime, ReducedInstance)> {
        let Reduction { since, recent: [own, all], .. } = self.services.get(service)?.get(instance)?;
        let of = &siblings.outlier(instance)?;
        let fault = siblings.outliers.fault(now, instance, of);
        let described = ReducedInstance {
            service: service.to_owned(),
            instance: instance.to_owned(),
            weight_ppm: shown_weight(now, siblings, of),
            share_ppm: ppm(own / all),
            hosts: 1,
            is_applied,
            is_needed: is_applied && siblings.is_needed(instance),
            is_failing: of.is_failing,
            calls: rates(fault.unwrap_or(of.calls)).unwrap_or_default(),
            fault_calls: fault.map_or(0, |fault| fault.calls().ceil() as u32),
            siblings: rates(of.siblings).filter(|_| of.siblings.calls() >= CALLS_MIN),
            evidence_hosts: of.hosts,
        };
        Some((*since, described))
    }
}

impl Reduction {
    fn extend(&mut self, now: MonoTime, counted: [u64; 2]) {
        let kept = (-now.since(self.last).div_duration_f64(HALF_LIFE)).exp2();
        self.recent = [0, 1].map(|at| self.recent[at] * kept + counted[at].saturating_sub(self.counted[at]) as f64);
        (self.last, self.counted) = (now, counted);
    }
}

/// A weight as calls feel it, some of which may ignore it.
pub fn shown_weight(now: MonoTime, siblings: &Siblings, of: &Weight) -> u32 {
    if siblings.spread() <= 0.0 {
        return ppm(of.weight);
    }
    let lost: f64 = siblings.weights().values().map(|of| 1.0 - of.weight).sum();
    let mean_weight = 1.0 - lost / siblings.in_use(now).max(siblings.weights().len()) as f64;
    ppm(spread_weight(of.weight, siblings.spread(), mean_weight))
}

pub fn rates(counts: Counts) -> Option<BadCalls> {
    let calls = counts.calls();
    (calls > 0.0).then(|| BadCalls { failed_ppm: ppm(counts.failed / calls), slow_ppm: ppm(counts.slow / calls) })
}

pub fn ppm(share: f64) -> u32 {
    (share.clamp(0.0, 1.0) * 1e6).round() as u32
}

/// Most instances of one service in a view or a scrape.
pub const REDUCED_LISTED: usize = 32;

/// Fewer calls have faded away.
const CALLS_MIN: f64 = 0.5;

const HALF_LIFE: Duration = Duration::from_secs(5);

/// With few calls, a sick instance regains its full weight now and then.
pub const OVER_AFTER: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::instances::Observation;

    const ANSWER: Observation = Observation::Answered { took: None, was_overdue: false, is_ignored: false };

    #[test]
    fn a_service_keeps_its_start_until_its_last_outlier_has_recovered() {
        let (service, mut siblings) = (ServiceName::parse("pay").unwrap(), Siblings::new(MonoTime::START));
        let (mut reductions, mut starts) = (Reductions::default(), Vec::new());
        for second in 0..350 {
            let now = MonoTime::from_millis(second * 1_000);
            siblings.offer(now, 3);
            if second < 100 {
                siblings.record(now, if second < 5 { "b" } else { "c" }, Observation::Failed { was_overdue: false }, 5);
            }
            siblings.record(now, "a", ANSWER, 10);
            siblings.review(now);
            reductions.update(now, &service, &siblings);
            reductions.end(now);
            starts.push(reductions.since("pay"));
        }
        starts.dedup();
        assert_eq!(starts, [Some(MonoTime::START), None]);
    }

    #[test]
    fn a_weight_that_comes_and_goes_is_one_reduction() {
        let (service, mut siblings) = (ServiceName::parse("pay").unwrap(), Siblings::new(MonoTime::START));
        let (mut reductions, mut begun, mut ended, mut shown) = (Reductions::default(), 0, 0, Vec::new());
        for second in 0..150 {
            let now = MonoTime::from_millis(second * 1_000);
            siblings.offer(now, 2);
            siblings.record(now, "a", ANSWER, 10);
            if [1, 31, 61].contains(&second) {
                siblings.record(now, "b", Observation::Failed { was_overdue: false }, 3);
            } else if [3, 33, 63].contains(&second) {
                siblings.record(now, "b", ANSWER, 1);
            }
            siblings.review(now);
            begun += reductions.update(now, &service, &siblings).len();
            ended += reductions.end(now).len();
            shown.push(reductions.current("pay", &siblings).len());
        }
        shown.dedup();
        assert_eq!((begun, ended, shown), (1, 1, vec![0, 1, 0, 1, 0, 1, 0]));
    }
}
