//! The names that still reject a service's calls after an override.

use std::collections::BTreeSet;

use breaker_client::wire::State;

use super::reports::HostReports;
use crate::history::host_report::{Condition, ServiceReport};

/// The endpoints and parents of a service that reject some of its calls on any host.
pub(super) fn names(reports: &HostReports<'_>, service: &str) -> BTreeSet<String> {
    let all = reports.by_service().into_values().flatten().map(|on_host| on_host.report);
    let names = all.filter(|report| report.enforced_ppm > 0).flat_map(|report| {
        let ancestor = match report.trouble.as_ref().map(|trouble| &trouble.condition) {
            Some(Condition::AncestorOpen(ancestor)) => Some(ancestor),
            _ => None,
        };
        rejects(report).then_some(&report.service).into_iter().chain(ancestor)
    });
    names.filter(|name| *name != service).cloned().collect()
}

fn rejects(report: &ServiceReport) -> bool {
    match report.state {
        State::Open | State::HalfOpen | State::Ramping | State::ForcedOpen => true,
        State::Disabled | State::MetricsOnly => false,
        State::Closed => {
            report.trouble.as_ref().is_some_and(|of| of.limit().is_some() || of.condition == Condition::Saturated)
        }
    }
}
