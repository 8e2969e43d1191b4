//! The rule behind a reason: what was measured, its limit, and the policy keys that govern it.

use crate::backlog::{QUEUE_RUN, THROTTLED_MIN};
use crate::cluster::quorum::{QUORUM_MIN, quorum};
use crate::judgement::Judgement;
use crate::policy::Rate;
use crate::reason::{Deferral, Overload, RateOf, Reason, many, pool_unit, rate, rounded};
use crate::registry::PERMITS_MAX;
use crate::services::Service;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    pub measured: Option<String>,
    pub limit: Option<String>,
    /// Keys of `circuit_breaker`, the most important first.
    pub keys: Vec<String>,
}

impl Rule {
    fn new(measured: String, limit: String, keys: &[&str]) -> Self {
        Self { measured: Some(measured), limit: Some(limit), ..Self::of_keys(keys) }
    }

    fn deferred(self, by: Deferral) -> Self {
        let (measured, limit) = (self.measured.unwrap_or_default(), self.limit.unwrap_or_default());
        let with = |key| self.keys.iter().map(String::as_str).chain([key]).collect::<Vec<_>>();
        match by {
            Deferral::Silence { lasted, limit } => Self::new(
                format!("no success for {}, and {measured}", rounded(&lasted)),
                format!("{} without a success", rounded(&limit)),
                &[DEGRADED],
            ),
            Deferral::Severity => Self::new(
                measured,
                format!("{limit}, once failures are slow or connections are refused"),
                &with(DEGRADED),
            ),
            Deferral::Run { percent } => {
                Self::new(measured, format!("{limit}, at the tolerated failure rate of {percent} %"), &[DEGRADED])
            }
            Deferral::Sustained(time) => {
                Self::new(measured, format!("{limit} for {}", rounded(&time)), &with("failure_criteria.sustained"))
            }
        }
    }

    fn of_keys(keys: &[&str]) -> Self {
        Self { keys: keys.iter().map(|key| (*key).to_owned()).collect(), ..Self::default() }
    }
}

impl Reason {
    /// The rule by which this reason rejects calls to `service`. `judged` is the cluster's judgement, during a cluster
    /// trip.
    pub fn rule(&self, service: &Service, judged: Option<&Judgement>) -> Rule {
        match self {
            Self::Deferred { condition, by } => condition.rule(service, judged).deferred(*by),
            Self::ConsecutiveFailures { failures, threshold } => Rule::new(
                format!("{} in a row", many(failures, "failure")),
                threshold.to_string(),
                &["failure_threshold"],
            ),
            Self::Unusual { failures, calls, baseline } => Rule::new(
                format!("{failures} of {} failed", many(calls, "call")),
                format!("what chance explains at the baseline failure rate of {baseline}"),
                &["detection"],
            ),
            Self::Rate { of, part, total, threshold } => rate_rule(of, *part, *total, *threshold),
            Self::Count { kind, failures, threshold } => {
                let key =
                    kind.as_ref().map_or("failure_count".to_owned(), |kind| format!("kinds.{}.count", kind.as_str()));
                let measured = format!("{} in the window", many(failures, "failure"));
                Rule::new(measured, threshold.to_string(), &[&format!("failure_criteria.{key}"), WINDOW])
            }
            Self::AverageResponseTime { average, threshold } => Rule::new(
                format!("an average response time of {average:.1?}"),
                format!("{threshold:.1?}"),
                &["failure_criteria.average_response_time", WINDOW],
            ),
            Self::ClusterOpened { .. } | Self::ClusterAdopted { .. } => {
                let (rule, sustained) =
                    (self.cluster_rule(service, judged), service.breaker.policy().conditions.sustained);
                match sustained.filter(|time| !time.is_zero() && matches!(self, Self::ClusterOpened { .. })) {
                    Some(time) => rule.deferred(Deferral::Sustained(time)),
                    None => rule,
                }
            }
            Self::ClusterHastened { .. } => Rule::new(
                self.to_string(),
                "a cluster-wide trip, and two failures at the threshold rate on this host".to_owned(),
                &[AUTHORITY, ERROR_RATE],
            ),
            Self::FleetHastened { failed, calls, .. } => Rule::new(
                format!("{failed} of {} failed", many(calls, "call")),
                "the first few failures, while the service is open in another region".to_owned(),
                &["global"],
            ),
            Self::ChecksFail { .. } => Rule {
                measured: Some(self.to_string()),
                limit: Some("`unhealthy_after` failed checks in a row".to_owned()),
                ..Rule::of_keys(&["health_check.unhealthy_after", "health_check.timeout"])
            },
            Self::Saturated { most } => Rule::new(
                format!("{} in flight on this host", many(most, "call")),
                most.to_string(),
                &["max_concurrent"],
            ),
            Self::RateLimited(limit) => Rule { limit: Some(limit.to_string()), ..Rule::of_keys(&["rate_limit"]) },
            Self::CallsOverdue { calls, after } => Rule {
                measured: Some(format!("{} without an answer after {}", many(calls, "call"), rounded(after))),
                limit: service.backlogs.describe_limit(),
                ..Rule::of_keys(&[ADAPTIVE])
            },
            Self::OverdueOnPeers { hosts, callers } | Self::Overloaded(Overload::Peers { hosts, callers }) => {
                Rule::new(
                    format!("{hosts} of {callers} hosts"),
                    many(&(quorum(*callers as usize) as u64), "host"),
                    &[ADAPTIVE, AUTHORITY],
                )
            }
            Self::PoolFull { held, workers, is_service_pool } => Rule::new(
                format!("calls to this service hold {held} of {workers} {}s", pool_unit(*is_service_pool)),
                format!(
                    "three for each spare {}: {} if no other service or endpoint holds any",
                    pool_unit(*is_service_pool),
                    u64::from(*workers).saturating_sub(1) * 3 / 4 + 1
                ),
                &[ADAPTIVE],
            ),
            Self::Overloaded(Overload::Queue { latency, usual }) => Rule::new(
                format!("a latency of {}", rounded(latency)),
                format!("{QUEUE_RUN} answers in a row that take ever longer, far above the usual {}", rounded(usual)),
                &[ADAPTIVE],
            ),
            Self::Overloaded(Overload::Throttled { share }) => {
                Rule::new(format!("{share} of the calls were throttled"), THROTTLED_MIN.to_string(), &[ADAPTIVE])
            }
            Self::Ramping { share } => Rule {
                measured: service.breaker.reason().map(ToString::to_string),
                limit: Some(format!(
                    "{} % of the calls, rising while the service keeps up",
                    share.ppm().div_ceil(10_000)
                )),
                ..Rule::of_keys(&["ramp"])
            },
            Self::RampFailed => Rule::new(
                "calls failed at the ramp's smallest share".to_owned(),
                "the ramp cannot reduce the traffic further".to_owned(),
                &["ramp"],
            ),
            Self::WaitingTurn => Rule::of_keys(&[ADAPTIVE, "max_concurrent"]),
            Self::Paced(_) => Rule::of_keys(&[ADAPTIVE]),
            Self::PermitsOut => Rule::new(format!("{PERMITS_MAX} permits"), PERMITS_MAX.to_string(), &[]),
            _ => Rule::default(),
        }
    }

