//! The rate limits in hosts' reports.

use std::collections::BTreeMap;

use breaker_client::views::RateLimitUse;

use super::reports::HostReports;
use crate::core::name::levels;

/// Each limit as the host with the highest use reports it, so that all hosts show the same. Its share is left out.
pub(super) fn by_name(reports: &HostReports<'_>) -> BTreeMap<String, RateLimitUse> {
    let mut all: Vec<_> = reports.pages().flat_map(|(_, _, page)| &page.rate_limits).collect();
    all.sort_by_key(|of| (of.used, of.hosts));
    let mut limits: BTreeMap<_, _> = all.into_iter().map(|of| (of.service.clone(), of.clone())).collect();
    limits.values_mut().for_each(|of| of.share = None);
    limits
}

/// The limits of a service's ancestors, and then its own.
pub(super) fn on_path(limits: &BTreeMap<String, RateLimitUse>, service: &str) -> Vec<RateLimitUse> {
    let mut found: Vec<_> = levels(service).filter_map(|level| limits.get(level).cloned()).collect();
    found.reverse();
    found
}

/// The limits that one host has reported.
pub(super) fn of_host(reports: &HostReports<'_>, node: &str) -> Vec<RateLimitUse> {
    let pages = reports.hosts.iter().filter(|of| of.host.node == node).flat_map(|of| &of.pages);
    pages.flat_map(|(_, page)| page.rate_limits.clone()).collect()
}
