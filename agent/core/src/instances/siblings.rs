//! The instances of one service: this host's evidence, that of its peers, and the weights that follow.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::blame::{PROXIES, Process};
use super::delay::do_means_show_queue;
use super::evidence::{AUDIENCE_MAX, Counts, Evidence, Instance, InstanceEvidence, LISTED_MAX, NEGLIGIBLE};
use super::load::Load;
use super::lookups::Answer;
use super::outliers::Outliers;
use super::record::{Observation, Record};
use super::relief::{Relief, Sick};
use super::run::{LatestCalls, Run};
use super::shortage::Shortage;
use super::weight::{Comparison, Condition, EXCESS_MAX, Weight};
use crate::backlog::Growth;
use crate::name::HostId;
use crate::time::MonoTime;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Siblings {
    records: BTreeMap<Instance, Record>,
    /// This host's evidence. It lists the same instances as `records`.
    own: Evidence,
    peers: BTreeMap<HostId, Evidence>,
    weights: BTreeMap<Instance, Weight>,
    load: Load,
    /// Whether the service's overload control can reject the calls that the healthy instances cannot carry.
    pub can_reject: bool,
    relief: Relief,
    /// Whether calls that still hang at an instance have taken too many of the callers' workers.
    are_workers_short: bool,
    shortage: Shortage,
    pub outliers: Outliers,
    /// The most alternatives that a balancer has recently had, and when.
    offered: (u32, MonoTime),
    answered_at: MonoTime,
    reviewed_at: MonoTime,
    /// Whether bad or delayed calls, or a peer's evidence, have arrived since the last review.
    has_news: bool,
    /// The instances that were called since evidence was last shared, and whether any call was bad or ended a run.
    unshared: BTreeMap<Instance, bool>,
    shared_at: Option<MonoTime>,
}

impl Siblings {
    pub fn new(now: MonoTime) -> Self {
        Self { reviewed_at: now, offered: (0, now), ..Self::default() }
    }

    /// The instances that get less than their share.
    pub fn weights(&self) -> &BTreeMap<Instance, Weight> {
        &self.weights
    }

    /// The weight of an outlier, which is the full one once its evidence has faded.
    pub fn outlier(&self, instance: &str) -> Option<Weight> {
        let run = self.outliers.health.naming_run(instance);
        let is_unanswered = run.is_some_and(|run| run.is_confirmed && !run.is_slow);
        let weight = self.weights.get(instance).copied().filter(|_| self.outliers.contains(instance));
        let weight = weight.or_else(|| Some(self.faded_weight(run?)))?;
        Some(Weight { is_failing: weight.is_failing || is_unanswered, ..weight })
    }

    /// Whether an instance keeps calls because the latency of the healthy ones has risen beyond chance.
    pub fn is_needed(&self, instance: &str) -> bool {
        self.weights.get(instance).is_some_and(|of| {
            self.load.has_risen()
                && (self.spread() > 0.0 || !of.is_failing && self.relief.floor() >= of.weight.max(FLOOR_SHOWN))
        })
    }

    /// The instances that this host has called in the last minutes.
    pub fn called(&self) -> impl ExactSizeIterator<Item = &Instance> {
        self.records.keys()
    }

    pub fn has_called(&self, instance: &str) -> bool {
        self.records.contains_key(instance)
    }

    /// This host's failed calls to an instance since its latest answer, and the time of the last.
    pub fn latest_failures(&self, instance: &str) -> Option<(u32, MonoTime)> {
        let record = self.records.get(instance).filter(|of| of.failures > 0)?;
        Some((record.failures, record.failed_at?))
    }

    /// When a second attempt last overtook a call to an instance, unless that has answered since.
    pub fn overtaken_at(&self, instance: &str) -> Option<MonoTime> {
        self.records.get(instance)?.overtaken_at
    }

    /// The number of instances in use: as a balancer has stated it, or else those that were recently called.
    pub fn in_use(&self, now: MonoTime) -> usize {
        let is_used =
            |(name, of): &(&Instance, &Record)| now.since(of.called_at) < RECENT || self.weights.contains_key(*name);
        if self.offered.0 > 0 { self.offered.0 as usize } else { self.records.iter().filter(is_used).count() }
    }

