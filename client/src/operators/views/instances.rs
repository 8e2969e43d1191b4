//! The instances that a host calls, and those whose weight is reduced.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::operators::text::{brief, percent, plural};

/// An outlier: an instance whose weight has fallen under a half, not by chance, and has not fully returned, or which has
/// not answered since its failures. Shares are in parts per million.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ReducedInstance {
    /// Its service.
    pub service: String,
    /// Its name within that service.
    pub instance: String,
    /// Its weight, relative to a healthy sibling's. It includes the calls that ignore the weights. It returns in full
    /// while the instance gets no calls.
    pub weight_ppm: u32,
    /// Its measured share of the service's recent calls, on the hosts that have reduced its weight.
    pub share_ppm: u32,
    /// The number of those hosts.
    pub hosts: u32,
    /// Whether balancers get the weight. They do not in shadow mode, or under `disable` or `metrics-only`.
    pub is_applied: bool,
    /// Whether it keeps calls because the healthy instances became slower, as they do if they cannot carry the load.
    pub is_needed: bool,
    /// Whether its latest calls have all failed or hung.
    pub is_failing: bool,
    /// Its recent calls since the fault began.
    pub calls: BadCalls,
    /// About how many those are. If it is 0, `calls` includes calls from before the fault.
    #[serde(default)]
    pub fault_calls: u32,
    /// Those of its healthy siblings, if they had any.
    pub siblings: Option<BadCalls>,
    /// The hosts whose calls have decided the weight.
    pub evidence_hosts: u32,
}

/// The shares of calls that count against an instance, in parts per million.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct BadCalls {
    /// Failed calls.
    pub failed_ppm: u32,
    /// Calls that hang, or take much longer than those of healthy instances.
    pub slow_ppm: u32,
}

/// The instances of a service that one host has called in the last two minutes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct CalledInstances {
    /// At most 100, the outliers first, and otherwise by name.
    pub listed: Vec<CalledInstance>,
    /// How many more there are. None of them has more bad calls than a listed one that is no outlier.
    pub omitted: u64,
}

/// One of them. A call counts half as much every ten seconds, and shares are in parts per million.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct CalledInstance {
    /// Its name within the service.
    pub instance: String,
    /// Whether it makes the service degraded.
    pub is_outlier: bool,
    /// Its share of the host's recent calls to the service.
    pub share_ppm: u32,
    /// The weight that is applied, relative to a healthy sibling's.
    pub weight_ppm: u32,
    /// Its recent calls; if it has a fault, those since that began. For an outlier, they can include those of peers.
    pub calls: BadCalls,
    /// The latency of the host's own answers among them, in microseconds. Answers that were reported together count as
    /// the slowest of them.
    pub mean_latency_us: Option<u64>,
    /// The host's failed calls since its latest answer.
    pub failures_in_a_row: u32,
    /// The age of the last of them.
    pub failed_ago_ms: Option<u64>,
    /// How long ago a second attempt overtook a call to it, unless it has answered since.
    pub overtaken_ago_ms: Option<u64>,
    /// Whether an operator has taken it out.
    pub is_forced_open: bool,
}

impl CalledInstance {
    /// Its weight, unless that is full although the instance fails, and would make it look healthy.
    #[must_use]
    pub fn telling_weight_ppm(&self) -> Option<u32> {
        Some(self.weight_ppm).filter(|weight| *weight < FULL_PPM || !self.is_outlier && self.failures_in_a_row == 0)
    }

    /// What is wrong with it, as in `last 2 calls failed, 5s ago`.
    #[must_use]
    pub fn status(&self) -> Option<String> {
        Some(match self.failures_in_a_row {
            _ if self.is_forced_open => "forced open".to_owned(),
            _ if self.is_outlier => "outlier".to_owned(),
            0 => format!("last call was late, {} ago", brief(self.overtaken_ago_ms?)),
            1 => format!("last call failed, {} ago", brief(self.failed_ago_ms?)),
            calls => format!("last {calls} calls failed, {} ago", brief(self.failed_ago_ms?)),
        })
    }
}

impl CalledInstances {
    /// A list that leaves out `omitted` instances.
    #[must_use]
    pub fn new(listed: Vec<CalledInstance>, omitted: u64) -> Self {
        Self { listed, omitted }
    }
}

impl ReducedInstance {
    /// Its name as an endpoint.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}/{}", self.service, self.instance)
    }

    /// Whether its slow calls exceed its siblings' by more than its failed calls do.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        let (own, siblings) = (self.calls, self.siblings.unwrap_or_default());
        own.slow_ppm.saturating_sub(siblings.slow_ppm) > own.failed_ppm.saturating_sub(siblings.failed_ppm)
    }

    /// Its share and its weight, as in `gets 2% of the calls (weight 4%)`.
    #[must_use]
    pub fn effect(&self) -> String {
        let [share, weight] = [self.share_ppm, self.weight_ppm].map(Some).map(percent);
        let hosts = if self.hosts > 1 { format!(" on {} hosts", self.hosts) } else { String::new() };
        let would_be = if self.is_applied { "" } else { "would be " };
        // A weight that has returned for lack of calls says nothing about the instance.
        let weight = if self.weight_ppm < FULL_PPM { format!(" (weight {would_be}{weight})") } else { String::new() };
        format!("gets {share} of the calls{hosts}{weight}")
    }

    /// Why it is an outlier, as in `61% of its recent calls failed, against 0% for its siblings, by the evidence of 1 host`.
    #[must_use]
    pub fn evidence(&self) -> String {
        let has_both = self.is_failing && self.calls.slow_ppm.min(self.calls.failed_ppm) >= NOTABLE_PPM;
        let (verb, share): (_, fn(BadCalls) -> u32) = match (has_both, self.is_slow()) {
            (true, _) => {
                ("failed or were slow", |calls| calls.failed_ppm.saturating_add(calls.slow_ppm).min(1_000_000))
            }
            (false, true) => ("were slow", |calls| calls.slow_ppm),
            (false, false) => ("failed", |calls| calls.failed_ppm),
        };
        let rate = |calls| percent(Some(share(calls)));
        let against = self.siblings.map(|of| format!(", against {} for its siblings", rate(of))).unwrap_or_default();
        let hosts = plural(self.evidence_hosts.into(), "host");
        format!("{} of its recent calls {verb}{against}, by the evidence of {hosts}", rate(self.calls))
    }
}

impl fmt::Display for ReducedInstance {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "{} {}: {}", self.name(), self.effect(), self.evidence())?;
        if self.is_failing {
            write!(to, "; no call to it succeeds now")?;
        }
        if self.is_needed {
            write!(to, "; calls stay spread, because the healthy instances became slower")?;
        }
        Ok(())
    }
}

const FULL_PPM: u32 = 1_000_000;

/// A frozen instance's calls are slow until they time out. Either share alone would understate that fault.
const NOTABLE_PPM: u32 = 100_000;
