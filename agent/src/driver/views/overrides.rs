//! Describes the overrides that no breaker of this host shows, but that a new host or pool would apply.

use crate::core::cluster::overrides::{ClusterOverride, Command};
use crate::core::name::levels;
use crate::core::time::MonoTime;
use crate::driver::Driver;
use crate::history::host_report::UnappliedOverride;

impl Driver {
    /// Those of one service and its instances, or of all, and how many more there are.
    pub(super) fn unapplied_overrides(&self, now: MonoTime, service: Option<&str>) -> (Vec<UnappliedOverride>, u64) {
        let of_fleet = self.replaced_fleet_overrides(now).into_iter().map(|entry| (entry, true));
        let mut all = of_fleet.chain(self.overrides.unapplied(now).map(|entry| (entry, false))).filter(|(entry, _)| {
            service.is_none_or(|service| levels(entry.service.as_str()).any(|level| level == service))
        });
        let listed = all.by_ref().take(LISTED_MAX).map(|(entry, is_replaced)| describe(&entry, is_replaced)).collect();
        (listed, all.count() as u64)
    }
}

fn describe(entry: &ClusterOverride, is_replaced_in_pool: bool) -> UnappliedOverride {
    let action = match entry.command {
        Command::Disable => "disable",
        Command::MetricsOnly => "metrics-only",
        _ => "force-open",
    };
    let (scope, host) = entry.fleet_host().map_or(("cluster", entry.host.as_str()), |host| ("fleet", host));
    let reason = entry.reason.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default();
    let (service, newcomers) = (entry.service.to_string(), if is_replaced_in_pool { "pools" } else { "hosts" });
    let text = format!(
        "a {scope}-wide {action} from {host}{reason} is still in force, and new {newcomers} will apply it; \
         `force-close --{scope}` ends it"
    );
    UnappliedOverride { service, is_replaced_in_pool, text }
}

const LISTED_MAX: usize = 16;
