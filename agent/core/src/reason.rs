//! Why a breaker is in the state it is in: a code for programs, a sentence for people, and the figures in it.
//!
//! Every transition and every rejection carries a reason, because an open breaker without an explanation is the first
//! complaint of users of other breakers.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::outcome::Kind;
use super::policy::{Rate, RateLimit};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("{} in a row (limit {threshold})", many(.failures, "failure"))]
    ConsecutiveFailures { failures: u64, threshold: u64 },
    /// The counts cover the calls since they last matched the baseline.
    #[error("{failures} of {} failed (baseline {baseline})", many(.calls, "call"))]
    Unusual { failures: u64, calls: u64, baseline: Rate },
    #[error("{of} {} >= {threshold} ({part} of {total} calls)", rate(.part, .total, .threshold))]
    Rate { of: RateOf, part: u64, total: u64, threshold: Rate },
    /// The failures of this kind, or of all kinds if it is `None`.
    #[error("{}{} in the window (limit {threshold})", many(.failures, "failure"), of_kind(.kind))]
    Count { kind: Option<Kind>, failures: u64, threshold: u64 },
    #[error("average response time {average:.1?} >= {threshold:.1?}")]
    AverageResponseTime { average: Duration, threshold: Duration },
    /// One of the conditions above held, and another rule decided when it tripped. The code is the condition's.
    #[error("{}", .by.describe(.condition))]
    Deferred { condition: Box<Reason>, by: Deferral },
    #[error("recovery timeout expired, probing")]
    RecoveryTimeoutOver,
    #[error("calls are frequent, probing early")]
    ProbingEarly,
    #[error("calls succeed on other hosts, probing early")]
    ProbingAfterPeers,
    #[error("{} succeeded", many(.probes, "probe"))]
    ProbesSucceeded { probes: u64 },
    #[error("no probe failed within max_wait")]
    NoFailures,
    #[error("the service asked callers to wait (Retry-After)")]
    RetryAfter,
    #[error("the wait that the service asked for (Retry-After) is over, probing")]
    RetryAfterOver,
    #[error("tolerating failures: about {percent} % of calls fail; calls are allowed")]
    Degraded { percent: u32 },
    #[error("a probe failed")]
    ProbeFailed,
    #[error("{} in flight (the limit)", many(.out, "probe"))]
    ProbesOut { out: u64 },
    /// The state admits no call without a permit.
    #[error("the agent's permit table is full")]
    PermitsOut,
    #[error("{} in flight (max_concurrent)", many(.most, "call"))]
    Saturated { most: u64 },
    #[error("the limit of {0} is reached (rate_limit)")]
    RateLimited(RateLimit),
    #[error("{} overdue (no answer after {})", many(.calls, "call"), rounded(.after))]
    CallsOverdue { calls: u64, after: Duration },
    #[error("calls are overdue on {hosts} of {callers} hosts")]
    OverdueOnPeers { hosts: u32, callers: u32 },
    #[error("slow calls hold {held} of {workers} {}s, and the rest are reserved", pool_unit(*.is_service_pool))]
    PoolFull { held: u32, workers: u32, is_service_pool: bool },
    #[error("the call has to wait for a worker")]
    PoolWait,
    #[error("permits are scarce, and it is another call's turn")]
    WaitingTurn,
    #[error("jobs are paced, because {0}")]
    Paced(&'static str),
    #[error("an application's own breaker, such as resilience4j's, rejects that application's calls")]
    ApplicationBreaker,
    #[error("{0}")]
    Overloaded(Overload),
    #[error("a probe's outcome was not reported before its lease expired")]
    ProbeLeaseOver,
    #[error("no result in half-open within max_wait")]
    MaxWaitOver,
    #[error("set by an operator{}", by(.0))]
    Operator(Option<Operator>),
    #[error("the override expired")]
    OverrideExpired,
    /// This host reached the judgement itself. If open breakers made the quorum, `failed` is zero.
    #[error(
        "failing on {failing_hosts} of {callers} hosts{} (cluster trip {number})",
        if *.failed == 0 { ", which tripped on their own calls".to_owned() } else { format!(": {} of {} calls failed within {:?}", .failed, .calls, .span) }
    )]
    ClusterOpened { number: u64, failed: u64, calls: u64, failing_hosts: u32, callers: u32, span: Duration },
    #[error("open on {hosts} of {callers} hosts (cluster trip {number})")]
    ClusterAdopted { number: u64, hosts: u32, callers: u32 },
    /// Peer reports lowered the threshold for local calls.
    #[error("{failed} of {calls} calls failed on this host, and {failing_hosts} of {callers} hosts see failures")]
    ClusterHastened { failed: u32, calls: u32, failing_hosts: u32, callers: u32 },
    /// A global service has tripped elsewhere, which lowered the threshold for this pool's calls.
    #[error(
        "{failed} of {calls} calls failed {}, and it is open in {}",
        if *.is_cluster_trip { "in this region" } else { "on this host" },
        many(.pools, "other region")
    )]
    FleetHastened { failed: u64, calls: u64, pools: u32, is_cluster_trip: bool },
    #[error("recovering: {} % of calls are allowed", .share.ppm().div_ceil(10_000))]
    Ramping { share: Rate },
    #[error("at capacity, with at least {} in flight from this host", many(.in_flight, "call"))]
    RampBusy { in_flight: u64 },
    #[error("the ramp is complete")]
    RampOver,
    #[error("the service has cleared the calls of a freeze at its usual speed")]
    Thawed,
    #[error("still failing with almost no traffic")]
    RampFailed,
    #[error("recovering on most hosts (cluster trip {number})")]
    RampAdopted { number: u64 },
    /// No real call has succeeded since.
    #[error("{} in a row from {}", many(.failed, "failed health check"), many(.hosts, "host"))]
    ChecksFail { failed: u32, hosts: u32 },
    #[error("no recent calls on this host, and healthy according to peers or health checks")]
    RecoveredElsewhere,
    #[error("no recent calls on this host, and no recent failures elsewhere")]
    Unused,
    /// The text of the reason from before the agent's restart.
    #[error("{0}")]
    Before(Arc<str>),
    #[error("only probe calls are allowed, one at a time across the cluster (cluster trip {number})")]
    NotOurProbe { number: u64 },
}

