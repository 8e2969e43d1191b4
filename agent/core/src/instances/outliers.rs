//! The size of each instance's fault, and whether a fault explains a low weight. No weight depends on it.
//!
//! A weight must react within a few calls, so a heavy tail of latencies often reduces one by chance. Failures and
//! silence make an instance an outlier at once, but slow answers only if they are too many for chance, or keep its
//! weight low. Either needs a bad call that some host has blamed on the instance (`blame`). `health` keeps the result.
//!
//! Instances may differ by design, in their machine or their distance. So an instance that has always been a few times
//! slower than its siblings is no outlier for that, although it gets fewer calls.
//!
//! Two chance failures in quick succession can make a healthy instance an outlier for a few seconds. An instance that
//! callers avoid in time leaves events, but no incident.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::blame::Process;
use super::evidence::{Counts, Evidence, Instance};
use super::health::{Health, UNCALLED_AFTER};
use super::load::percentile;
use super::recent::{Recent, surprise};
use super::record::{HUNG_AFTER, Observation};
use super::run::Run;
use super::weight::Weight;
use crate::name::HostId;
use crate::time::MonoTime;

/// One host's calls to some instances since their faults began.
pub type Faults = BTreeMap<Instance, Counts>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outliers {
    own: BTreeMap<Instance, Recent>,
    /// The calls to all instances, without decay.
    total: u64,
    /// The median of their usual latencies.
    typical: Duration,
    /// Each peer's faults, with the time at which they arrived.
    peers: BTreeMap<HostId, (MonoTime, Faults)>,
    pub health: Health,
}

/// This host's recent calls to an instance. If it has a fault, `counts` and `latency` cover only that.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Usage {
    pub calls: f64,
    pub counts: Counts,
    pub latency: Option<Duration>,
}

impl Outliers {
    pub fn contains(&self, instance: &str) -> bool {
        self.health.is_named(instance)
    }

    pub fn names(&self) -> BTreeSet<&Instance> {
        self.health.names().collect()
    }

    /// This host's calls to an instance, and to all instances, without decay.
    pub fn calls(&self, instance: &str) -> [u64; 2] {
        [self.own.get(instance).map_or(0, |of| of.total), self.total]
    }

    pub fn usage(&self, now: MonoTime, instance: &str, weight: Option<&Weight>) -> Usage {
        let Some(recent) = self.own.get(instance) else { return Usage::default() };
        let (calls, usual, is_outlier) = (recent.calls(now), usual(weight), self.contains(instance));
        let fault = recent.fault(now, usual).filter(|of| is_outlier || surprise(of.sample(), usual) > BEYOND_CHANCE);
        let is_lasting = |run: &&Run| now.since(run.began) >= HUNG_AFTER && run.calls().failed > 0.0;
        match (fault, self.health.run(instance).filter(is_lasting)) {
            (Some(fault), _) => Usage { calls, counts: fault.sample(), latency: fault.mean_latency() },
            (None, Some(run)) => Usage { calls, counts: run.calls(), latency: None },
            (None, None) if is_outlier => Usage { calls, ..Usage::default() },
            (None, None) => Usage { calls, counts: recent.all(now).counts, latency: recent.all(now).mean_latency() },
        }
    }

    /// The calls since an instance's fault began, of the hosts that have decided its weight.
    pub fn fault(&self, now: MonoTime, instance: &str, weight: &Weight) -> Option<Counts> {
        if let Some(run) = self.health.naming_run(instance).filter(|run| run.is_confirmed && run.calls().bad() > 0.0) {
            return Some(run.calls());
        }
        let own = self.own_fault(now, instance, Some(weight));
        let peers = self.peers.values().filter(|_| weight.hosts > 1 || own.is_none());
        let peers = peers.filter_map(|(at, faults)| Some(faults.get(instance)?.aged(now.since(*at))));
        Some(peers.chain(own).sum::<Counts>()).filter(|all| all.calls() > 0.0)
    }