    /// The latency above which a call is slow, once that is known.
    pub fn slow_after(&self) -> Option<Duration> {
        self.load.slow_after()
    }

    /// The share of calls that go to a random instance, because the healthy ones cannot carry them.
    pub fn spread(&self) -> f64 {
        match self.relief {
            Relief::Reject { .. } => 0.0,
            // An instance gives only ignored answers. They are quick, so a balancer would take it for the least busy
            // one.
            _ if self.weights.is_empty() && self.ignoring().next().is_some() => 1.0,
            Relief::Spread { share, .. } => share,
            Relief::None | Relief::Floor(_) => 0.0,
        }
    }

    /// How the latency of the healthy instances grows, if only rejections can relieve them.
    pub fn unrelieved_growth(&self, now: MonoTime) -> Option<Growth> {
        matches!(self.relief, Relief::Reject { has_excess: true, .. }).then(|| self.load.growth(now))
    }

    /// Whether the healthy instances are far slower than usual, and only rejections can relieve them.
    pub fn may_be_overloaded(&self) -> bool {
        self.relief.rejects() && self.load.is_far_slower()
    }

    /// Whether the latest review has found that the dead instances answer again.
    pub fn has_capacity_returned(&self) -> bool {
        self.shortage.has_just_ended
    }

    /// Whether calls are spread because instances are dead.
    pub fn spreads_to_dead(&self) -> bool {
        self.shortage.is_ongoing() && self.spread() > 0.0
    }

    /// The weight that an instance gets in spite of its own open breaker, because the others cannot carry its calls.
    pub fn needed_weight(&self, instance: &str) -> f64 {
        match self.records.get(instance) {
            Some(record) if !record.is_unanswered() => self.relief.floor(),
            _ if matches!(self.relief, Relief::Spread { is_harmful: true, .. }) => self.spread(),
            _ => 0.0,
        }
    }

    /// Whether the instance's queue has reached the callers' timeout: its answers became very late, and now its calls
    /// fail.
    pub fn overflows(&self, instance: &str) -> bool {
        self.records.get(instance).and_then(Record::latency_before_failures).is_some_and(|took| self.load.is_long(took))
    }

    /// Looks for a queue after a proxy's report on an instance. HAProxy's means are too few for the usual test, and
    /// once calls time out, no answer shows further growth. `backlog` is how long the instance needs for its waiting
    /// calls.
    pub fn look_for_queue(&mut self, instance: &str, backlog: Option<Duration>) {
        let Some(record) = self.records.get(instance) else { return };
        let grows = !self.weights.contains_key(instance)
            && backlog.is_some_and(|backlog| do_means_show_queue(record.latencies(), backlog));
        // While a sibling still answers, this instance may have died in a slowdown.
        let do_all_overflow = self.overflows(instance) && record.answered_at >= self.answered_at;
        if (grows || do_all_overflow) && (!self.weights.is_empty() || self.relief.floor() > 0.0) {
            self.load.assume_queue();
            self.derive_relief(self.relief.rejects());
        }
    }

    /// Records how many instances a balancer has chosen from.
    pub fn offer(&mut self, now: MonoTime, instances: u32) {
        if instances >= self.offered.0 || now.since(self.offered.1) >= RECENT {
            self.offered = (instances, now);
        }
    }

    /// Records a library's DNS answer.
    pub fn record_lookup(&mut self, now: MonoTime, answer: Answer<'_>) {
        if let Some(only) = answer.only_address() {
            self.records.remove(only);
            self.own.listed.remove(only);
            self.outliers.forget(only);
        }
        self.outliers.health.record_lookup(now, answer, |name| self.records.contains_key(name));
    }

    /// Records that a process begins the test that it was asked for.
    pub fn record_test(&mut self, now: MonoTime, instance: &str) {
        self.outliers.health.begin_test(now, instance);
        self.has_news = true;
    }

    /// Records identical calls of this host's proxies.
    pub fn record(&mut self, now: MonoTime, instance: &str, observation: Observation, calls: u32) {
        self.record_of(now, PROXIES, instance, observation, calls);
    }