    fn cluster_rule(&self, service: &Service, judged: Option<&Judgement>) -> Rule {
        let threshold = if service.breaker.policy().detection.is_some() { "detection" } else { ERROR_RATE };
        match (self, judged) {
            (Self::ClusterOpened { failed: 0, failing_hosts, callers, .. }, _) => Rule::new(
                format!("{failing_hosts} of {callers} hosts tripped on their own calls"),
                many(&judged.map_or(quorum(*callers as usize) as u32, |judged| judged.hosts_needed), "host"),
                &[AUTHORITY, "failure_threshold"],
            ),
            (Self::ClusterOpened { failed, calls, failing_hosts, callers, span, .. }, _) => Rule::new(
                format!("{failed} of {calls} calls failed within {span:?}, on {failing_hosts} of {callers} hosts"),
                match judged {
                    Some(judged) => format!("{} failures on {} hosts", judged.failed_needed, judged.hosts_needed),
                    None => format!("the threshold rate on {} hosts", quorum(*callers as usize)),
                },
                &[threshold, "sliding_window.minimum_throughput", AUTHORITY],
            ),
            (Self::ClusterAdopted { hosts, callers, .. }, _) => Rule::new(
                format!("the breaker is open on {hosts} of {callers} hosts"),
                match quorum(*callers as usize) {
                    QUORUM_MIN => format!("{QUORUM_MIN} hosts, counting this one if its calls fail"),
                    hosts => format!("{hosts} hosts, or {QUORUM_MIN} if this host's calls fail too"),
                },
                &[AUTHORITY],
            ),
            _ => Rule::default(),
        }
    }
}

fn rate_rule(of: &RateOf, part: u64, total: u64, threshold: Rate) -> Rule {
    let (key, related) = match of {
        RateOf::Failures => ("error_rate".to_owned(), WINDOW),
        RateOf::SlowCalls => ("slow_call_rate".to_owned(), "failure_criteria.slow_call_duration"),
        RateOf::Timeouts => ("timeout_rate".to_owned(), WINDOW),
        RateOf::Kind(kind) => (format!("kinds.{}.rate", kind.as_str()), WINDOW),
    };
    Rule::new(
        format!("a {of} of {} ({part} of {total} calls)", rate(&part, &total, &threshold)),
        threshold.to_string(),
        &[&format!("failure_criteria.{key}"), related, "sliding_window.minimum_throughput"],
    )
}

const ERROR_RATE: &str = "failure_criteria.error_rate";
const WINDOW: &str = "sliding_window.size";
const AUTHORITY: &str = "cluster.authority";
const ADAPTIVE: &str = "adaptive_concurrency";
const DEGRADED: &str = "degraded_mode";
