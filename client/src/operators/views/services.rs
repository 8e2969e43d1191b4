//! The views of the present: all services, one service, and the hosts.

use serde::{Deserialize, Serialize};

use super::{Coverage, PoolSummary, RateLimitUse, ReducedInstance, some_of};
use crate::operators::text::{brief, plural};
use crate::wire::{HostProxy, Presence, Quantiles, State};

/// The services of all hosts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ServicesView {
    /// The hosts that it covers.
    pub coverage: Coverage,
    /// Problems of agents and proxies, as sentences.
    pub notices: Vec<String>,
    /// The pools of the fleet; empty if the cluster has no gateway.
    #[serde(default)]
    pub pools: Vec<PoolSummary>,
    /// The number of services with each verdict, regardless of the filter and the limit.
    pub counts: VerdictCounts,
    /// The number of services that match the filter, regardless of the limit.
    pub matching: u64,
    /// The most urgent first. Healthy endpoints are listed only if they match a filter.
    pub services: Vec<ServiceSummary>,
}

/// The condition of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema), schemars(rename = "ClusterVerdict"))]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The breaker is open on most of the hosts that call it, or no call succeeds.
    Down,
    /// Many calls fail or are slow, an instance has a reduced weight, or it is down for only some hosts or endpoints.
    Degraded,
    /// Traffic is ramping up.
    Recovering,
    /// An override or a drill applies.
    Overridden,
    /// None of the above.
    #[default]
    Healthy,
}

/// The number of services with each verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[expect(missing_docs, reason = "each field is named after a verdict")]
pub struct VerdictCounts {
    pub down: u64,
    pub degraded: u64,
    pub recovering: u64,
    pub overridden: u64,
    pub healthy: u64,
}

/// What is wrong with a service, since when, why, and whether it is getting better.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ServiceSummary {
    /// Its full name.
    pub service: String,
    /// Its namespace, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Its condition.
    pub verdict: Verdict,
    /// When that began, in RFC 3339. For a healthy service, the end of a recent incident.
    pub since: Option<String>,
    /// The milliseconds since then.
    pub lasted_ms: Option<u64>,
    /// Whether it may have begun earlier, because an affected host did not answer.
    pub is_since_estimated: bool,
    /// The cause, such as `HTTP 503`.
    pub cause: Option<String>,
    /// Whether it is getting better, such as `45% of calls allowed`.
    pub progress: Option<String>,
    /// Whether it is an endpoint that had trouble, and that is no longer called. Its verdict is then `healthy`.
    #[serde(default)]
    pub is_retired: bool,
    /// Whether an affected host only records what it would have rejected.
    pub is_shadow: bool,
    /// The hosts that have called it in the last five minutes, or are affected.
    pub hosts: u64,
    /// The hosts that are affected.
    pub affected: u64,
    /// The first few of them.
    pub affected_hosts: Vec<String>,
    /// Its current traffic, including that of its endpoints.
    pub rates: Rates,
    /// The mean latency of those calls, in microseconds, if they were timed.
    #[serde(default)]
    pub mean_latency_us: Option<u64>,
    /// Its traffic over time.
    pub traffic: Traffic,
    /// Its instances with a reduced weight, the lowest first and at most 32. Such an instance lists itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reduced_instances: Vec<ReducedInstance>,
    /// The rate limits of its ancestors and its own. With `scope: host`, the use is that of the busiest host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rate_limits: Vec<RateLimitUse>,
}

/// A service's condition by the calls of this host alone.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct HostVerdict {
    /// The service's name.
    pub service: String,
    /// Its condition.
    pub verdict: Verdict,
    /// The milliseconds since that began. For a healthy service, since the end of a recent incident.
    pub lasted_ms: Option<u64>,
    /// The cause, such as `HTTP 503`.
    pub cause: Option<String>,
    /// Whether it is getting better, such as `45% of calls allowed`.
    pub progress: Option<String>,
    /// Whether it is an endpoint that had trouble, and that is no longer called.
    #[serde(default)]
    pub is_retired: bool,
    /// Its instances with a reduced weight, the lowest first and at most 32. Such an instance lists itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reduced_instances: Vec<ReducedInstance>,
    /// All its calls of the last 10 to 15 s, if an instance is sick. The breaker's window then leaves out failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub all_calls: Option<CallCounts>,
}

