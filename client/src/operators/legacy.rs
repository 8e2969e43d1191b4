//! Fallbacks for agents of earlier releases, which cannot give a verdict, a whole explanation or the whole history.

use super::display::summary::{RECENT_MS, Summary, kind};
use super::queries::{Queries, Selection, Source, empty_if_too_old};
use crate::error::AskError;
use crate::operators::text::{brief, percent};
use crate::operators::views::{HostVerdict, Verdict};
use crate::wire::{Incident, Recovery, State, StatusPage};

impl Summary<'_> {
    /// Derives a verdict from a breaker's status, as the released `explain` function also must. A status does not show hanging
    /// calls or a rarely called service, so this never claims that a service is healthy.
    ///
    /// `incident_ms` is the age of the ongoing incident. The time in the current state restarts with each probe.
    pub(super) fn legacy_verdict(&self, incident_ms: Option<u64>) -> Option<HostVerdict> {
        let status = self.status;
        let tripped_ms = incident_ms.max(Some(status.since_ms));
        let degraded = |progress: &str| {
            let first_ms = || Some(self.details?.first_failure.as_ref()?.ago_ms);
            (Verdict::Degraded, incident_ms.or_else(first_ms), Some(progress.to_owned()))
        };
        let (verdict, lasted_ms, progress) = match status.state {
            State::Open | State::HalfOpen => (Verdict::Down, tripped_ms, recovery(self)),
            State::ForcedOpen | State::Disabled | State::MetricsOnly => {
                (Verdict::Overridden, Some(status.since_ms), self.expiry())
            }
            _ if self.is_limited() => (Verdict::Degraded, incident_ms, recovery(self)),
            _ if status.is_degraded() => degraded("tolerating failures"),
            State::Ramping => (Verdict::Recovering, tripped_ms, recovery(self)),
            State::Closed if status.window.failure_rate_ppm >= Some(DEGRADED_PPM) => degraded("not tripped"),
            State::Closed => return None,
        };
        let last = self.last_failure().filter(|last| last.last_ms <= lasted_ms.unwrap_or(0).saturating_add(RECENT_MS));
        let enforcement = self.enforcement().filter(|_| self.is_restricting());
        let progress = enforcement.into_iter().chain(progress).reduce(|first, second| format!("{first}; {second}"));
        let cause = last.map(|last| kind(&last.kind));
        Some(HostVerdict {
            service: status.service.clone(),
            verdict,
            lasted_ms,
            cause,
            progress,
            ..HostVerdict::default()
        })
    }
}

impl<S: Source> Queries<S> {
    /// The incidents from which a verdict takes its age. Sends no request while all breakers are closed.
    pub(super) async fn ongoing_incidents(
        &self,
        page: &StatusPage,
        which: Selection<'_>,
    ) -> Result<Vec<Incident>, AskError> {
        if page.services.iter().all(|service| service.state == State::Closed) {
            return Ok(Vec::new());
        }
        let reports = empty_if_too_old(self.incidents(which.service().as_deref(), false).await)?.incidents;
        Ok(reports.into_iter().map(|report| report.incident).filter(|incident| incident.lasted_ms.is_none()).collect())
    }
}

#[cfg(feature = "_internal")]
impl crate::Client {
    /// Assembles the history view from several answers.
    pub(super) async fn legacy_history(
        &self,
        query: super::views::HistoryQuery,
    ) -> Result<super::views::HistoryView, AskError> {
        use super::admin::Reach;
        use super::views::{
            Coverage, HistoryQuery, HistoryView, IncidentSummary, Period, ServiceTotals, Step, ViewRequest,
        };

        let HistoryQuery { service, since_ms, cluster, itemize } = query;
        let (period, reach) = (Period::of(since_ms), if cluster { Reach::Cluster } else { Reach::Host });
        let page = self.history(service.as_deref(), reach).await?;
        let request = ViewRequest::History { service: service.clone(), since_ms, cluster };
        let mut view: HistoryView = self.view(&request).await?.unwrap_or_default();
        // That view lacks the hosts whose release has none.
        if view.coverage.answered != page.answered {
            let bare = |report| IncidentSummary {
                report,
                cause: None,
                is_override: false,
                is_end_unknown: false,
                is_overload: false,
                would_reject: 0,
                shadow: None,
                outage: None,
            };
            view.incidents = self.incidents(service.as_deref(), reach).await?.incidents.into_iter().map(bare).collect();
            view.coverage = Coverage { hosts: page.hosts, answered: page.answered, ..Coverage::default() };
        }
        // These agents time an incident from its trip.
        for incident in view.incidents.iter_mut().map(|summary| &mut summary.report.incident) {
            let noticed_ms = incident.noticed_ms.unwrap_or(0);
            incident.ago_ms = incident.ago_ms.saturating_add(noticed_ms);
            incident.lasted_ms = incident.lasted_ms.map(|lasted_ms| lasted_ms.saturating_add(noticed_ms));
        }
        view.steps.resize(period.steps as usize, Step::default());
        for (ago, step) in (0..).zip(view.steps.iter_mut().rev()) {
            step.figures = period.total(page.stretches.iter().copied().filter(|stretch| stretch.ago == ago));
        }
        let names = if itemize { view.services_with_incidents() } else { Vec::new() };
        // The agent answers these in turn, so requests that were sent together would miss their deadline.
        for name in &names {
            let page = self.history(Some(name), reach).await?;
            view.itemized.push(ServiceTotals::of_earlier_release(name, period.total(page.stretches), &view.services));
        }
        Ok(HistoryView { step_ms: period.step_ms, stretches: page.stretches, ..view })
    }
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
