//! Puts a judgement into words: the cause, and whether it is getting better.

use std::collections::BTreeMap;

use breaker_client::text::{brief, brief_us, percent, plural};
use breaker_client::views::Verdict;
use breaker_client::wire::{Operator, Recovery, State};

use super::reports::{ServiceOnHost, sum};
use super::traffic::{self, RECENT, attempted};
use super::trend::{self, Trend};
use super::verdict::{Affected, Judgement, is_read_only};
use crate::core::outage::Symptom;
use crate::history::host_report::{Condition, Trouble};
use crate::history::incidents::Origin;

pub(super) fn cause(affected: &[Affected<'_>]) -> Option<String> {
    let first = affected.first()?;
    let origin = affected.iter().find_map(|of| of.trouble.trigger());
    let kinds = affected.iter().flat_map(|of| &of.trouble.failures).map(|(kind, calls)| (kind.as_str(), *calls));
    let cause = match &first.trouble.condition {
        Condition::Overridden(operator) => return Some(of_override(first.on_host.report.state, operator.as_ref())),
        Condition::Drill(faults) => return Some(format!("drill: {faults}")),
        Condition::AncestorOpen(ancestor) => return Some(format!("parent {ancestor} is open")),
        Condition::Tolerated if first.is_overloaded() => THROTTLING.to_owned(),
        _ if first.is_overloaded() => of_overload(first.trouble.limit()),
        Condition::Saturated => Symptom::Saturated.text().to_owned(),
        Condition::Slow => Symptom::Slow.text().to_owned(),
        Condition::Hanging(_) => Symptom::Hanging.text().to_owned(),
        Condition::Failing if first.on_host.report.state == State::Ramping => of_outage(origin, kinds),
        Condition::Failing | Condition::Tolerated => of_outage(None, kinds),
        Condition::Open | Condition::Ramping => of_outage(first.trouble.limit().or(origin), kinds),
    };
    let dependency = affected.iter().find_map(|of| of.trouble.dependency.as_deref());
    Some(with_dependency(cause, dependency))
}

/// The cause of a past incident, given what began it on each host, the earliest first.
pub(super) fn cause_of_incident<'a>(origins: impl Iterator<Item = &'a Origin> + Clone) -> Option<String> {
    // A trip says more than a symptom, except for an overload. A few later hosts may have seen only the recovery.
    let is_overload = origins.clone().next()?.is_overload()
        || origins.clone().filter(|origin| origin.is_overload()).count() * 2 >= origins.clone().count();
    let is_outage = |origin: &Origin| matches!(origin.symptom(), None | Some(Symptom::Hanging));
    let is_preferred = |origin: &Origin| if is_overload { origin.is_overload() } else { is_outage(origin) };
    let first = origins.clone().min_by_key(|origin| (!is_preferred(origin), origin.symptom()))?;
    if first.is_override() {
        return Some(format!("force-open {}", first.text));
    }
    Some(of_outage(Some(first), origins.filter_map(|origin| Some((origin.kind.as_deref()?, 1)))))
}

pub(super) fn with_dependency(cause: String, dependency: Option<&str>) -> String {
    // Waiting for a dependency does not explain why a service cannot be reached.
    let dependency = dependency.filter(|_| cause != CONNECTION_ERRORS && cause != "dns");
    dependency.into_iter().fold(cause, |cause, dependency| format!("{cause}, caused by {dependency}"))
}

/// Names each kind with at least a quarter of the failures, in a fixed order, so that the text is stable.
fn of_outage<'a>(origin: Option<&Origin>, failures: impl Iterator<Item = (&'a str, u64)>) -> String {
    let mut kinds: BTreeMap<&str, u64> = BTreeMap::new();
    for (kind, calls) in failures {
        let total = kinds.entry(kind).or_default();
        *total = total.saturating_add(calls);
    }
    let least = (sum(kinds.values().copied()) / 4).min(kinds.values().copied().max().unwrap_or(0));
    let kinds: Vec<String> =
        kinds.into_iter().filter(|(_, calls)| *calls >= least).map(|(name, _)| kind(name)).collect();
    match origin.and_then(Origin::symptom) {
        Some(Symptom::Overloaded) if kinds.iter().any(|kind| kind == "HTTP 429" || kind == "throttled calls") => {
            return THROTTLING.to_owned();
        }
        Some(Symptom::Overloaded) => return of_overload(origin),
        Some(Symptom::Failing) | None => {}
        Some(symptom) => return symptom.text().to_owned(),
    }
    match origin.map(|origin| origin.code.as_str()) {
        Some("slow_call_rate" | "average_response_time") => "high latency".to_owned(),
        Some("health_check") => "failed health checks".to_owned(),
        _ if !kinds.is_empty() => kinds.join(", "),
        _ if origin.is_some_and(Origin::is_override_or_expiry) => "half-open after an override".to_owned(),
        _ => origin.and_then(|origin| origin.kind.as_deref()).map_or("failed calls".to_owned(), kind),
    }
}