impl From<ServiceSummary> for HostVerdict {
    fn from(summary: ServiceSummary) -> Self {
        let ServiceSummary { service, verdict, lasted_ms, cause, progress, is_retired, reduced_instances, .. } =
            summary;
        Self { service, verdict, lasted_ms, cause, progress, is_retired, reduced_instances, all_calls: None }
    }
}

/// Calls per second, averaged over the last 5 to 10 seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Rates {
    /// Calls that ended without a failure.
    pub succeeded: f64,
    /// Failures, timeouts and throttled calls.
    pub failed: f64,
    /// Rejected calls.
    pub rejected: f64,
}

/// The calls in consecutive intervals, oldest first. All lists have the same length.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Traffic {
    /// The length of an interval, in milliseconds.
    pub step_ms: u64,
    /// The end of the last interval, in milliseconds since 1970.
    pub until_ms: u64,
    /// Calls that ended without a failure.
    pub succeeded: Vec<u64>,
    /// Failures, timeouts and throttled calls.
    pub failed: Vec<u64>,
    /// Rejected calls.
    pub rejected: Vec<u64>,
}

/// Numbers of calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct CallCounts {
    /// Calls that ended without a failure.
    pub succeeded: u64,
    /// Failures, timeouts and throttled calls.
    pub failed: u64,
    /// Rejected calls.
    pub rejected: u64,
    /// Allowed calls that a fully enforced policy would have rejected.
    pub would_reject: u64,
}

/// One service on all hosts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "_schema", schemars(rename = "ClusterService"))]
pub struct ServiceView {
    /// The hosts that it covers.
    pub coverage: Coverage,
    /// Its summary, with five minutes of traffic.
    pub summary: ServiceSummary,
    /// The reason of the first trip, if it is in an incident.
    pub trip_reason: Option<String>,
    /// For each interval of the traffic, the calls that a fully enforced policy would have rejected.
    pub would_reject: Vec<u64>,
    /// For each interval of the traffic, the mean latency in microseconds.
    pub mean_latency_us: Vec<Option<u64>>,
    /// The calls of the last five minutes, including the current interval.
    pub totals: CallCounts,
    /// The latency of all hosts' calls in the last one to two minutes.
    pub latency: Option<Quantiles>,
    /// The hosts that track it, affected ones first.
    pub hosts: Vec<HostLane>,
    /// Its endpoints, the most urgent first. At most about a hundred of each host are included.
    pub instances: Vec<ServiceSummary>,
    /// The services that call it and have named themselves.
    pub callers: Vec<Caller>,
    /// Its latest events, newest first.
    pub events: Vec<ClusterEvent>,
    /// The pools of the fleet, each with this service if its breaker is not closed there.
    #[serde(default)]
    pub pools: Vec<PoolSummary>,
}

/// A service on one host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct HostLane {
    /// The host.
    pub node: String,
    /// Its zone.
    pub zone: Option<String>,
    /// The state of its breaker.
    pub state: State,
    /// Whether the host counts as affected.
    pub is_affected: bool,
    /// The share of rejections that it enforces, in parts per million, if known.
    pub enforced_ppm: Option<u32>,
    /// Its current traffic, if the host answered.
    pub rates: Option<Rates>,
    /// Its states in the last five minutes, oldest first. The time before the first is unknown.
    pub states: Vec<StateChange>,
    /// The worker pools of its callers, the fullest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<super::WorkerUse>,
    /// The latest periods in which it rejected calls, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rejections: Vec<super::RejectionPeriod>,
    /// The rate limits of the service's ancestors and its own, with this host's shares.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rate_limits: Vec<RateLimitUse>,
}

/// The start of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct StateChange {
    /// The milliseconds since then.
    pub ago_ms: u64,
    /// The state.
    pub state: State,
}

