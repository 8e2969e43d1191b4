//! Fetches the history view, or assembles it from the answers of an agent of an earlier release.

use crate::admin::Reach;
use crate::client::Client;
use crate::error::AskError;
use crate::views::{Coverage, HistoryQuery, HistoryView, IncidentSummary, Period, ServiceTotals, Step, ViewRequest};

impl Client {
    /// Returns the history with one request, unless the agent is too old for that.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    #[doc(hidden)]
    pub async fn history_view(&self, query: &HistoryQuery) -> Result<HistoryView, AskError> {
        match self.view(&ViewRequest::FullHistory(query.clone())).await? {
            Some(view) => Ok(view),
            None => self.legacy_history(query.clone()).await,
        }
    }

    async fn legacy_history(&self, query: HistoryQuery) -> Result<HistoryView, AskError> {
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