/// Names an overload, and the failure whose recovery it has followed, as in `overload after timeouts`.
fn of_overload(origin: Option<&Origin>) -> String {
    let outage = origin.and_then(|origin| origin.kind.as_deref()).map(|name| format!(" after {}", kind(name)));
    format!("{}{}", Symptom::Overloaded.text(), outage.unwrap_or_default())
}

fn kind(name: &str) -> String {
    match name {
        "failure" => "failed calls".to_owned(),
        "timeout" => "timeouts".to_owned(),
        "throttled" => "throttled calls".to_owned(),
        "connect" => CONNECTION_ERRORS.to_owned(),
        "http_5xx" => "HTTP 5xx".to_owned(),
        "stream_broken" => "broken streams".to_owned(),
        other if is_read_only(other) => format!("read-only: {other}"),
        other => breaker_client::summary::kind(other),
    }
}

fn of_override(state: State, operator: Option<&Operator>) -> String {
    let action = match state {
        State::Disabled => "disable",
        State::MetricsOnly => "metrics-only",
        _ => "force-open",
    };
    let Some(Operator { uid, reason, .. }) = operator else { return action.to_owned() };
    // The accounts of another host are not known here.
    let user = if *uid == 0 { "root".to_owned() } else { format!("uid {uid}") };
    // A cluster-wide override without a reason has only its origin, in parentheses.
    let reason = reason.as_ref().map(|reason| format!("{} {reason}", if reason.starts_with('(') { "" } else { ":" }));
    format!("{action} by {user}{}", reason.unwrap_or_default())
}

