//! Cluster views: the one model behind `status --cluster`, `top`, `explain`, HTTP and the dashboard.
//!
//! Nothing is sent until somebody looks. A view then asks each live peer for its report (`survey`). All requests share
//! those answers, within a budget (`rounds`). This host's own report is always current. The other modules are pure:
//! they merge the reports in an order that does not depend on the host, so every host shows the same.

mod history;
mod hosts;
mod pools;
mod reports;
mod rounds;
mod service;
mod services;
mod summary;
mod survey;
mod traffic;
mod verdict;
mod wording;

use std::collections::BTreeSet;
use std::sync::Arc;

use breaker_client::views::{HistoryView, HostsView, Period, ServiceView, ServicesView};
use breaker_client::wire::{Failure, FailureCode, Presence};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::Instant;

use crate::core::name::ServiceName;
use crate::history::host_report::Scope;
use crate::mail::{Mail, ViewMail};
use crate::runner::Runner;
use reports::{HostPages, HostReports};
use rounds::Rounds;
use survey::Surveyor;

/// Builds views. Clones share their cache and their limits.
#[derive(Clone, Debug)]
pub struct Views {
    surveyor: Surveyor,
    rounds: Arc<Rounds>,
    building: Arc<Semaphore>,
    turns: Arc<Semaphore>,
    pub(crate) runner: Runner,
}

impl Views {
    pub fn new(mailbox: &mpsc::Sender<Mail>, runner: Runner) -> Self {
        let [building, turns] = [BUILDING_MAX, TURNS_MAX].map(|permits| Arc::new(Semaphore::new(permits)));
        Self { surveyor: Surveyor::new(mailbox), rounds: Arc::default(), building, turns, runner }
    }

    /// Waits for the right to hold a view in memory. HTTP has limits of its own instead.
    pub async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        self.turns.acquire().await.ok()
    }

    /// At most `limit` of the services whose name contains `filter`.
    pub async fn services(&self, filter: String, limit: u32) -> Result<ServicesView, Failure> {
        if !(1..=LIMIT_MAX).contains(&limit) {
            let text = format!("limit is {limit}, expected 1 to {LIMIT_MAX}");
            return Err(Failure { code: FailureCode::InvalidArgument, text });
        }
        self.build(Scope::Services, None, true, move |reports| services::view(reports, &filter, limit as usize)).await
    }

    pub async fn service(&self, service: &str) -> Result<ServiceView, Failure> {
        let name = parse(service)?;
        let scope = Scope::Service(name.to_string());
        self.build(scope, Some(name.clone()), true, move |reports| service::view(reports, name.as_str())).await
    }

    pub async fn hosts(&self) -> Result<HostsView, Failure> {
        self.build(Scope::Services, None, true, hosts::view).await
    }

    /// The last `since_ms` milliseconds of one service or all, in the cluster or on this host.
    pub async fn history(&self, service: Option<&str>, since_ms: u64, cluster: bool) -> Result<HistoryView, Failure> {
        let (service, period) = (service.map(parse).transpose()?, Period::of(since_ms));
        let scope = Scope::History { service: service.as_ref().map(ToString::to_string), period };
        self.build(scope, service, cluster, move |reports| history::view(reports, period)).await
    }

    /// Gathers the reports and merges them on another thread, because thousands of services take milliseconds.
    async fn build<T: Send + 'static>(
        &self,
        scope: Scope,
        service: Option<ServiceName>,
        cluster: bool,
        merge: impl FnOnce(&HostReports<'_>) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let mut roster = self.surveyor.ask(|answer| ViewMail::Roster { answer }).await.ok_or_else(stopping)?;
        roster.hosts.retain(|host| cluster || host.presence == Presence::Myself);
        let listed_at = Instant::now();
        let round = self.rounds.latest(&self.surveyor, &scope, &roster).await;

        let _building = self.building.acquire().await.map_err(|_closed| stopping())?;
        let live = roster.hosts.iter().filter(|host| host.presence == Presence::Live);
        let unknown = live.filter(|host| round.reports.get(&host.id).is_none_or(|report| !report.is_complete));
        let hosts: BTreeSet<_> = unknown.map(|host| host.id.clone()).collect();
        let digests = if hosts.is_empty() || matches!(scope, Scope::History { .. }) {
            Vec::new()
        } else {
            self.surveyor.ask(|answer| ViewMail::Digests { hosts, service, answer }).await.ok_or_else(stopping)?
        };
        let own = self.surveyor.own(&scope).await.ok_or_else(stopping)?;
        let now = Instant::now();
        roster.unix_ms += u64::try_from(now.duration_since(listed_at).as_millis()).unwrap_or_default();
        let merged = self.runner.run(move || {
            let reports = roster.hosts.iter().map(|host| {
                let report = if host.presence == Presence::Myself { Some(&own) } else { round.reports.get(&host.id) };
                let is_complete = report.is_none_or(|report| report.is_complete);
                HostPages { host, pages: report.map(|report| report.aged(now)).unwrap_or_default(), is_complete }
            });
            Ok(merge(&HostReports::new(reports.collect(), &digests, roster.unix_ms)))
        });
        merged.await.map_err(|_died| stopping())
    }
}

fn parse(service: &str) -> Result<ServiceName, Failure> {
    ServiceName::parse(service).map_err(|error| Failure { code: FailureCode::InvalidName, text: error.to_string() })
}

fn stopping() -> Failure {
    Failure { code: FailureCode::Busy, text: "the agent is overloaded or stopping; retry later".to_owned() }
}

/// Most services in one view: several times what one agent tracks.
pub const LIMIT_MAX: u32 = 50_000;

/// Most views that read from the driver at once. A call waits behind that many pages at most.
const BUILDING_MAX: usize = 2;

const TURNS_MAX: usize = 8;

#[cfg(test)]
mod tests;