    /// Records identical calls of one of this host's processes.
    pub fn record_of(&mut self, now: MonoTime, process: Process, instance: &str, observation: Observation, calls: u32) {
        let name =
            self.records.get_key_value(instance).map_or_else(|| instance.into(), |(name, _)| Instance::clone(name));
        let (none, number) = (Counts::default(), f64::from(calls));
        let is_slow = |took: Option<Duration>| self.load.slow_after().is_some_and(|limit| took > Some(limit));
        let counts = match observation {
            Observation::Answered { was_overdue: true, .. }
            | Observation::Failed { was_overdue: true }
            | Observation::Overtaken => none,
            Observation::Answered { took, .. } if !is_slow(took) => Counts { good: number, ..none },
            Observation::Answered { .. } | Observation::Overdue => Counts { slow: number, ..none },
            Observation::Failed { .. } => Counts { failed: number, ..none },
        };
        if let Observation::Answered { took, .. } = observation {
            self.answered_at = now;
            // Instances that have died together are often repaired together.
            if self.is_dead(instance) {
                self.records.values_mut().for_each(|of| of.may_be_back = true);
            }
            // Reset the peers' runs. Peers report failures sooner than answers, so their runs would add up although
            // most calls succeed.
            self.peers.values_mut().filter_map(|peer| peer.listed.get_mut(instance)).for_each(|of| of.run = 0);
            if let Some(took) = took.filter(|_| !self.weights.contains_key(instance)) {
                self.load.record(now, &name, took);
                self.has_news |= !self.weights.is_empty() && self.load.is_delayed(took);
            }
        }
        if observation == (Observation::Failed { was_overdue: true }) && !self.weights.contains_key(instance) {
            self.load.record_timeout();
            self.derive_relief(self.relief.rejects());
        }
        let InstanceEvidence { counts: own, run } = self.own.listed.entry(Instance::clone(&name)).or_default();
        *own = match observation {
            Observation::Failed { was_overdue: true } => own.with_overdue_failed(number),
            _ => (*own + counts).bounded(),
        };
        self.has_news |= counts.bad() > 0.0;
        *self.unshared.entry(Instance::clone(&name)).or_default() |= counts.bad() > 0.0 || *run > 0;
        self.outliers.record(now, process, (&name, observation, calls), counts);
        self.records.entry(name).or_default().add(now, observation, calls);
    }

    /// Replaces a peer's evidence.
    pub fn receive(&mut self, host: HostId, mut evidence: Evidence) {
        if self.peers.len() < 2 * AUDIENCE_MAX || self.peers.contains_key(&host) {
            evidence.listed.values_mut().for_each(|of| of.counts = of.counts.bounded());
            for name in self.peers.get(&host).into_iter().flat_map(|before| evidence.repaired_since(before)) {
                self.records.get_mut(name).into_iter().for_each(|of| of.may_be_back = true);
            }
            self.peers.insert(host, evidence);
            self.has_news = true;
        }
    }

    /// Takes a peer's latest calls. One may be a test, which this host's processes must then hear of at once.
    pub fn receive_latest_calls(&mut self, now: MonoTime, host: &HostId, calls: LatestCalls) {
        self.outliers.health.receive(now, host, calls);
        self.has_news = true;
    }

    /// Whether callers can avoid this instance's failure: they already do, or only a few instances fail. Other failures
    /// are an outage of the service.
    pub fn confine_failure(&self, now: MonoTime, instance: &str) -> bool {
        let failures = self.records.values().filter_map(|of| of.failed_at);
        let failing = failures.filter(|at| now.since(*at) < RECENT || *at >= self.answered_at).count();
        failing < self.offered.0 as usize
            && (failing <= FEW || self.weights.contains_key(instance) && self.has_alternative())
    }

    /// Whether callers have an instance with the full weight, and the latest call to none of those has failed or hung.
    pub fn has_alternative(&self) -> bool {
        self.weights.len() < self.offered.0 as usize
            && self.own.listed.iter().all(|(name, of)| of.run == 0 || self.weights.contains_key(name))
    }

    /// Records that overdue calls limit the service. An instance that holds them then gets no calls to relieve the
    /// others.
    pub fn record_limit(&mut self) {
        self.are_workers_short = true;
    }