/// What ended the wait for a trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deferral {
    /// Failures were tolerated, until no call had succeeded for this long.
    Silence {
        lasted: Duration,
        limit: Duration,
    },
    /// Failures were tolerated, until they became slow or connections were refused.
    Severity,
    /// Failures were tolerated, until a run of them that chance cannot explain at this failure rate.
    Run {
        percent: u32,
    },
    Sustained(Duration),
}

impl Deferral {
    fn describe(self, condition: &Reason) -> String {
        match self {
            Self::Silence { lasted, .. } => format!("no success for {}", rounded(&lasted)),
            Self::Severity => format!("slow failures or refused connections, which are not tolerated: {condition}"),
            Self::Run { percent } => format!("{condition}, too many for the tolerated failure rate of {percent} %"),
            Self::Sustained(time) => format!("{condition}, sustained for {}", rounded(&time)),
        }
    }
}

/// The evidence for a ramp without a trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Overload {
    #[error("overloaded: latency rose from {} to {}", rounded(.usual), rounded(.latency))]
    Queue { latency: Duration, usual: Duration },
    #[error("overloaded: {} % of calls were throttled", .share.ppm() / 10_000)]
    Throttled { share: Rate },
    #[error("overloaded on {hosts} of {callers} hosts")]
    Peers { hosts: u32, callers: u32 },
}

/// The user who performed an action, and the reason given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operator {
    pub uid: u32,
    pub comment: Option<Arc<str>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RateOf {
    Failures,
    SlowCalls,
    Timeouts,
    Kind(Kind),
}

pub(crate) fn pool_unit(is_service_pool: bool) -> &'static str {
    if is_service_pool { "connection" } else { "worker" }
}

