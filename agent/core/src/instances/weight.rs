//! Weighs one instance by the evidence of all hosts.
//!
//! A slow answer is better than none. It therefore never excuses a sibling's failure, and counts only while a sibling
//! answers sooner. So a distant backup gets all calls once the nearby instances fail.
//!
//! If most siblings fail in part, that looks like the service's usual rate. A dead instance then gets a larger trickle,
//! and is out later.

use super::evidence::{Counts, Evidence, InstanceEvidence};

/// The reduced weight of an instance, and the evidence for it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Weight {
    /// Relative to a healthy sibling's 1.
    pub weight: f64,
    /// Whether the instance answers nothing, so that a balancer with an ordered list moves on to the next one.
    pub is_failing: bool,
    /// The calls on which the weight is based: those to the instance, those to its siblings, and the number of hosts
    /// that made them.
    pub calls: Counts,
    pub siblings: Counts,
    pub hosts: u32,
}

/// How well an instance works. Unhealthy instances would excuse each other, so each is compared only with its siblings
/// in the best condition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    #[default]
    Healthy,
    /// It still answers, but gets less than its share, ignores its calls, or lets some of them hang.
    Reduced,
    Failing,
}

/// The calls of some hosts to an instance and to its siblings.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Comparison {
    calls: Counts,
    siblings: Counts,
    /// The condition of those siblings.
    reference: Condition,
    hosts: u32,
    /// The hosts whose latest call failed, and the sum of their runs.
    failing_hosts: u32,
    run: u32,
}

impl Weight {
    /// The weight if slow answers are disregarded, so that only failures and unanswered calls count.
    pub fn at_any_speed(self) -> Self {
        if self.is_failing {
            return self;
        }
        let (calls, siblings) = (self.calls.at_any_speed(), self.siblings.at_any_speed());
        Self { weight: self.weight.max(weight_of(calls.excess(siblings))).min(1.0), calls, siblings, ..self }
    }
}

impl Comparison {
    /// `total` has the host's calls to all instances of the `reference` condition, which may include this one.
    pub(super) fn of_host(
        instance: &str,
        evidence: &Evidence,
        (reference, total): (Condition, Counts),
        is_in_total: bool,
    ) -> Self {
        let InstanceEvidence { counts, run } = evidence.listed.get(instance).copied().unwrap_or_default();
        let hosts = u32::from(counts.calls() > super::evidence::NEGLIGIBLE);
        let run = run.min(FAILING_RUN) * hosts;
        Self {
            calls: counts,
            siblings: if is_in_total { total - counts } else { total },
            reference,
            hosts,
            failing_hosts: run.min(1),
            run,
        }
    }

    /// Whether an instance answers nothing, by this host's calls or by those of all but the peer with the longest run.
    pub(super) fn fails<'e>(instance: &str, own: &'e Evidence, peers: impl Iterator<Item = &'e Evidence>) -> bool {
        let of = |evidence| Self::of_host(instance, evidence, Default::default(), false);
        let (own, peers): (_, Vec<_>) = (of(own), peers.map(of).collect());
        let worst = peers.iter().copied().max_by_key(|peer| peer.run).unwrap_or_default();
        own.is_failing() || peers.into_iter().fold(own, Self::with).without(worst).is_failing()
    }

    /// Returns the worse of this host's own comparison and the cluster's. The latter leaves out the peer with the worst
    /// evidence, so that one host's bad link or lie moves no other host's calls.
    pub(super) fn with_peers(self, peers: &[Self]) -> Self {
        let all = peers.iter().fold(self, |all, peer| all.with(*peer));
        let pooled = peers.iter().map(|peer| all.without(*peer)).min_by(|a, b| a.excess().total_cmp(&b.excess()));
        pooled.filter(|pooled| pooled.excess() >= self.excess()).unwrap_or(self)
    }

    pub(super) fn without_siblings(self) -> Self {
        Self { siblings: Counts::default(), ..self }
    }

    pub(super) fn has_siblings(&self) -> bool {
        self.siblings.calls() > super::evidence::NEGLIGIBLE
    }

    /// The bad calls that the siblings do not explain. Slow answers of siblings excuse no failure. The instance's own
    /// slow answers count only if it has a healthy sibling, which would answer sooner.
    pub(super) fn excess(&self) -> f64 {
        let Self { calls, siblings, .. } = *self;
        let excess = |calls: Counts, siblings: Counts, unseen| calls.excess(siblings.with_unseen(unseen, calls));
        let of_failures = excess(calls.at_any_speed(), siblings.at_any_speed(), UNSEEN);
        match (self.is_failing(), self.reference) {
            (true, Condition::Failing) => calls.excess(siblings),
            (true, _) => excess(calls, siblings.at_any_speed(), Counts { failed: 0.0, ..UNSEEN }),
            (false, Condition::Healthy) => of_failures.max(excess(calls, siblings, UNSEEN)),
            (false, Condition::Reduced) => of_failures,
            (false, Condition::Failing) => 0.0,
        }
    }

    pub(super) fn is_failing(&self) -> bool {
        self.run >= FAILING_RUN && self.failing_hosts * 2 > self.hosts
    }

    /// Returns `None` for an instance that keeps its whole share.
    pub(super) fn weight(&self) -> Option<Weight> {
        let Self { calls, siblings, hosts, .. } = *self;
        let weight = weight_of(self.excess());
        (weight < 1.0).then(|| Weight { weight, is_failing: self.is_failing(), calls, siblings, hosts })
    }

    fn with(self, other: Self) -> Self {
        Self {
            calls: self.calls + other.calls,
            siblings: self.siblings + other.siblings,
            hosts: self.hosts + other.hosts,
            failing_hosts: self.failing_hosts + other.failing_hosts,
            run: self.run + other.run,
            ..self
        }
    }

    fn without(self, other: Self) -> Self {
        Self {
            calls: self.calls - other.calls,
            siblings: self.siblings - other.siblings,
            hosts: self.hosts - other.hosts,
            failing_hosts: self.failing_hosts - other.failing_hosts,
            run: self.run - other.run,
            ..self
        }
    }
}

fn weight_of(excess: f64) -> f64 {
    FACTOR.powf(excess.min(EXCESS_MAX) - EXCESS_FREE)
}

/// Each unexplained bad call after the first multiplies the weight by this.
const FACTOR: f64 = 0.25;
const EXCESS_FREE: f64 = 1.0;

/// More evidence is discarded, so that any fault is forgotten in three half-lives.
pub(super) const EXCESS_MAX: f64 = 8.0;

/// The calls that are assumed for siblings with few calls, such as a canary or a backup. Their few calls may not show a
/// failure rate that all instances share, so they excuse about 15 % of bad calls. But their first failure does not
/// excuse a dead instance.
const UNSEEN: Counts = Counts { good: 15.0, failed: 1.0, slow: 0.0 };

/// The consecutive bad calls after which an instance is failing. Envoy ejects after as many by default.
const FAILING_RUN: u32 = 5;
