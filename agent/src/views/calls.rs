//! The view of who calls one service.

use std::time::Duration;

use breaker_client::views::{CallsView, HostCalls};

use super::reports::{HostReports, ServiceOnHost};
use super::traffic;
use crate::core::calls::durations::Durations;
use crate::history::host_report::{BUCKET_MS, BUCKETS, Buckets, ServiceDetail};

pub(super) fn view(reports: &HostReports<'_>, name: &str) -> CallsView {
    let (mut services, timeline) = (reports.by_service(), reports.timeline());
    let on_hosts = services.remove(name).unwrap_or_default();
    let details: Vec<_> =
        reports.pages().filter_map(|(host, _, page)| Some((&host.id, page.detail.as_ref()?))).collect();
    let of_host = |on_host: &ServiceOnHost<'_>| {
        let (_, detail) = details.iter().find(|(host, _)| **host == on_host.host.id)?;
        Some(HostCalls {
            node: on_host.host.node.clone(),
            traffic: traffic::series(&[*on_host], timeline, BUCKETS),
            workers: detail.workers.clone(),
            callers: weights(detail),
            is_counted: !detail.caller_calls.is_empty(),
        })
    };
    let mut latency = Durations::default();
    for (us, calls) in details.iter().flat_map(|(_, detail)| &detail.latency) {
        latency.note(Duration::from_micros(*us), *calls);
    }
    let is_called =
        |on_host: &ServiceOnHost<'_>| on_host.report.buckets.as_ref().is_some_and(|it| *it != Buckets::default());
    let called = services.iter().filter(|(_, on_hosts)| on_hosts.iter().any(is_called));
    let instances = called.filter_map(|(instance, _)| instance.strip_prefix(name)?.strip_prefix('/'));
    CallsView {
        coverage: reports.coverage(),
        service: name.to_owned(),
        hosts: on_hosts.iter().filter_map(of_host).collect(),
        mean_latency_us: traffic::latencies(&on_hosts, timeline, BUCKETS),
        latency: latency
            .buckets()
            .map(|(took, calls)| (u64::try_from(took.as_micros()).unwrap_or(u64::MAX), calls))
            .collect(),
        instances: instances.filter(|instance| !instance.contains('/')).map(str::to_owned).collect(),
    }
}

fn weights(detail: &ServiceDetail) -> Vec<(String, u64)> {
    if !detail.caller_calls.is_empty() {
        return detail.caller_calls.clone();
    }
    let recent = detail.callers.iter().filter(|(_, last_call_ms)| *last_call_ms <= BUCKETS as u64 * BUCKET_MS);
    recent.map(|(caller, _)| (caller.clone(), 1)).collect()
}
