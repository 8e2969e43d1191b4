//! Weighs one instance by the evidence of all hosts.

use super::evidence::{Counts, Evidence, InstanceEvidence};

/// Why an instance gets less than its share.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Weight {
    /// Relative to a healthy sibling's 1.
    pub weight: f64,
    /// Whether it answers nothing, so that an ordered list leaves it.
    pub is_failing: bool,
    /// The calls that have decided, and the number of hosts that made them.
    pub calls: Counts,
    pub siblings: Counts,
    pub hosts: u32,
}

/// The calls of some hosts to an instance and to its siblings.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Comparison {
    calls: Counts,
    siblings: Counts,
    hosts: u32,
    /// The hosts whose latest call failed, and the sum of their runs.
    failing_hosts: u32,
    run: u32,
}

impl Weight {
    /// What remains of it if only failures and silence count.
    pub fn at_any_speed(self) -> Self {
        if self.is_failing {
            return self;
        }
        let (calls, siblings) = (self.calls.at_any_speed(), self.siblings.at_any_speed());
        Self { weight: self.weight.max(weight_of(calls.excess(siblings))).min(1.0), calls, siblings, ..self }
    }
}

impl Comparison {
    pub(super) fn of_host(instance: &str, evidence: &Evidence, total: Counts, is_in_total: bool) -> Self {
        let InstanceEvidence { counts, run } = evidence.listed.get(instance).copied().unwrap_or_default();
        let hosts = u32::from(counts.calls() > super::evidence::NEGLIGIBLE);
        let run = run.min(FAILING_RUN) * hosts;
        Self {
            calls: counts,
            siblings: if is_in_total { total - counts } else { total },
            hosts,
            failing_hosts: run.min(1),
            run,
        }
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

    /// A few calls, such as a canary's, often miss a rate of bad calls that all instances share. So an instance that has
    /// most of the calls, and still answers, is judged on only as many as its siblings have had.
    pub(super) fn excess(&self) -> f64 {
        let (calls, known) = (self.calls.calls(), self.siblings.calls());
        let is_preferred = calls > PREFERRED_RATIO * known && !self.is_failing();
        let judged = if is_preferred { (known.max(JUDGED_MIN) / calls).min(1.0) } else { 1.0 };
        self.calls.times(judged).excess(self.siblings)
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
        }
    }

    fn without(self, other: Self) -> Self {
        Self {
            calls: self.calls - other.calls,
            siblings: self.siblings - other.siblings,
            hosts: self.hosts - other.hosts,
            failing_hosts: self.failing_hosts - other.failing_hosts,
            run: self.run - other.run,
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

/// Healthy instances with equal shares stay below this ratio of calls.
const PREFERRED_RATIO: f64 = 2.0;

/// Beside untried siblings, this tolerates 7 % of bad calls. A higher rate moves calls to them, which shows their own.
const JUDGED_MIN: f64 = 16.0;

/// Envoy ejects after as many consecutive errors by default.
const FAILING_RUN: u32 = 5;
