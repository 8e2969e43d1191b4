//! The pools of a fleet, as this pool's gateways report them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use breaker_client::views::PoolSummary;

use super::reports::HostReports;

/// For each pool, takes the word of a gateway that reaches it, or else of the one that reached it last.
pub(super) fn pools(reports: &HostReports<'_>) -> Vec<PoolSummary> {
    let mut all: Vec<_> =
        reports.pages().flat_map(|(_, age_ms, page)| page.pools.iter().map(move |of| (age_ms, of))).collect();
    all.sort_by_key(|(_, of)| (Reverse(of.unreachable_ms), of.hosts));
    let best: BTreeMap<_, _> = all.into_iter().map(|(age_ms, of)| (&of.pool, (age_ms, of))).collect();
    let aged = |(age_ms, of): (u64, &PoolSummary)| {
        let mut pool = of.clone();
        let ages = pool.services.iter_mut().map(|service| &mut service.lasted_ms).chain([&mut pool.unreachable_ms]);
        ages.flatten().for_each(|lasted_ms| *lasted_ms = lasted_ms.saturating_add(age_ms));
        pool
    };
    best.into_values().map(aged).collect()
}
