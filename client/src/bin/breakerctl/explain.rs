//! `breakerctl explain SERVICE --at TIME`: the rejections at a past time, on this host and on the others.
//!
//! It reads the agents' records. So it cannot show what a library rejected while its agent was down, or the rejections
//! of up to 30 s before a crash, which the agent had not yet saved.

use std::time::SystemTime;

use breaker_client::commands::Command;
use breaker_client::rejections::{Describer, time};
use breaker_client::views::{
    Coverage, HistoryQuery, IncidentSummary, RecordGap, RejectionPeriod, Rejections, ServiceView, ViewRequest,
};
use breaker_client::{AskError, Client};
use serde::Serialize;

use super::exit::{CliError, Exit};
use super::output::Output;
use super::text::{brief, plural};
use super::when::Window;

/// What is known about the rejections of a service in a window of time.
#[derive(Debug, Serialize)]
struct PastRejections {
    service: String,
    from_ms: u64,
    until_ms: u64,
    coverage: Coverage,
    /// This host's periods in the window, oldest first.
    periods: Vec<RejectionPeriod>,
    /// If there are none, its closest one.
    nearest: Option<RejectionPeriod>,
    complete_since_ms: u64,
    /// A restart of this host's agent in the window.
    gap: Option<RecordGap>,
    /// The other hosts that rejected calls in the window.
    hosts: Vec<HostPeriods>,
    /// The cluster's incidents in the window. They also cover departed hosts and earlier releases.
    incidents: Vec<IncidentSummary>,
}

#[derive(Debug, Serialize)]
struct HostPeriods {
    node: String,
    periods: Vec<RejectionPeriod>,
}

pub(crate) async fn at(client: &Client, service: &str, window: Window, output: &Output) -> Result<Exit, CliError> {
    let own = client.command(&Command::Rejections { service: service.to_owned() }).await?;
    let view: ServiceView = client.view(&ViewRequest::Service { service: service.to_owned() }).await?;
    let incidents = incidents(client, service, window).await?;
    let past = PastRejections::new(window, own, view, incidents);
    output.answer(|screen| past.sentences().iter().map(|text| screen.sentence(text)).collect(), &past)?;
    Ok(Exit::Ok)
}

async fn incidents(client: &Client, service: &str, window: Window) -> Result<Vec<IncidentSummary>, AskError> {
    let mut incidents = client.history_view(&HistoryQuery::new(Some(service), true)).await?.incidents;
    let now_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64);
    incidents.retain(|summary| {
        let incident = &summary.report.incident;
        let began_ms = now_ms.saturating_sub(incident.ago_ms);
        began_ms <= window.until_ms && incident.lasted_ms.is_none_or(|lasted_ms| window.from_ms <= began_ms + lasted_ms)
    });
    Ok(incidents)
}

impl PastRejections {
    fn new(window: Window, own: Rejections, view: ServiceView, incidents: Vec<IncidentSummary>) -> Self {
        let Window { from_ms, until_ms } = window;
        let within = |periods: &[RejectionPeriod]| -> Vec<RejectionPeriod> {
            let (from_ms, until_ms) = (from_ms.saturating_sub(REPORT_DELAY_MS), until_ms + REPORT_DELAY_MS);
            periods.iter().rev().filter(|period| period.overlaps(from_ms, until_ms)).cloned().collect()
        };
        let periods = within(&own.periods);
        let distance = |of: &RejectionPeriod| from_ms.saturating_sub(of.last_ms) + of.first_ms.saturating_sub(until_ms);
        let nearest = own.periods.into_iter().min_by_key(distance).filter(|_| periods.is_empty());
        let peers = view.hosts.into_iter().filter(|lane| lane.node != view.coverage.node);
        let peers = peers.map(|lane| HostPeriods { periods: within(&lane.rejections), node: lane.node });
        Self {
            service: view.summary.service,
            from_ms,
            until_ms,
            hosts: peers.filter(|host| !host.periods.is_empty()).collect(),
            coverage: view.coverage,
            periods,
            nearest,
            complete_since_ms: own.complete_since_ms,
            gap: own.gaps.into_iter().find(|gap| gap.from_ms <= until_ms && from_ms <= gap.until_ms),
            incidents,
        }
    }

    fn sentences(&self) -> Vec<String> {
        let Self { service, coverage, .. } = self;
        let (from, until) = (time(self.from_ms), time(self.until_ms));
        let mut sentences = vec![format!("{service} from {from} to {until}, on {}:", coverage.describe())];
        sentences.extend(self.incidents.iter().map(incident));
        let this_host = format!("This host, {},", coverage.node);
        let mut describer = Describer::default();
        sentences.extend(self.periods.iter().flat_map(|of| describer.period(&this_host, of)));
        if let Some(RecordGap { from_ms, until_ms }) = self.gap {
            let (from, until) = (time(from_ms), time(until_ms));
            sentences.push(format!("{this_host} has no record from {from} to {until}, because its agent stopped."));
        } else if self.periods.is_empty() {
            sentences.push(match self.from_ms < self.complete_since_ms {
                true => {
                    format!("{this_host} has no record of that time: it begins at {}.", time(self.complete_since_ms))
                }
                false => format!("{this_host} rejected no call to {service} then."),
            });
        }
        let nearest = self.nearest.as_ref().map(|of| time(of.first_ms));
        sentences.extend(nearest.map(|first| format!("Its nearest rejections began at {first}.")));
        for HostPeriods { node, periods } in self.hosts.iter().take(HOSTS_MAX) {
            sentences.extend(periods.iter().flat_map(|of| describer.period(node, of)));
        }
        let more = self.hosts.len().saturating_sub(HOSTS_MAX) as u64;
        sentences.extend((more > 0).then(|| format!("So did {}.", plural(more, "more host"))));
        let mut rejecting = self.incidents.iter().filter(|summary| summary.report.cost.refused > 0);
        let first_failure = || rejecting.find_map(|summary| summary.report.incident.noticed_by.as_ref());
        let to_ask = self.hosts.first().map(|host| &host.node).or_else(first_failure);
        if let Some(node) = to_ask.filter(|node| **node != coverage.node && self.periods.is_empty()) {
            sentences.push(format!("Each host has its own causes and settings. Run this command on {node}."));
        }
        sentences
    }
}

fn incident(summary: &IncidentSummary) -> String {
    let (incident, cost) = (&summary.report.incident, summary.report.cost);
    let cause = summary.cause.as_ref().map(|cause| format!(" ({cause})")).unwrap_or_default();
    let lasted = incident.lasted_ms.map_or("that is ongoing".to_owned(), |ms| format!("of {}", brief(ms)));
    format!(
        "{} had an incident {lasted} on {}{cause}: {} failed, and {} rejected.",
        incident.service,
        plural(incident.hosts, "host"),
        plural(cost.failed, "call"),
        cost.refused
    )
}

/// Libraries report their rejections up to a second late, and applications log them late too.
const REPORT_DELAY_MS: u64 = 2_000;

const HOSTS_MAX: usize = 5;
