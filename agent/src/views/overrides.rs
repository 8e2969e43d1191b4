//! The overrides that can still take effect, although no service's row shows them.

use std::collections::BTreeMap;

use breaker_client::text::plural;

use super::reports::HostReports;
use crate::history::host_report::UnappliedOverride;

/// Those that the pool has replaced, or that none of the answering hosts applies.
pub(super) fn unapplied<'a>(reports: &HostReports<'a>) -> Vec<&'a UnappliedOverride> {
    let mut hosts: BTreeMap<&UnappliedOverride, u64> = BTreeMap::new();
    for entry in reports.pages().flat_map(|(_, _, page)| &page.unapplied) {
        *hosts.entry(entry).or_default() += 1;
    }
    let answered = reports.coverage().answered;
    hosts.retain(|entry, hosts| entry.is_replaced_in_pool || *hosts >= answered);
    hosts.into_keys().collect()
}

pub(super) fn notices(reports: &HostReports<'_>) -> Vec<String> {
    let mut notices: Vec<_> =
        unapplied(reports).iter().map(|entry| format!("{}: {}", entry.service, entry.text)).collect();
    let omitted = reports.pages().map(|(_, _, page)| page.unapplied_omitted).max().unwrap_or(0);
    if omitted > 0 && !notices.is_empty() {
        notices.push(format!("up to {} not listed; each service's view has its own", plural(omitted, "such override")));
    }
    notices
}
