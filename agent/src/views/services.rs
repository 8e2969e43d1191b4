//! The view of all services.

use breaker_client::views::{HostVerdict, ServicesView, VerdictCounts};

use super::pools::pools;
use super::reports::HostReports;
use super::summary::{Row, rows};
use super::{hosts, overrides};
use crate::history::host_report::LISTED_BUCKETS;

pub(super) fn view(reports: &HostReports<'_>, filter: &str, limit: usize) -> ServicesView {
    let (rows, timeline, filter) = (rows(reports), reports.timeline(), filter.trim().to_lowercase());
    let mut counts = VerdictCounts::default();
    rows.iter().filter(|row| row.is_listed).for_each(|row| counts.add(row.summary.verdict));
    let matches = |row: &&Row<'_>| {
        if filter.is_empty() { row.is_listed } else { row.summary.service.to_lowercase().contains(&filter) }
    };
    let matching: Vec<&Row<'_>> = rows.iter().filter(|row| !row.on_hosts.is_empty()).filter(matches).collect();
    ServicesView {
        coverage: reports.coverage(),
        notices: [hosts::cluster_notices(reports), overrides::notices(reports)].concat(),
        pools: pools(reports),
        counts,
        matching: matching.len() as u64,
        services: matching.into_iter().take(limit).map(|row| row.summary(timeline, LISTED_BUCKETS)).collect(),
    }
}

/// The verdicts of all services and instances, in order of name.
pub(super) fn verdicts(reports: &HostReports<'_>) -> Vec<HostVerdict> {
    let timeline = reports.timeline();
    let mut verdicts: Vec<HostVerdict> = rows(reports)
        .iter()
        .map(|row| HostVerdict { all_calls: row.all_calls(), ..row.summary(timeline, 0).into() })
        .collect();
    verdicts.sort_by(|a, b| a.service.cmp(&b.service));
    verdicts
}