    /// The overdue calls at instances that callers now avoid. They say nothing about further calls.
    pub fn avoided_calls(&self) -> u64 {
        let (avoided, others): (Vec<_>, Vec<_>) =
            self.records.iter().partition(|(name, _)| self.weights.get(*name).is_some_and(|of| of.weight < 0.5));
        // An ordered list may ignore a weight, so another instance must have answered since.
        let answered_at = others.iter().map(|(_, of)| of.answered_at).max();
        let has_turned = avoided.iter().all(|(_, of)| Some(of.latest_overdue_at) < answered_at);
        if has_turned && self.spread() == 0.0 { avoided.iter().map(|(_, of)| of.waiting_calls()).sum() } else { 0 }
    }

    /// Whether no balancer has used it for minutes.
    pub fn is_forgotten(&self, now: MonoTime) -> bool {
        self.records.is_empty() && now.since(self.offered.1) >= FORGOTTEN_AFTER && self.outliers.names().is_empty()
    }

    /// When [`Self::review`] is due. A review reads every instance, so many instances make it less frequent.
    pub fn deadline(&self) -> MonoTime {
        let pause = REVIEW_PAUSE * (1 + (self.records.len() / 100 + self.peers.len() / 4) as u32);
        self.reviewed_at + if self.has_news { pause } else { REVIEW_EVERY }
    }

    /// Updates the weights. Returns this host's evidence if peers should get it.
    pub fn review(&mut self, now: MonoTime) -> Option<Evidence> {
        let elapsed = now.since(std::mem::replace(&mut self.reviewed_at, now));
        self.age(now, elapsed);
        if self.in_use(now) > 1 {
            self.weigh();
        } else {
            (self.weights, self.unshared) = Default::default();
        }
        self.outliers.review(now, &self.own, &self.weights);
        self.keep_out_failing();
        self.load.learn_slow_after(self.slowest_answers());
        // One peer may have a bad link, or lie.
        let do_peers_see_queue = self.peers.values().filter(|peer| peer.has_queue).count() > 1;
        self.load.review(now, elapsed, &self.weights, do_peers_see_queue);
        self.review_shortage(now);
        self.apply_floor();
        self.has_news = false;
        self.share(now)
    }

    /// An instance that is out gets too few calls to renew its evidence, but its capacity is still missing.
    fn keep_out_failing(&mut self) {
        let health = &self.outliers.health;
        let out: Vec<_> =
            health.out().filter_map(|name| Some((Instance::clone(name), health.naming_run(name)?))).collect();
        for (name, run) in out {
            let weight = self.weights.get(&name).copied().unwrap_or_else(|| self.faded_weight(run));
            self.weights.insert(name, Weight { is_failing: true, ..weight });
        }
    }

    fn faded_weight(&self, run: &Run) -> Weight {
        let siblings = self.own.total(|name| !self.outliers.contains(name));
        Weight { weight: 1.0, is_failing: false, calls: run.calls(), siblings, hosts: run.hosts() }
    }

    fn review_shortage(&mut self, now: MonoTime) {
        let has_dead = self.has_failing();
        self.shortage.review(now, has_dead, || !self.records.values().any(Record::is_unanswered));
        if self.shortage.has_just_ended {
            self.load.end_queue();
        }
        self.are_workers_short &=
            self.can_reject && !self.shortage.has_just_ended && self.records.values().any(Record::holds_calls);
        self.derive_relief(self.are_workers_short || self.can_reject && has_dead);
    }

    fn derive_relief(&mut self, is_rejecting: bool) {
        let sick = match (is_rejecting, self.has_failing()) {
            (true, _) => Sick::AreSpared,
            (false, true) => Sick::Fail,
            (false, false) => Sick::Answer,
        };
        self.relief = Relief::of(&self.load, sick);
    }

    /// Raises the reduced weights to the floor. The runs of peers can add up by chance, so only this host's own calls
    /// exclude an instance from that.
    fn apply_floor(&mut self) {
        for (name, of) in &mut self.weights {
            let is_useless =
                |own: &Record| of.is_failing && own.is_unanswered() || self.are_workers_short && own.holds_calls();
            if self.records.get(name).is_none_or(|own| own.may_be_back || !is_useless(own)) {
                of.weight = of.weight.max(self.relief.floor());
            }
        }
    }