    /// The faults that accompany this host's evidence, without those that its own processes explain.
    pub fn faults(&self, now: MonoTime, evidence: &Evidence, weights: &BTreeMap<Instance, Weight>) -> Faults {
        let of = |name: &Instance| Some((Instance::clone(name), self.own_fault(now, name, weights.get(name))?));
        evidence.listed.keys().filter_map(of).filter(|(name, _)| self.health.may_be_blamed(now, name)).collect()
    }

    /// Replaces a peer's faults.
    pub fn receive(&mut self, now: MonoTime, host: HostId, mut faults: Faults) {
        if self.peers.len() < PEERS_MAX || self.peers.contains_key(&host) {
            faults.values_mut().for_each(|counts| *counts = counts.bounded());
            self.peers.insert(host, (now, faults));
        }
    }

    /// Counts further calls to a known instance, which show nothing about it.
    pub fn count(&mut self, now: MonoTime, instance: &str, calls: u32) {
        if let Some(recent) = self.own.get_mut(instance) {
            recent.count(now, calls);
            self.total = self.total.saturating_add(calls.into());
        }
    }

    /// See [`Health::record`].
    pub(super) fn record(
        &mut self,
        now: MonoTime,
        process: Process,
        call @ (name, seen, calls): (&Instance, Observation, u32),
        counts: Counts,
    ) {
        let took = if let Observation::Answered { took, .. } = seen { took } else { None };
        let is_usual = took.is_some_and(|took| self.is_slow_by_design(name, took));
        let is_slow = self.health.low_weight(name).is_some_and(|of| of.is_low)
            || self.health.run(name).is_some_and(|of| of.is_slow);
        let answers = f64::from(calls) * if self.contains(name) { OUTLIER_ANSWER } else { 1.0 };
        let (recent, new_calls) = (self.own.entry(Instance::clone(name)).or_default(), counts.calls() as u32);
        recent.count(now, new_calls);
        recent.add(seen, calls, counts);
        if let Some(took) = took {
            recent.learn(took, answers);
        }
        self.total = self.total.saturating_add(new_calls.into());
        self.health.record(now, process, call, counts, is_slow && !is_usual);
    }

    pub(super) fn forget(&mut self, instance: &str) {
        self.own.remove(instance);
        self.health.forget(instance);
    }

    /// Decides which reduced weights show a fault. `weights` follow from the evidence alone, before `load` raises any.
    pub(super) fn review(&mut self, now: MonoTime, own: &Evidence, weights: &BTreeMap<Instance, Weight>) {
        self.own.retain(|_, of| now.since(of.called_at) < UNCALLED_AFTER);
        self.peers.retain(|_, (at, _)| now.since(*at) < UNCALLED_AFTER);
        self.health.review(now, |name| weights.contains_key(name));
        self.typical =
            percentile(self.own.values().filter_map(Recent::usual_latency).collect(), 50).unwrap_or_default();
        for (name, weight) in weights {
            let is_silent = own.listed.get(name).is_some_and(|of| of.run > 0);
            let latency =
                self.own.get(name).and_then(|of| of.fault(now, weight.siblings).unwrap_or(of.all(now)).mean_latency());
            // Only its own answers tell a host whether slow calls are usual. Until it has some, only a peer's run makes
            // the instance an outlier.
            let may_be_usual = latency.is_none_or(|took| self.is_slow_by_design(name, took));
            if may_be_usual && !is_silent && weight.at_any_speed().weight >= LOW {
                self.health.accept_weight(name);
                continue;
            }
            let (is_low, before) = (weight.weight < LOW, self.health.low_weight(name));
            let suspected_for = before.map_or(Duration::ZERO, |of| now.since(of.since));
            let is_fault = is_low
                && before.is_none_or(|of| !of.is_fault)
                && self.is_blamed(now, name, suspected_for)
                && (is_silent || self.is_confirmed(now, name, weight, suspected_for));
            self.health.weigh(now, name, weight, is_low, is_fault);
        }
    }

