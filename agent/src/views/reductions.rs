//! Merges what the hosts say about each instance with a reduced weight, and puts it into words.

use std::collections::BTreeMap;

use breaker_client::text::plural;
use breaker_client::views::ReducedInstance;

use super::reports::{HostReports, ServiceOnHost, sum};
use super::traffic::{self, RECENT};
use crate::history::host_report::Timestamp;

/// One instance on all hosts that have reduced its weight.
pub(super) struct Reduction<'a> {
    pub(super) instance: ReducedInstance,
    pub(super) since: Timestamp,
    pub(super) nodes: Vec<&'a str>,
}

/// The reports of one instance, by host.
type Parts<'a> = BTreeMap<&'a str, (Timestamp, &'a ReducedInstance)>;

/// The reductions by the full name of their instance.
pub(super) fn by_name<'a>(
    reports: &HostReports<'a>,
    services: &BTreeMap<&str, Vec<ServiceOnHost<'_>>>,
) -> BTreeMap<String, Reduction<'a>> {
    let mut all: BTreeMap<String, Parts<'a>> = BTreeMap::new();
    for (host, age_ms, page) in reports.pages() {
        for (since, instance) in &page.reduced {
            let since = Timestamp { ago_ms: since.ago_ms.saturating_add(age_ms), ..*since };
            all.entry(instance.name()).or_default().insert(&host.node, (since, instance));
        }
    }
    all.into_iter().filter_map(|(name, parts)| Some((name, merge(parts, services)?))).collect()
}

/// Hosts that apply the weight speak for those that do not. Each counts by its calls, where the view has them. The
/// host that knows the most calls since the fault began states its size.
fn merge<'a>(mut parts: Parts<'a>, services: &BTreeMap<&str, Vec<ServiceOnHost<'_>>>) -> Option<Reduction<'a>> {
    let (nodes, since) = (parts.keys().copied().collect(), parts.values().map(|(since, _)| *since).min()?);
    let best = parts.values().map(|(_, of)| *of).max_by_key(|of| (of.is_applied, of.fault_calls, of.evidence_hosts))?;
    parts.retain(|_, (_, of)| of.is_applied == best.is_applied);
    let on_hosts = services.get(best.service.as_str()).map_or(&[][..], Vec::as_slice);
    let calls = |node: &str| {
        let index = on_hosts.binary_search_by(|of| of.host.node.as_str().cmp(node));
        index.map_or(0, |index| traffic::attempted(traffic::counts(&[on_hosts[index]], &RECENT))).max(1)
    };
    let mean = |figure: fn(&ReducedInstance) -> u32| {
        let total = sum(parts.iter().map(|(node, (_, of))| calls(node).saturating_mul(figure(of).into())));
        (total / sum(parts.keys().copied().map(calls))).min(1_000_000) as u32
    };
    let instance = ReducedInstance {
        weight_ppm: mean(|of| of.weight_ppm),
        share_ppm: mean(|of| of.share_ppm),
        hosts: parts.len() as u32,
        is_needed: parts.values().any(|(_, of)| of.is_needed),
        ..best.clone()
    };
    Some(Reduction { instance, since, nodes })
}

pub(super) fn cause(instance: &ReducedInstance) -> &'static str {
    if instance.is_slow() { "slow calls" } else { "failed calls" }
}

/// Names the worst of a service's `reduced` instances.
pub(super) fn progress(worst: &ReducedInstance, reduced: u64, in_use: u64) -> String {
    let of_all = format!("{reduced} of {} degraded", plural(in_use.max(reduced), "instance"));
    let spread = if worst.is_needed { ", because the others became slower" } else { "" };
    format!("{of_all}: {} {}{spread}", worst.instance, worst.effect())
}