    fn has_failing(&self) -> bool {
        self.weights.values().any(|of| of.is_failing)
    }

    fn is_dead(&self, instance: &str) -> bool {
        self.weights.get(instance).is_some_and(|of| of.is_failing)
            && self.records.get(instance).is_some_and(Record::is_unanswered)
    }

    fn age(&mut self, now: MonoTime, age: Duration) {
        self.peers.values_mut().chain([&mut self.own]).for_each(|evidence| evidence.age(age));
        self.peers.retain(|_, evidence| evidence.total(|_| true).calls() > NEGLIGIBLE);
        self.records.retain(|_, of| now.since(of.called_at) < FORGOTTEN_AFTER);
        let slow_after = self.load.slow_after().unwrap_or_default();
        self.own.listed.retain(|name, _| self.records.contains_key(name));
        for (of, record) in self.own.listed.values_mut().zip(self.records.values_mut()) {
            // A proxy also reports calls that its clients have abandoned as overdue.
            if self.offered.0 > 0 {
                record.review(now, slow_after);
            }
            of.run = record.run(now, slow_after);
            if let Some(slow) = record.silence(now, self.answered_at, slow_after) {
                (of.counts.good, of.counts.slow) = (0.0, of.counts.slow.max(slow - of.counts.failed));
            }
            // Count hung calls as failed. Until their timeout, they would otherwise look no worse than the answers of a
            // distant sibling.
            if record.holds_calls() {
                of.counts = of.counts.with_overdue_failed(record.waiting_calls() as f64);
            }
        }
    }

    fn weigh(&mut self) {
        let hosts = || [&self.own].into_iter().chain(self.peers.values());
        let suspects = hosts().flat_map(|evidence| &evidence.listed).filter(|(_, of)| of.counts.bad() > NEGLIGIBLE);
        let suspects: BTreeSet<_> = suspects.map(|(name, _)| name).collect();
        // An instance that gives only ignored answers keeps its weight, but its siblings' speed is not compared with
        // it.
        let mut conditions: BTreeMap<_, _> = suspects.into_iter().map(|name| (&**name, self.condition(name))).collect();
        for name in self.ignoring() {
            let condition = conditions.entry(name).or_default();
            *condition = Condition::Reduced.max(*condition);
        }
        let condition = |name: &str| conditions.get(name).copied().unwrap_or_default();
        let totals = [Condition::Healthy, Condition::Reduced, Condition::Failing].map(|wanted| {
            let totals: Vec<_> = hosts().map(|evidence| evidence.total(|name| condition(name) == wanted)).collect();
            (wanted, totals)
        });
        // A dead backup must not excuse its primary while the list has a further entry.
        let tried = self.own.listed.values().filter(|of| of.counts.calls() > NEGLIGIBLE).count();
        let has_untried = tried < self.offered.0 as usize;
        let weigh = |name: &str| {
            let compare = |(reference, totals): &(Condition, Vec<Counts>)| -> Vec<_> {
                let of = |(evidence, total): (_, &Counts)| {
                    Comparison::of_host(name, evidence, (*reference, *total), condition(name) == *reference)
                };
                hosts().zip(totals).map(of).collect()
            };
            let best = totals.iter().map(compare).find(|all| all[0].has_siblings());
            let (all, is_failing) =
                (best.unwrap_or_else(|| compare(&totals[0])), condition(name) == Condition::Failing);
            let own = if has_untried && all[0].is_failing() { all[0].without_siblings() } else { all[0] };
            let pooled = own.with_peers(&all[1..]);
            let weight = Weight { is_failing, ..pooled.weight()? };
            Some((Instance::from(name), weight, pooled.excess()))
        };
        let weighed: Vec<_> = conditions.keys().copied().filter_map(weigh).collect();
        for (name, _, excess) in weighed.iter().filter(|(_, _, excess)| *excess > EXCESS_MAX) {
            for of in
                self.peers.values_mut().chain([&mut self.own]).filter_map(|evidence| evidence.listed.get_mut(name))
            {
                of.counts = of.counts.times(EXCESS_MAX / excess);
            }
        }
        self.weights = weighed.into_iter().map(|(name, weight, _)| (name, weight)).collect();
    }

