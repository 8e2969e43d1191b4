//! Derives a verdict from a breaker's status, for agents of earlier releases and the released `explain` function.
//!
//! A status does not show hanging calls or a rarely called service, so this never claims that a service is healthy.

use super::summary::{RECENT_MS, Summary, kind};
use crate::text::{brief, percent};
use crate::views::{HostVerdict, Verdict};
use crate::wire::{Recovery, State};

/// `incident_ms` is the age of the ongoing incident. The time in the current state restarts with each probe.
pub(crate) fn judge(summary: &Summary<'_>, incident_ms: Option<u64>) -> Option<HostVerdict> {
    let status = summary.status;
    let tripped_ms = incident_ms.max(Some(status.since_ms));
    let degraded = |progress: &str| {
        let first_ms = || Some(summary.details?.first_failure.as_ref()?.ago_ms);
        (Verdict::Degraded, incident_ms.or_else(first_ms), Some(progress.to_owned()))
    };
    let (verdict, lasted_ms, progress) = match status.state {
        State::Open | State::HalfOpen => (Verdict::Down, tripped_ms, recovery(summary)),
        State::ForcedOpen | State::Disabled | State::MetricsOnly => {
            (Verdict::Overridden, Some(status.since_ms), summary.expiry())
        }
        _ if summary.is_limited() => (Verdict::Degraded, incident_ms, recovery(summary)),
        _ if status.is_degraded() => degraded("tolerating failures"),
        State::Ramping => (Verdict::Recovering, tripped_ms, recovery(summary)),
        State::Closed if status.window.failure_rate_ppm >= Some(DEGRADED_PPM) => degraded("not tripped"),
        State::Closed => return None,
    };
    let last = summary.last_failure().filter(|last| last.last_ms <= lasted_ms.unwrap_or(0).saturating_add(RECENT_MS));
    let enforcement = summary.enforcement().filter(|_| summary.is_restricting());
    let progress = enforcement.into_iter().chain(progress).reduce(|first, second| format!("{first}; {second}"));
    let cause = last.map(|last| kind(&last.kind));
    Some(HostVerdict { service: status.service.clone(), verdict, lasted_ms, cause, progress, ..HostVerdict::default() })
}

fn recovery(summary: &Summary<'_>) -> Option<String> {
    let failed = if summary.reason_code() == Some("probe_failed") { "last probe failed, " } else { "" };
    Some(match summary.status.recovery? {
        Recovery::Waiting { ms: 0 } => "the next call is a probe".to_owned(),
        Recovery::Waiting { .. } if summary.status.is_refused_for_its_checks() => {
            "next probe when a health check passes".to_owned()
        }
        Recovery::Waiting { ms } => format!("{failed}next probe in {}", brief(ms)),
        Recovery::Probing { .. } if summary.still_failing().is_some() => match summary.still_failing() {
            // Later probes may have ended without a verdict.
            Some(ms @ 10_000..) => format!("last failure here {} ago, probing", brief(ms)),
            _ => "probes are failing".to_owned(),
        },
        Recovery::Probing { good, needed } => format!("{good} of {needed} probes succeeded"),
        Recovery::Ramping { share_ppm: 1_000_000, next_ms } => {
            format!("all calls allowed, closes in {}", brief(next_ms))
        }
        Recovery::Ramping { share_ppm, .. } => format!("{} of calls allowed", percent(Some(share_ppm))),
    })
}

/// The failure rate from which a closed service is shown as degraded. Chosen by feel: nobody calls a tenth healthy.
const DEGRADED_PPM: u32 = 100_000;
