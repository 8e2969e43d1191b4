//! Converts between core and protocol types. It validates input and formats output, but decides nothing.

use std::sync::Arc;
use std::time::Duration;

use breaker_client::views::LatencyBaseline;
use breaker_client::wire::{
    CallReport, Failure, FailureCode, FallbackRule, Operator, Permit, Reason as WireReason, Recovery, Rejection,
    Response, Retry, ServiceStatus, Standing, WindowStatus,
};

use super::evidence;
use crate::config::Fallback;
use crate::core::breaker::state::{LocalOverride, State, StateKind};
use crate::core::breaker::{Admission, Breaker, Refusal};
use crate::core::name::ServiceName;
use crate::core::outcome::Call;
use crate::core::policy::Rate;
use crate::core::reason::Reason;
use crate::core::registry::{Granted, ReportFate};
use crate::core::services::{ClusterTripView, Rejected, Service, Services, Unserved};
use crate::core::time::MonoTime;
use crate::encoding::{micros, millis, millis_up, reason, state};
use crate::mail::ReportFields;

/// The answer to an acquire that the agent does not keep track of.
pub const UNTRACKED: Permit =
    Permit { id: None, standing: Standing::Untracked, lease_ms: 0, timeout_us: None, slow_us: None, retry: Retry::Yes };

pub fn permit(granted: &Granted, retry: Retry) -> Permit {
    Permit {
        id: Some(granted.permit.as_u64()),
        standing: standing(granted.how),
        lease_ms: millis(granted.lease),
        timeout_us: granted.timeout.map(micros),
        slow_us: granted.slow.map(micros),
        retry,
    }
}

/// The error for an invalid or unknown service name.
pub fn failed(unserved: Unserved) -> Failure {
    match unserved {
        Unserved::Name(error) => failure(FailureCode::InvalidName, error.to_string()),
        Unserved::Unknown => failure(
            FailureCode::UnknownService,
            "the service is not listed in the configuration (unknown_services: refuse)".to_owned(),
        ),
    }
}

pub fn failure(code: FailureCode, text: String) -> Failure {
    Failure { code, text }
}

/// Builds a rejection. It includes the cluster trip that the rejecting service is in, if any.
pub fn rejection(now: MonoTime, services: &Services, rejected: &Rejected) -> Rejection {
    let cluster_trip = services.cluster_trip_view(now, rejected.service.as_str());
    rejection_in(rejected, services.explain(rejected), cluster_trip.as_ref())
}

pub fn rejection_in(rejected: &Rejected, text: String, cluster_trip: Option<&ClusterTripView>) -> Rejection {
    let Refusal { state: kind, reason: why, retry_after } = &rejected.refusal;
    Rejection {
        service: rejected.service.to_string(),
        state: state(*kind),
        reason: WireReason { code: why.code().to_owned(), text },
        evidence: evidence::whose(*kind, cluster_trip),
        retry_after_ms: retry_after.map(millis_up),
        number: cluster_trip.map(|cluster_trip| cluster_trip.participation.number),
        judged: cluster_trip.map(|cluster_trip| evidence::judgement(&cluster_trip.entered_by)),
    }
}

/// The code `pool_full` ends a short wait.
pub fn futile_wait(refusal: &WireReason) -> WireReason {
    let text = format!("calls hang, so waiting ones would take the workers: {}", refusal.text);
    WireReason { code: "pool_full".to_owned(), text }
}

/// Converts a configured fallback to the rule that clients get.
pub fn fallback(written: Option<&Fallback>) -> FallbackRule {
    let names = |services: &[ServiceName]| services.iter().map(ToString::to_string).collect();
    match written {
        None => FallbackRule::Off,
        Some(Fallback::CachedResponse { max_age, max_entries, max_bytes }) => FallbackRule::CachedResponse {
            max_age_ms: millis(*max_age),
            max_entries: *max_entries,
            max_bytes: *max_bytes,
        },
        Some(Fallback::DefaultValue { value }) => FallbackRule::DefaultValue { json: value.to_string() },
        Some(Fallback::DegradedFunction) => FallbackRule::DegradedFunction,
        Some(Fallback::BestService { services }) => FallbackRule::BestService { services: names(services) },
        Some(Fallback::AlternativeServices { services }) => {
            FallbackRule::AlternativeServices { services: names(services) }
        }
        Some(Fallback::FeatureOff) => FallbackRule::FeatureOff,
    }
}