    fn condition(&self, instance: &str) -> Condition {
        if Comparison::fails(instance, &self.own, self.peers.values()) {
            Condition::Failing
        } else if self.weights.contains_key(instance) || self.records.get(instance).is_some_and(Record::holds_calls) {
            Condition::Reduced
        } else {
            Condition::Healthy
        }
    }

    /// The instances whose recent answers are all ignored ones, while another has successes.
    fn ignoring(&self) -> impl Iterator<Item = &Instance> {
        let has_successes = self.records.values().any(Record::has_just_succeeded);
        self.records.iter().filter(move |(_, of)| has_successes && of.ignores_all()).map(|(name, _)| name)
    }

    /// The slowest recent answer of each healthy instance. Those with successes decide, if there are any.
    fn slowest_answers(&self) -> Vec<Duration> {
        let healthy = self.records.iter().filter(|(name, _)| !self.weights.contains_key(*name)).map(|(_, of)| of);
        let has_successes = healthy.clone().any(Record::has_successes);
        // A caller with one connection must try a sibling before a lasting slowdown can count as normal.
        let is_only_sample = self.records.values().filter(|of| of.slowest().is_some()).count() == 1
            && self.outliers.health.lookups.are_reported();
        let limit = self.load.slow_after().filter(|_| is_only_sample).unwrap_or(Duration::MAX);
        let slowest = |of: &Record| of.latencies().skip_while(|took| *took > limit).max();
        healthy.filter(|of| of.has_successes() == has_successes).filter_map(slowest).collect()
    }

    /// Returns this host's evidence if it is due to be sent to peers. A bad call is shared at once, unless the siblings
    /// explain it and all have their full weight. Other calls matter only for a reduced weight.
    fn share(&mut self, now: MonoTime) -> Option<Evidence> {
        let total = self.own.total(|_| true);
        let excess = |name: &str| Comparison::of_host(name, &self.own, (Condition::Healthy, total), true).excess();
        self.unshared.retain(|name, is_bad| {
            self.weights.contains_key(name) || *is_bad && (!self.weights.is_empty() || excess(name) > SUSPECT)
        });
        let is_urgent = *self.unshared.values().max()?;
        if self.shared_at.is_some_and(|at| now.since(at) < if is_urgent { SHARE_PAUSE } else { REVIEW_EVERY }) {
            self.has_news = is_urgent;
            return None;
        }
        let mut worst: Vec<_> = self.own.listed.iter().collect();
        let rank = |name: &Instance| (self.unshared.contains_key(name), self.weights.contains_key(name));
        worst.sort_by(|a, b| rank(b.0).cmp(&rank(a.0)).then(b.1.counts.bad().total_cmp(&a.1.counts.bad())));
        let rest = worst.iter().skip(LISTED_MAX).map(|(_, of)| of.counts).sum();
        let listed = worst.into_iter().take(LISTED_MAX).map(|(name, of)| (Instance::clone(name), *of)).collect();
        (self.unshared, self.shared_at) = (BTreeMap::new(), Some(now));
        Some(Evidence { listed, rest, has_queue: self.load.has_grown() })
    }
}

/// The excess of bad calls that is worth sharing. A single bad call exceeds it only on a host that has too few calls to
/// judge by.
const SUSPECT: f64 = 0.25;

/// The lowest floor for which an instance is shown as needed. A lower one returns hardly any calls to it.
const FLOOR_SHOWN: f64 = 0.1;

/// Up to this many failing instances are not an outage of the service. The same number applies to its endpoints.
const FEW: usize = 4;
const RECENT: Duration = Duration::from_secs(10);

const REVIEW_PAUSE: Duration = Duration::from_millis(5);
const REVIEW_EVERY: Duration = Duration::from_secs(1);
const SHARE_PAUSE: Duration = Duration::from_millis(250);
const FORGOTTEN_AFTER: Duration = Duration::from_secs(120);