/// A service that calls another.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Caller {
    /// Its name.
    pub service: String,
    /// The number of hosts that it calls from.
    pub hosts: u64,
    /// The milliseconds since its last call.
    pub last_call_ms: u64,
}

/// Something that happened on one or more hosts at about the same time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ClusterEvent {
    /// The milliseconds since the first host had it.
    pub ago_ms: u64,
    /// Its description on that host.
    pub text: String,
    /// The number of hosts.
    pub hosts: u64,
    /// The first few of them.
    pub nodes: Vec<String>,
}

/// The hosts of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct HostsView {
    /// The hosts that answered.
    pub coverage: Coverage,
    /// Those with a problem first, then by name.
    pub hosts: Vec<HostSummary>,
}

/// One host. Optional fields are known only if it answered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct HostSummary {
    /// Its node id.
    pub node: String,
    /// Its zone.
    pub zone: Option<String>,
    /// Whether gossip hears it.
    pub presence: Presence,
    /// Its last contact, if it is silent.
    #[serde(default)]
    pub last_contact: Option<LastContact>,
    /// The version of its agent.
    pub version: Option<String>,
    /// The milliseconds since its agent started.
    pub up_ms: Option<u64>,
    /// The number of services and endpoints that it tracks.
    pub services: Option<u64>,
    /// The traffic of all of them.
    pub rates: Option<Rates>,
    /// The number of services whose trouble affects it.
    pub affected: u64,
    /// The first few of them.
    pub affected_services: Vec<String>,
    /// Its own problems, as sentences.
    pub notices: Vec<String>,
    /// Its proxies.
    pub proxies: Vec<HostProxy>,
}

/// Where and when a host was last heard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct LastContact {
    /// Its gossip address.
    pub address: String,
    /// The milliseconds since its last message.
    pub ago_ms: u64,
}

impl Verdict {
    /// The verdict as a word.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Degraded => "degraded",
            Self::Recovering => "recovering",
            Self::Overridden => "overridden",
            Self::Healthy => "healthy",
        }
    }
}

impl VerdictCounts {
    /// Counts one service.
    pub fn add(&mut self, verdict: Verdict) {
        *match verdict {
            Verdict::Down => &mut self.down,
            Verdict::Degraded => &mut self.degraded,
            Verdict::Recovering => &mut self.recovering,
            Verdict::Overridden => &mut self.overridden,
            Verdict::Healthy => &mut self.healthy,
        } += 1;
    }
}

impl Rates {
    /// All calls per second.
    #[must_use]
    pub fn all(self) -> f64 {
        self.succeeded + self.failed + self.rejected
    }
}

impl ServiceSummary {
    /// Describes the service in sentences.
    #[must_use]
    pub fn sentences(&self) -> Vec<String> {
        let (Some(since), Some(lasted_ms)) = (&self.since, self.lasted_ms) else {
            return vec![format!(
                "{}: {}.",
                self.service,
                if self.hosts == 0 { "no call has ended recently" } else { "healthy" }
            )];
        };
        let Self { service, affected, .. } = self;
        let at_least = if self.is_since_estimated { "at least " } else { "" };
        let (verdict, lasted) = (self.verdict.as_str(), brief(lasted_ms));
        let headline = match self.verdict {
            Verdict::Healthy => format!("{service}: healthy. Its last incident ended {lasted} ago, at {since}."),
            Verdict::Recovering => {
                format!("{service}: recovering; the incident began {at_least}{lasted} ago, at {since}.")
            }
            _ => format!("{service}: {verdict} for {at_least}{lasted}, since {since}."),
        };
        let hosts = (*affected > 0).then(|| {
            let names = some_of(&self.affected_hosts, *affected);
            format!("Affected: {affected} of {} ({names}).", plural(self.hosts, "host"))
        });
        let cause = self.cause.as_ref().map(|cause| format!("Cause: {cause}."));
        let progress = self.progress.as_ref().map(|progress| format!("Now: {progress}."));
        [Some(headline), cause, hosts, progress].into_iter().flatten().collect()
    }
}