pub fn standing(how: Admission) -> Standing {
    match how {
        Admission::Allowed => Standing::Allowed,
        Admission::WouldReject => Standing::WouldRefuse,
    }
}

pub(crate) fn latency_baseline(services: &Services, name: &str) -> Option<LatencyBaseline> {
    let usual = services.usual_latency(services.view(name)?)?;
    let [p50_us, p90_us, p99_us] = [usual.median, usual.p90, usual.p99].map(micros);
    Some(LatencyBaseline { p50_us, p90_us, p99_us })
}

/// Why calls are limited without a trip: they are overdue, or the service is overloaded.
pub(crate) fn limit(view: &Service) -> Option<Reason> {
    let overload = || view.breaker.reason().filter(|reason| matches!(reason, Reason::Overloaded(_))).cloned();
    view.backlog_reason().or_else(overload).filter(|_| matches!(view.state(), StateKind::Closed | StateKind::Ramping))
}

/// The local status of a service, without the cluster's view.
pub fn service(now: MonoTime, view: &Service) -> ServiceStatus {
    let breaker = &view.breaker;
    let totals = view.totals;
    let asked = breaker.waits_until(now);
    ServiceStatus {
        service: view.name.to_string(),
        state: state(view.state()),
        since_ms: millis(now.since(view.breaker.since())),
        retry_after_ms: breaker.state().open_until().max(asked).map(|until| millis_up(until.since(now))),
        reason: view
            .application_reason(now)
            .or_else(|| limit(view))
            .or_else(|| breaker.degradation(now))
            .as_ref()
            .or(breaker.reason())
            .map(|why| {
                let mut reason = reason(why);
                if asked.is_some() {
                    reason.text = format!("{}; {}", reason.text, Reason::RetryAfter);
                }
                if view.goes_on_for_some() {
                    reason.text.push_str("; calls are still allowed for users whose calls succeed");
                }
                reason
            }),
        operator: breaker.state().local_override().map(|local_override| operator(now, local_override)),
        recovery: recovery(now, view),
        window: window(now, breaker),
        granted: totals.granted,
        rejected: totals.rejected,
        would_refuse: totals.would_reject,
        dropped: totals.dropped,
        in_flight: view.in_flight,
        cluster: None,
        peers: Vec::new(),
    }
}

/// Validates a client's report of a call.
///
/// # Errors
/// If the duration or the kind is invalid.
pub fn call(report: &CallReport) -> Result<Call, Failure> {
    ReportFields::decode(report).validate()
}

/// Parses a service name from a client.
///
/// # Errors
/// If the name is invalid.
pub fn name(text: &str) -> Result<ServiceName, Failure> {
    ServiceName::parse(text).map_err(|error| failed(Unserved::Name(error)))
}

/// Validates the requested page size.
///
/// # Errors
/// If it is out of range.
pub fn page_limit(limit: u32) -> Result<usize, Failure> {
    match usize::try_from(limit) {
        Ok(limit) if (1..=PAGE_MAX).contains(&limit) => Ok(limit),
        _ => Err(failure(FailureCode::InvalidArgument, format!("limit is {limit}, expected 1 to {PAGE_MAX}"))),
    }
}

/// Validates the timeout that a client gives for its call.
///
/// # Errors
/// If it is out of range.
pub fn timeout(timeout_us: Option<u64>) -> Result<Option<Duration>, Failure> {
    match timeout_us.map(Duration::from_micros) {
        Some(timeout) if timeout.is_zero() || timeout > TIMEOUT_MAX => Err(failure(
            FailureCode::InvalidArgument,
            format!("timeout_us is {}, expected 1 us to {TIMEOUT_MAX:?}", timeout.as_micros()),
        )),
        timeout => Ok(timeout),
    }
}

/// Validates the arguments of an operator's override.
///
/// # Errors
/// If the duration or the reason is invalid.
pub fn local_override(
    now: MonoTime,
    uid: u32,
    for_ms: Option<u64>,
    reason: Option<&str>,
) -> Result<LocalOverride, Failure> {
    let invalid = |text: String| failure(FailureCode::InvalidArgument, text);
    let wait = for_ms.map(Duration::from_millis);
    if wait.is_some_and(|wait| wait.is_zero() || wait > OVERRIDE_MAX) {
        return Err(invalid(format!(
            "for_ms is {}, expected 1 to {} (a year)",
            for_ms.unwrap_or(0),
            millis(OVERRIDE_MAX)
        )));
    }
    if reason.is_some_and(|text| text.len() > REASON_MAX || text.chars().any(char::is_control)) {
        return Err(invalid(format!(
            "a reason is limited to {REASON_MAX} bytes and cannot contain control characters"
        )));
    }
    Ok(LocalOverride { uid, reason: reason.map(Arc::from), until: wait.map(|wait| now + wait) })
}