    /// Whether this host or a peer blames the instance. A caller that stays on a slow instance, as an ordered list
    /// does, never gets the prompt answer from a sibling that would blame it. So a lasting run of slow answers counts
    /// too.
    fn is_blamed(&self, now: MonoTime, instance: &str, suspected_for: Duration) -> bool {
        let stays = self.health.run(instance).is_some_and(|run| run.is_slow && now.since(run.latest) < STAYS_FOR / 2);
        let by_peer = |(at, faults): &(MonoTime, Faults)| {
            faults.get(instance).is_some_and(|counts| counts.aged(now.since(*at)).bad() > BLAMED_MIN)
        };
        let is_blamed = self.health.is_blamed(now, instance) || self.peers.values().any(by_peer);
        (is_blamed || stays && suspected_for >= STAYS_FOR) && !self.health.has_excused_calls(now, instance)
    }

    /// Whether an instance is usually slower than its siblings, and `took` is within what such a difference explains.
    fn is_slow_by_design(&self, instance: &str, took: Duration) -> bool {
        let usual = self.own.get(instance).and_then(Recent::usual_latency).unwrap_or(took);
        usual > self.typical.mul_f64(EQUAL_MAX) && took < self.typical.mul_f64(BY_DESIGN_MAX)
    }

    fn is_confirmed(&self, now: MonoTime, instance: &str, weight: &Weight, suspected_for: Duration) -> bool {
        let surprise = |calls: Option<Counts>| calls.map_or(0.0, |of| surprise(of, weight.siblings));
        weight.at_any_speed().weight < LOW
            || surprise(self.own_fault(now, instance, Some(weight))) > BEYOND_CHANCE
            || suspected_for >= PEERS_REPORT_IN && surprise(self.fault(now, instance, weight)) > CONFIRMING
            || suspected_for >= CHANCE_FADES_IN
    }

    fn own_fault(&self, now: MonoTime, instance: &str, weight: Option<&Weight>) -> Option<Counts> {
        Some(self.own.get(instance)?.fault(now, usual(weight))?.sample().bounded())
    }
}

/// The calls that an instance gets for each one to a healthy sibling, if the share `spread` of all calls ignores the
/// weights.
pub fn spread_weight(weight: f64, spread: f64, mean_weight: f64) -> f64 {
    let calls = |weight: f64| spread * mean_weight + (1.0 - spread) * weight;
    calls(weight) / calls(1.0)
}

fn usual(weight: Option<&Weight>) -> Counts {
    weight.map(|of| of.siblings).unwrap_or_default()
}

/// A weight below this is low. A higher one may be chance.
const LOW: f64 = 0.5;

/// How many times slower than its siblings an equal instance can be, and one on a smaller or more distant machine. An
/// instance that is slower still may have been unhealthy since it started.
const EQUAL_MAX: f64 = 1.5;
const BY_DESIGN_MAX: f64 = 5.0;

/// What an outlier's answer counts for in its usual latency, so that a fault needs thousands of answers to become
/// usual.
const OUTLIER_ANSWER: f64 = 0.01;

/// The `surprise` of about four slow calls in a row, and the smaller one that confirms a lasting suspicion. With lower
/// values a heavy tail of latencies would look like a fault, and higher ones delay the detection of a real fault.
const BEYOND_CHANCE: f64 = 10.0;
const CONFIRMING: f64 = 7.0;

/// How long a suspicion waits for full peer reports. Until a weight is reduced, peers report only after bad calls.
const PEERS_REPORT_IN: Duration = Duration::from_secs(2);

/// After this long, a caller is taken to stay on a slow instance. One that keeps connections leaves it sooner.
const STAYS_FOR: Duration = Duration::from_secs(10);

/// The bad calls with which a peer blames an instance: what the first call of its fault counts for after one half-life.
const BLAMED_MIN: f64 = 0.125;

/// A weight that is low for this long is not chance. This is two half-lives of the evidence.
const CHANCE_FADES_IN: Duration = Duration::from_secs(20);

/// The most peers whose faults are kept. The same limit applies to their evidence.
const PEERS_MAX: usize = 64;