impl Reason {
    /// Returns the stable, machine-readable code.
    pub fn code(&self) -> &'static str {
        match self {
            Self::ConsecutiveFailures { .. } => "consecutive_failures",
            Self::Unusual { .. } => "unusual_failures",
            Self::Rate { of: RateOf::Failures, .. } => "failure_rate",
            Self::Rate { of: RateOf::SlowCalls, .. } => "slow_call_rate",
            Self::Rate { of: RateOf::Timeouts, .. } => "timeout_rate",
            Self::Rate { of: RateOf::Kind(_), .. } => "kind_rate",
            Self::Count { kind: None, .. } => "failure_count",
            Self::Count { kind: Some(_), .. } => "kind_count",
            Self::AverageResponseTime { .. } => "average_response_time",
            Self::Deferred { condition, .. } => condition.code(),
            Self::RecoveryTimeoutOver | Self::RetryAfterOver => "recovery_timeout_over",
            Self::ProbingEarly | Self::ProbingAfterPeers => "probing_early",
            Self::ProbesSucceeded { .. } => "probes_succeeded",
            Self::NoFailures => "no_failures",
            Self::RetryAfter => "retry_after",
            Self::Degraded { .. } => "degraded",
            Self::ProbeFailed => "probe_failed",
            Self::ProbesOut { .. } => "probes_out",
            Self::PermitsOut => "permits_out",
            Self::Saturated { .. } => "max_concurrent",
            Self::RateLimited(_) => "rate_limited",
            Self::CallsOverdue { .. } | Self::OverdueOnPeers { .. } => "calls_overdue",
            Self::PoolFull { .. } => "pool_full",
            Self::PoolWait => "pool_wait",
            Self::WaitingTurn | Self::Paced(_) => "waiting_turn",
            Self::ApplicationBreaker => "application_breaker",
            Self::Overloaded(_) => "overloaded",
            Self::ProbeLeaseOver => "probe_lease_over",
            Self::MaxWaitOver => "max_wait_over",
            Self::Operator(_) => "operator",
            Self::OverrideExpired => "operator_hold_over",
            Self::ClusterOpened { .. } => "cluster_opened",
            Self::ClusterAdopted { .. } => "cluster_adopted",
            Self::ClusterHastened { .. } => "cluster_hastened",
            Self::FleetHastened { .. } => "fleet_hastened",
            Self::NotOurProbe { .. } => "not_our_probe",
            Self::Ramping { .. } => "ramping",
            Self::RampBusy { .. } => "ramp_busy",
            Self::RampOver | Self::Thawed => "ramp_over",
            Self::RampFailed => "ramp_failed",
            Self::RampAdopted { .. } => "ramp_adopted",
            Self::ChecksFail { .. } => "health_check",
            Self::RecoveredElsewhere => "recovered_elsewhere",
            Self::Unused => "unused",
            Self::Before(_) => "before_restart",
        }
    }

    /// The condition of a trip, whatever rule has deferred it.
    pub fn condition(&self) -> &Self {
        if let Self::Deferred { condition, .. } = self { condition } else { self }
    }

    /// Whether it rejects calls in any state of the breaker.
    pub fn is_limit(&self) -> bool {
        matches!(
            self,
            Self::Saturated { .. }
                | Self::RateLimited(_)
                | Self::CallsOverdue { .. }
                | Self::OverdueOnPeers { .. }
                | Self::PoolFull { .. }
                | Self::PoolWait
                | Self::WaitingTurn
                | Self::Paced(_)
                | Self::ApplicationBreaker
                | Self::PermitsOut
        )
    }

    /// Whether calls compete for a limited number of permits.
    pub fn is_shortage(&self) -> bool {
        matches!(
            self,
            Self::Ramping { .. }
                | Self::RampBusy { .. }
                | Self::Saturated { .. }
                | Self::RateLimited(_)
                | Self::WaitingTurn
                | Self::Paced(_)
        )
    }

    /// Whether it trips a breaker because calls have failed, and not for their latency or by a health check.
    pub fn follows_failure(&self) -> bool {
        !matches!(
            self.condition(),
            Self::Rate { of: RateOf::SlowCalls, .. }
                | Self::AverageResponseTime { .. }
                | Self::ChecksFail { .. }
                | Self::ProbeLeaseOver
                | Self::RampFailed
        )
    }

    /// Whether it is the policy's limit on consecutive failures or on the overall failure rate, or what replaces them.
    pub fn is_of_failures(&self) -> bool {
        matches!(
            self.condition(),
            Self::ConsecutiveFailures { .. } | Self::Unusual { .. } | Self::Rate { of: RateOf::Failures, .. }
        )
    }
}

impl fmt::Display for RateOf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failures => write!(f, "failure rate"),
            Self::SlowCalls => write!(f, "slow-call rate"),
            Self::Timeouts => write!(f, "timeout rate"),
            Self::Kind(kind) => write!(f, "rate of {}", kind.as_str()),
        }
    }
}

/// `1 probe`, `2 probes`.
pub(crate) fn many<N: Copy + Into<u64>>(count: &N, what: &str) -> String {
    let count = (*count).into();
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

/// The rate in whole tenths of a percent, unless that would show it below the threshold.
pub(crate) fn rate(part: &u64, total: &u64, threshold: &Rate) -> Rate {
    let exact = Rate::of(*part, *total).unwrap_or(Rate::ALL);
    Rate::from_ppm(exact.ppm() / 1_000 * 1_000).filter(|rounded| rounded >= threshold).unwrap_or(exact)
}

pub(crate) fn rounded(time: &Duration) -> String {
    format!("{time:.*?}", usize::from(time.as_secs() > 0))
}

fn of_kind(kind: &Option<Kind>) -> String {
    kind.as_ref().map(|kind| format!(" of kind {}", kind.as_str())).unwrap_or_default()
}

fn by(operator: &Option<Operator>) -> String {
    match operator {
        None => String::new(),
        Some(Operator { uid, comment: None }) => format!(" (uid {uid})"),
        Some(Operator { uid, comment: Some(comment) }) => format!(" (uid {uid}: {comment})"),
    }
}

#[cfg(test)]
mod tests;