/// Converts the result of an operator's action.
///
/// # Errors
/// If the service is invalid, unknown or cannot be tracked. Nothing was changed.
pub(crate) fn operated(fate: Result<ReportFate, Unserved>) -> Result<Response, Failure> {
    match fate {
        Ok(ReportFate::Counted | ReportFate::Dropped) => Ok(Response::Done),
        Ok(ReportFate::Untracked) => {
            Err(failure(FailureCode::Busy, "the service table is full, and no service is idle".to_owned()))
        }
        Err(unserved) => Err(failed(unserved)),
    }
}

/// The error for a duration given with an instantaneous action.
pub(crate) fn endless() -> Failure {
    let text = "force-close and reset take effect immediately and have no duration: omit for_ms".to_owned();
    failure(FailureCode::InvalidArgument, text)
}

/// The progress of a service's automatic recovery, if it is in one.
pub(crate) fn recovery(now: MonoTime, view: &Service) -> Option<Recovery> {
    let verdict = view.breaker.policy().half_open.verdict;
    if let Some(until) = view.cluster_trip().and(view.breaker.waits_until(now)) {
        return Some(Recovery::Waiting { ms: millis_up(until.since(now)) });
    }
    match view.breaker.state() {
        State::ClusterTrip { open_until: None } => {
            let good = view
                .cluster_trip()
                .map_or(0, |cluster_trip| cluster_trip.probes.good().max(cluster_trip.own.successes));
            Some(Recovery::Probing { good, needed: verdict.probes() })
        }
        State::Open { until } | State::ClusterTrip { open_until: Some(until) } => {
            Some(Recovery::Waiting { ms: millis_up(until.since(now)) })
        }
        State::HalfOpen { probes, .. } => {
            let counts = probes.counts();
            Some(Recovery::Probing { good: counts.total - counts.failed, needed: verdict.probes() })
        }
        State::Ramping(ramp) => {
            let next_ms = millis_up(ramp.next_step().since(now));
            Some(Recovery::Ramping { share_ppm: ramp.allowed_share().ppm(), next_ms })
        }
        State::Closed | State::ForcedOpen(_) | State::Disabled(_) | State::MetricsOnly { .. } => None,
    }
}

pub(crate) fn operator(now: MonoTime, local_override: &LocalOverride) -> Operator {
    Operator {
        uid: local_override.uid,
        reason: local_override.reason.as_deref().map(str::to_owned),
        ends_in_ms: local_override.until.map(|until| millis_up(until.since(now))),
    }
}

/// The counts a breaker judges by.
pub(crate) fn window(now: MonoTime, breaker: &Breaker) -> WindowStatus {
    let tally = breaker.tally(now);
    let counts = tally.counts();
    // In HalfOpen the minimum does not apply.
    let minimum = if breaker.state().kind() == StateKind::HalfOpen { 1 } else { breaker.policy().minimum_throughput };
    let defined = counts.total >= minimum;
    let ppm = |part: u64| if defined { Rate::of(part, counts.total).map(Rate::ppm) } else { None };
    WindowStatus {
        total: counts.total,
        failed: counts.failed,
        slow: counts.slow,
        timeouts: counts.timeouts,
        consecutive_failures: breaker.row(now),
        failure_rate_ppm: ppm(counts.failed),
        slow_rate_ppm: ppm(counts.slow),
        average_us: counts.average().filter(|_| defined).map(micros),
    }
}

/// Largest page size that may be requested. A frame fills up sooner.
const PAGE_MAX: usize = 10_000;

/// Longest call timeout. The permit's lease is as long, and a lost permit should not linger for over an hour.
const TIMEOUT_MAX: Duration = Duration::from_secs(60 * 60);

/// Longest timed override. Anything over a year should have no end time.
const OVERRIDE_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Longest reason an operator can give, in bytes: a little more than a line on a screen.
const REASON_MAX: usize = 200;
