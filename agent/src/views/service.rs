//! The view of one service.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::text::percent;
use breaker_client::views::{Caller, ClusterEvent, HostLane, ServiceView, StateChange};
use breaker_client::wire::{Event, Quantiles, ShareChange, State};

use super::overrides::unapplied;
use super::pools::pools;
use super::rate_limits;
use super::reports::{HostReports, ServiceOnHost, first_few};
use super::summary::{Row, rows};
use super::traffic::{self, at};
use super::wording::with_dependency;
use crate::core::calls::durations::Durations;
use crate::history::host_report::{BUCKETS, LISTED_BUCKETS, OutlierChange, ServiceDetail};

/// A host's detail, after its name and the detail's age in milliseconds.
type Details<'a> = BTreeMap<&'a str, (u64, &'a ServiceDetail)>;

pub(super) fn view(reports: &HostReports<'_>, name: &str) -> ServiceView {
    let (mut rows, timeline) = (rows(reports), reports.timeline());
    let own = rows.iter().position(|row| row.summary.service == name);
    let mut own = own.map_or_else(|| Row::of(name, Vec::new(), &[]), |index| rows.remove(index));
    // A name that no host tracks has no row.
    own.summary.rate_limits = rate_limits::on_path(&rate_limits::by_name(reports), name);
    rows.retain(|row| !row.on_hosts.is_empty());
    let overrides =
        unapplied(reports).into_iter().filter(|entry| entry.service == name).map(|entry| entry.text.clone());
    own.summary.progress =
        own.summary.progress.take().into_iter().chain(overrides).reduce(|text, next| format!("{text}; {next}"));
    let details =
        reports.pages().filter_map(|(host, age_ms, page)| Some((host.node.as_str(), (age_ms, page.detail.as_ref()?))));
    let details: Details<'_> = details.collect();
    let mut hosts: Vec<HostLane> = own.on_hosts.iter().map(|on_host| lane(reports, on_host, &own, &details)).collect();
    hosts.sort_by_key(|lane| !lane.is_affected);
    let origin = own
        .judgement
        .affected
        .iter()
        .filter_map(|host| host.trouble.trigger())
        .find(|origin| origin.symptom().is_none());
    ServiceView {
        coverage: reports.coverage(),
        summary: own.summary(timeline, BUCKETS),
        trip_reason: origin.map(|origin| origin.text.clone()),
        would_reject: traffic::column(&own.on_hosts, timeline, BUCKETS, |of, index| at(&of.would_reject, index)),
        mean_latency_us: traffic::latencies(&own.on_hosts, timeline, BUCKETS),
        totals: traffic::counts(&own.on_hosts, &(0..BUCKETS + 1)),
        latency: quantiles(&details),
        hosts,
        instances: rows.iter().take(INSTANCES_MAX).map(|row| row.summary(timeline, LISTED_BUCKETS)).collect(),
        callers: callers(&details),
        events: events(&details, reports.coverage().at_ms),
        pools: pools(reports),
    }
}

fn lane(reports: &HostReports<'_>, on_host: &ServiceOnHost<'_>, row: &Row<'_>, details: &Details<'_>) -> HostLane {
    let ServiceOnHost { host, report, age_ms, .. } = *on_host;
    let aged = |change: &StateChange| StateChange { ago_ms: change.ago_ms.saturating_add(age_ms), ..*change };
    let states = match details.get(host.node.as_str()) {
        Some((_, detail)) => detail.states.iter().map(aged).collect(),
        None => report.trouble.iter().map(|of| StateChange { ago_ms: of.since.ago_ms, state: report.state }).collect(),
    };
    let has_answered = report.buckets.is_some();
    HostLane {
        node: host.node.clone(),
        zone: host.zone.clone(),
        state: report.state,
        is_affected: row.affected.contains(host.node.as_str()),
        enforced_ppm: has_answered.then_some(report.enforced_ppm),
        rates: has_answered.then(|| traffic::rates(&[*on_host])),
        states,
        workers: details.get(host.node.as_str()).map(|(_, detail)| detail.workers.clone()).unwrap_or_default(),
        rejections: details.get(host.node.as_str()).map(|(_, detail)| detail.rejections.clone()).unwrap_or_default(),
        rate_limits: rate_limits::of_host(reports, &host.node),
    }
}

/// Merges the hosts' histograms, because quantiles cannot be averaged.
fn quantiles(details: &Details<'_>) -> Option<Quantiles> {
    let mut all = Durations::default();
    for (us, calls) in details.values().flat_map(|(_, detail)| &detail.latency) {
        all.note(Duration::from_micros(*us), *calls);
    }
    let quantile = |per_mille| u64::try_from(all.quantile(per_mille)?.as_micros()).ok();
    Some(Quantiles { p50_us: quantile(500)?, p95_us: quantile(950)?, p99_us: quantile(990)? })
}

fn callers(details: &Details<'_>) -> Vec<Caller> {
    let mut callers: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for (age_ms, detail) in details.values() {
        for (name, last_ms) in &detail.callers {
            let (hosts, last_call_ms) = callers.entry(name).or_insert((0, u64::MAX));
            (*hosts, *last_call_ms) = (*hosts + 1, last_ms.saturating_add(*age_ms).min(*last_call_ms));
        }
    }
    let caller = |(name, (hosts, last_call_ms)): (&str, _)| Caller { service: name.to_owned(), hosts, last_call_ms };
    callers.into_iter().map(caller).collect()
}

/// Joins the events that several hosts had at about the same time. Newest first.
fn events(details: &Details<'_>, now_ms: u64) -> Vec<ClusterEvent> {
    let mut all = Vec::new();
    for (node, (age_ms, detail)) in details {
        let described = detail.events.iter().rev().filter_map(|(ago_ms, event)| Some((ago_ms, describe(event)?)));
        all.extend(
            described.map(|(ago_ms, (kind, detail))| (ago_ms.saturating_add(*age_ms), *node, kind.to_owned(), detail)),
        );
        for period in detail.rejections.iter().filter(|period| period.is_limit) {
            let why = period.cause.as_ref().map_or(&period.code, |cause| &cause.text);
            all.push((now_ms.saturating_sub(period.first_ms), *node, "rejecting calls".to_owned(), format!(": {why}")));
        }
        for OutlierChange { ago_ms, instance, is_over, text } in detail.outlier_changes.iter().rev() {
            let change = if *is_over { "is no longer" } else { "became" };
            all.push((
                ago_ms.saturating_add(*age_ms),
                *node,
                format!("{instance} {change} an outlier"),
                format!(": {text}"),
            ));
        }
    }
    all.sort_by_key(|(ago_ms, ..)| std::cmp::Reverse(*ago_ms));
    let mut groups: Vec<(u64, String, String, Vec<&str>)> = Vec::new();
    for (ago_ms, node, kind, detail) in all {
        let mut near = groups.iter_mut().rev().take_while(|(first_ms, ..)| first_ms - ago_ms <= TOGETHER_MS);
        match near.find(|(_, of_kind, _, nodes)| *of_kind == kind && !nodes.contains(&node)) {
            Some((.., nodes)) => nodes.push(node),
            None => groups.push((ago_ms, kind, detail, vec![node])),
        }
    }
    let event = |(ago_ms, kind, detail, mut nodes): (u64, String, String, Vec<&str>)| {
        nodes.sort_unstable();
        let (hosts, nodes) = (nodes.len() as u64, first_few(nodes.into_iter()));
        ClusterEvent { ago_ms, text: format!("{kind}{detail}"), hosts, nodes }
    };
    groups.into_iter().rev().take(EVENTS_MAX).map(event).collect()
}

/// The start of an event's text, which is the same on all hosts, and the rest.
fn describe(event: &Event) -> Option<(&'static str, String)> {
    let caused = |text: String, service: &str, cause: &str| with_dependency(text, (cause != service).then_some(cause));
    Some(match event {
        Event::Transition { to, reason, .. } => (entered(*to), format!(": {}", reason.text)),
        Event::Exceeded { reason, .. } => ("would have tripped", format!(": {}", reason.text)),
        Event::Share { share_ppm, why, .. } => {
            let step = match why {
                ShareChange::Borne => "ramp increased",
                ShareChange::Delay => "ramp reduced because of latency",
                ShareChange::Failures => "ramp reduced because of failures",
            };
            (step, format!(": target share {}", percent(Some(*share_ppm))))
        }
        Event::Warning { over: true, .. } => ("back to baseline", String::new()),
        Event::Warning { service, first_cause, failing, .. } => {
            let what = if *failing { "failure rate above baseline" } else { "latency above baseline" };
            (what, caused(String::new(), service, first_cause))
        }
        Event::TooSlow { service, first_cause, exceeded } => {
            ("latency limit exceeded", caused(format!(": {exceeded}"), service, first_cause))
        }
        Event::Deploy { deploy, .. } => {
            ("deploy announced", deploy.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default())
        }
        Event::Opening { .. } | Event::Missed { .. } => return None,
    })
}

fn entered(state: State) -> &'static str {
    match state {
        State::Closed => "closed",
        State::Open => "opened",
        State::HalfOpen => "half-open",
        State::Ramping => "ramping",
        State::ForcedOpen => "forced open",
        State::Disabled => "disabled",
        State::MetricsOnly => "metrics-only",
    }
}

/// Hosts follow each other within moments.
const TOGETHER_MS: u64 = 2_000;

const EVENTS_MAX: usize = 30;

/// The most endpoints in a service's view.
const INSTANCES_MAX: usize = 200;