pub(super) fn progress(judgement: &Judgement<'_>, on_hosts: &[ServiceOnHost<'_>]) -> Option<String> {
    let affected = &judgement.affected[..];
    let first = affected.first()?;
    let main = match judgement.verdict {
        Verdict::Down if affected.iter().any(Affected::is_open) => of_down(affected),
        Verdict::Recovering => of_recovering(affected),
        Verdict::Down | Verdict::Degraded => of_degraded(affected, on_hosts),
        Verdict::Overridden | Verdict::Healthy => of_overridden(first),
    };
    let outliers = affected.iter().filter(|of| of.on_host.report.is_outlier).count() as u64;
    let parts = [
        enforcement(affected).filter(|_| judgement.verdict != Verdict::Overridden),
        main,
        (outliers > 0).then(|| plural(outliers, "unhealthy host")),
        later_hosts(affected),
        (judgement.overridden > 0).then(|| format!("overridden on {}", plural(judgement.overridden, "host"))),
    ];
    Some(parts.into_iter().flatten().collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
}

/// Says for how long the other hosts have been affected, if an unhealthy host began the incident.
fn later_hosts(affected: &[Affected<'_>]) -> Option<String> {
    let longest = |is_outlier| {
        let hosts = affected.iter().filter(|host| host.on_host.report.is_outlier == is_outlier);
        hosts.map(|host| host.trouble.since.ago_ms.saturating_add(host.on_host.age_ms)).max()
    };
    let others_ms = longest(false)?;
    (longest(true)? > others_ms).then(|| format!("other hosts affected for {}", brief(others_ms)))
}

/// Describes shadow mode and partial enforcement.
fn enforcement(affected: &[Affected<'_>]) -> Option<String> {
    let shares = || affected.iter().map(|of| of.on_host.report.enforced_ppm);
    let calls = sum(affected.iter().map(|of| of.trouble.unenforced));
    let is_tripped = affected.iter().any(|of| of.trouble.condition == Condition::Open || of.is_ramping());
    let limits = |trouble: &Trouble| trouble.limit().is_some() || matches!(ramp_share(trouble), Some(..1_000_000));
    let is_limited = !is_tripped && affected.iter().any(|of| limits(of.trouble));
    match (shares().min()?, shares().max()?) {
        (_, 0) if is_limited => Some("shadow mode: calls would be limited".to_owned()),
        _ if is_limited => Some("calls are limited".to_owned()),
        _ if !is_tripped => None,
        // The application's own breaker may reject the calls before the agent sees them.
        (_, 0) if calls == 0 => Some("shadow mode: calls would be rejected".to_owned()),
        (_, 0) => Some(format!("shadow mode: would have rejected {}", plural(calls, "call"))),
        (1_000_000.., _) => None,
        _ => Some(format!("partly enforced: would have rejected {}", plural(calls, "more call"))),
    }
}

fn of_down(affected: &[Affected<'_>]) -> Option<String> {
    let open = || affected.iter().filter(|of| of.trouble.condition == Condition::Open);
    let aged = |of: &Affected<'_>, ms: u64| ms.saturating_add(of.on_host.age_ms);
    let idle_ms = open().map(|of| aged(of, of.trouble.idle_ms)).min()?;
    if open().all(Affected::is_idle) {
        // A failure digest does not say for how long.
        let is_known = open().all(|of| of.on_host.report.buckets.is_some());
        let calls = if is_known { format!("no calls for {}", brief(idle_ms)) } else { "no recent calls".to_owned() };
        return Some(format!("{calls}, so no probes"));
    }
    let probing = open().filter_map(|of| match of.trouble.recovery? {
        Recovery::Probing { good, needed } => Some((good, needed)),
        Recovery::Waiting { .. } | Recovery::Ramping { .. } => None,
    });
    let probing = probing.max();
    if let Some((good @ 1.., needed)) = probing {
        return Some(format!("improving: {good} of {needed} probes succeeded"));
    }
    let waits = open().filter_map(|of| match of.trouble.recovery? {
        Recovery::Waiting { ms } => Some(ms.saturating_sub(of.on_host.age_ms)),
        Recovery::Probing { .. } | Recovery::Ramping { .. } => None,
    });
    let is_checked = open().any(|of| of.trouble.origin.as_ref().is_some_and(|origin| origin.code == "health_check"));
    let next = match waits.min().filter(|_| probing.is_none()) {
        Some(1..) if is_checked => "next probe when a health check passes".to_owned(),
        Some(ms @ 1..) => format!("next probe in {}", brief(ms)),
        Some(0) | None => "probing".to_owned(),
    };
    // Failures right after the trip are those of calls that were in flight.
    let is_later = |of: &&Affected<'_>, ms: u64| ms.saturating_add(1_000) < of.trouble.since.ago_ms;
    let failed =
        open().filter_map(|of| of.trouble.last_failure_ms.filter(|ms| is_later(&of, *ms)).map(|ms| aged(of, ms)));
    Some(match failed.min() {
        Some(..RECENT_FAILURE_MS) if probing.is_some() => "probes are failing".to_owned(),
        Some(ms) => format!("last failure {} ago, {next}", brief(ms)),
        None => next,
    })
}

fn of_recovering(affected: &[Affected<'_>]) -> Option<String> {
    let shares: Vec<u64> = affected.iter().filter_map(|of| ramp_share(of.trouble)).collect();
    let mean = sum(shares.iter().copied()).checked_div(shares.len() as u64)?;
    if mean >= 1_000_000 {
        return Some("all calls allowed, closing soon".to_owned());
    }
    // A ramp that stops gaining is an overload.
    Some(format!("{} of calls allowed{}", percent(u32::try_from(mean).ok()), describe(Some(Trend::Improving))))
}

fn ramp_share(trouble: &Trouble) -> Option<u64> {
    match trouble.recovery? {
        Recovery::Ramping { share_ppm, .. } => Some(share_ppm.into()),
        Recovery::Waiting { .. } | Recovery::Probing { .. } => None,
    }
}

fn of_degraded(affected: &[Affected<'_>], on_hosts: &[ServiceOnHost<'_>]) -> Option<String> {
    let open = affected.iter().filter(|of| of.is_open()).count() as u64;
    if open > 0 {
        return Some(format!("open on {}, calls from others succeed", plural(open, "host")));
    }
    let lasted_ms = affected.iter().map(|host| host.trouble.since.ago_ms).max()?;
    let calls = traffic::counts(on_hosts, &RECENT);
    let of_calls = || {
        let share =
            |part: u64| u32::try_from((u128::from(part) * 1_000_000).checked_div(attempted(calls).into())?).ok();
        let text = match (share(calls.failed)?, share(calls.rejected)?) {
            (0, 0) => return None,
            (failed, rejected) if rejected < failed / 10 => format!("{} of calls fail", percent(Some(failed))),
            (0, rejected) => format!("{} of calls rejected", percent(Some(rejected))),
            (failed, rejected) => {
                format!("{} of calls rejected, {} fail", percent(Some(rejected)), percent(Some(failed)))
            }
        };
        Some(text + describe(trend::of_share(on_hosts, lasted_ms, |calls| calls.failed.saturating_add(calls.rejected))))
    };
    let first = affected.first()?;
    match first.trouble.condition {
        _ if first.is_overloaded() => of_calls(),
        Condition::Saturated => of_calls(),
        Condition::Slow => {
            let mean = brief_us(traffic::mean_us(on_hosts, &RECENT)?);
            Some(format!("mean latency {mean}{}", describe(trend::of_latency(on_hosts, lasted_ms))))
        }
        Condition::Hanging(_) => {
            let calls =
                |of: &Affected<'_>| if let Condition::Hanging(calls) = of.trouble.condition { calls } else { 0 };
            let calls = sum(affected.iter().map(calls));
            (calls > 0).then(|| format!("{} still waiting", plural(calls, "call")))
        }
        // Each host needs enough calls of its own to be sure of the end.
        _ if calls.failed == 0 && calls.rejected == 0 && calls.succeeded > 0 => {
            let last = |host: &Affected<'_>| Some(host.trouble.last_failure_ms?.saturating_add(host.on_host.age_ms));
            affected.iter().filter_map(last).min().map(|ms| format!("calls succeed, last failure {} ago", brief(ms)))
        }
        _ if attempted(calls) < RATE_CALLS_MIN => {
            let windows = || on_hosts.iter().map(|of| of.report.window);
            let (calls, failed) = (sum(windows().map(|of| of.0)), sum(windows().map(|of| of.1)));
            Some(format!("{failed} of the last {} failed", plural(calls, "call")))
        }
        _ => of_calls(),
    }
}

fn of_overridden(first: &Affected<'_>) -> Option<String> {
    let effect = if first.on_host.report.state == State::ForcedOpen { "rejected" } else { "allowed" };
    let effect = match first.on_host.report.enforced_ppm {
        0 if first.on_host.report.state == State::ForcedOpen => "shadow mode: all calls would be rejected".to_owned(),
        ppm @ ..1_000_000 if first.on_host.report.state == State::ForcedOpen => {
            format!("{} of calls rejected", percent(Some(ppm)))
        }
        _ => format!("all calls {effect}"),
    };
    match &first.trouble.condition {
        Condition::Overridden(Some(Operator { ends_in_ms: Some(ms), .. })) => {
            Some(format!("{effect}, expires in {}", brief(ms.saturating_sub(first.on_host.age_ms))))
        }
        Condition::Overridden(Some(_)) => Some(format!("{effect}, no expiry")),
        Condition::Overridden(None) => Some(effect),
        _ => None,
    }
}

fn describe(trend: Option<Trend>) -> &'static str {
    match trend {
        Some(Trend::Improving) => ", improving",
        Some(Trend::Steady) => ", steady",
        Some(Trend::Worsening) => ", worsening",
        None => "",
    }
}

/// A failed probe this recent describes the present.
const RECENT_FAILURE_MS: u64 = 10_000;

const THROTTLING: &str = "throttling";
const CONNECTION_ERRORS: &str = "connection errors";

/// With fewer recent calls, counts say more than a share.
const RATE_CALLS_MIN: u64 = 10;
