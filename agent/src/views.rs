//! Views of this host or the cluster: the one model behind the reading commands, HTTP and the dashboard.
//!
//! Nothing is sent until somebody looks. A view then asks each live peer for its report (`survey`). All requests share
//! those answers, within a budget (`rounds`). This host's own report is always current. The other modules are pure:
//! they merge the reports in an order that does not depend on the host, so every host shows the same.

mod calls;
pub(crate) mod history;
mod hosts;
mod overrides;
mod pools;
mod rate_limits;
mod reductions;
mod rejecting;
mod reports;
mod rounds;
mod service;
mod services;
mod start;
mod summary;
mod survey;
mod traffic;
mod trend;
mod verdict;
mod wording;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::views::{
    CallsView, HistoryQuery, HistoryView, HostVerdict, HostsView, INCIDENTS_LISTED, Period, ServiceView, ServicesView,
};
use breaker_client::wire::{Failure, FailureCode, Presence, Response, ResponseFrame};
use futures_util::{StreamExt, stream};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::{Instant, timeout};

use crate::core::name::ServiceName;
use crate::history::host_report::{ReportPage, Scope};
use crate::mail::{HistoryRequest, Mail, Roster, ViewMail};
use crate::runner::Runner;
use reports::{HostPages, HostReports};
use rounds::Rounds;
use survey::{ROUND_TIME, Surveyor};

/// Builds views. Clones share their cache and their limits.
#[derive(Clone, Debug)]
pub struct Views {
    surveyor: Surveyor,
    rounds: Arc<Rounds>,
    building: Arc<Semaphore>,
    turns: Arc<Semaphore>,
    pub(crate) runner: Runner,
}

/// How a view gets the reports of peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Peers {
    /// It covers only this host.
    Excluded,
    /// It shares them with other views, within a budget.
    Cached,
    /// It asks for them, and waits this long at most.
    Fresh(Duration),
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
        self.build(Scope::Services, None, Peers::Cached, move |reports| {
            services::view(reports, &filter, limit as usize)
        })
        .await
    }

    pub async fn service(&self, service: &str) -> Result<ServiceView, Failure> {
        let name = parse(service)?;
        let scope = Scope::Service(name.to_string());
        self.build(scope, Some(name.clone()), Peers::Cached, move |reports| service::view(reports, name.as_str())).await
    }

    /// The other names that reject a service's calls now, on this host or on any. `None` if that takes too long.
    pub async fn rejecting(&self, service: &str, cluster: bool) -> Option<BTreeSet<String>> {
        let name = parse(service).ok()?;
        let peers = if cluster { Peers::Fresh(REJECTING_TIME) } else { Peers::Excluded };
        let scope = Scope::Service(name.to_string());
        let names =
            self.build(scope, Some(name.clone()), peers, move |reports| rejecting::names(reports, name.as_str()));
        timeout(REJECTING_TIME * 4, names).await.ok()?.ok()
    }

    /// Who calls a service, from which hosts, and how often.
    pub async fn calls(&self, service: &str) -> Result<CallsView, Failure> {
        let name = parse(service)?;
        let scope = Scope::Service(name.to_string());
        self.build(scope, Some(name.clone()), Peers::Cached, move |reports| calls::view(reports, name.as_str())).await
    }

    pub async fn hosts(&self) -> Result<HostsView, Failure> {
        self.build(Scope::Services, None, Peers::Cached, hosts::view).await
    }

    /// This host's own verdicts of one service and its instances, or of all. It asks no peer.
    pub async fn verdicts(&self, service: Option<&str>) -> Result<Vec<HostVerdict>, Failure> {
        let scope = service.map(parse).transpose()?.map_or(Scope::Services, |name| Scope::Service(name.to_string()));
        self.build(scope, None, Peers::Excluded, services::verdicts).await
    }

    /// The last `since_ms` milliseconds of one service or all, for a page that polls.
    pub async fn history(&self, service: Option<&str>, since_ms: u64, cluster: bool) -> Result<HistoryView, Failure> {
        self.build_history(service, since_ms, false, if cluster { Peers::Cached } else { Peers::Excluded }).await
    }

    /// The history as of now, for a command.
    pub async fn full_history(&self, query: &HistoryQuery) -> Result<HistoryView, Failure> {
        let peers = if query.cluster { Peers::Fresh(ROUND_TIME) } else { Peers::Excluded };
        self.build_history(query.service.as_deref(), query.since_ms, query.itemize, peers).await
    }

    /// Waits briefly until peers have this host's recent incidents.
    pub async fn hand_over(&self) {
        timeout(HANDOVER_TIME, self.surveyor.ask(|answer| ViewMail::HandOver { answer })).await.ok();
    }

    /// Answers the binary protocol's requests for the cluster's history, until the driver stops.
    pub async fn serve_history(self, mut requests: mpsc::Receiver<HistoryRequest>) {
        let requests = stream::poll_fn(|context| requests.poll_recv(context));
        requests.for_each_concurrent(HISTORY_REQUESTS_MAX, |request| self.answer(request)).await;
    }

    async fn answer(&self, HistoryRequest { kind, service, connection, id }: HistoryRequest) {
        let service = service.as_ref().map(ServiceName::as_str);
        let view = self.build_history(service, 0, false, Peers::Fresh(HISTORY_REQUEST_TIME)).await;
        let response = view.map_or_else(Response::Failed, |view| kind.response(view.incidents_page(), view.stretches));
        self.surveyor.send(ViewMail::Reply { connection, frame: Box::new(ResponseFrame { id, response }) }).await;
    }

    /// Each host first sends its own latest incidents. If that fills the list, the hosts may have left out different
    /// ones, so a second round asks all of them about the same services. Itemized totals need that round too.
    async fn build_history(
        &self,
        service: Option<&str>,
        since_ms: u64,
        itemize: bool,
        peers: Peers,
    ) -> Result<HistoryView, Failure> {
        let (service, period) = (service.map(parse).transpose()?.map(|name| name.to_string()), Period::of(since_ms));
        let build = |listed: Vec<String>| {
            let scope = Scope::History { service: service.clone(), period, itemized: listed.clone() };
            self.build(scope, None, peers, move |reports| history::view(reports, period, &listed))
        };
        let began = Instant::now();
        let first = build(Vec::new()).await?;
        let has_time = !matches!(peers, Peers::Fresh(within) if began.elapsed() > within / 2);
        let may_lack_hosts = first.incidents.len() == INCIDENTS_LISTED && first.coverage.answered > 1 && has_time;
        if first.incidents.is_empty() || !itemize && !may_lack_hosts {
            return Ok(first);
        }
        let second = build(first.services_with_incidents()).await?;
        Ok(if itemize {
            HistoryView { departed: first.departed, restarted: first.restarted, ..second }
        } else if second.coverage.answered >= first.coverage.answered {
            HistoryView { incidents: second.incidents, ..first }
        } else {
            first
        })
    }

    /// Gathers the reports and merges them on another thread, because thousands of services take milliseconds.
    async fn build<T: Send + 'static>(
        &self,
        scope: Scope,
        service: Option<ServiceName>,
        peers: Peers,
        merge: impl FnOnce(&HostReports<'_>) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let mut roster = self.surveyor.ask(|answer| ViewMail::Roster { answer }).await.ok_or_else(stopping)?;
        roster.hosts.retain(|host| peers != Peers::Excluded || host.presence == Presence::Myself);
        let listed_at = Instant::now();
        let round = match peers {
            Peers::Excluded => Arc::default(),
            Peers::Cached => self.rounds.latest(&self.surveyor, &scope, &roster).await,
            Peers::Fresh(within) => Arc::new(self.surveyor.round(&scope, &roster, within).await),
        };

        let _building = self.building.acquire().await.map_err(|_closed| stopping())?;
        let live = roster.hosts.iter().filter(|host| host.presence == Presence::Live);
        let unknown = live.filter(|host| round.reports.get(&host.id).is_none_or(|report| !report.is_complete));
        let hosts: BTreeSet<_> = unknown.map(|host| host.id.clone()).collect();
        let digests = if hosts.is_empty() || matches!(scope, Scope::History { .. }) {
            Vec::new()
        } else {
            self.surveyor.ask(|answer| ViewMail::Digests { hosts, service, answer }).await.ok_or_else(stopping)?
        };
        let mut own = self.surveyor.own(&scope).await.ok_or_else(stopping)?;
        if peers == Peers::Excluded {
            own.drop_copies();
        }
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

/// The verdicts that follow from one page of this host's report.
pub(crate) fn own_verdicts(roster: &Roster, page: &ReportPage) -> Vec<HostVerdict> {
    let myself = roster.hosts.iter().take(1).map(|host| HostPages { host, pages: vec![(0, page)], is_complete: true });
    services::verdicts(&HostReports::new(myself.collect(), &[], roster.unix_ms))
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

/// Most requests of the binary protocol that wait for peers, and most that wait behind those. Further ones get only
/// this host's history.
pub const HISTORY_REQUESTS_MAX: usize = 32;

/// How long those wait for peers. A client may give up after a second.
const HISTORY_REQUEST_TIME: Duration = Duration::from_millis(500);

/// How long the answer to an override waits for the peers' reports.
const REJECTING_TIME: Duration = Duration::from_millis(500);

/// The most that a handover adds to a stop.
const HANDOVER_TIME: Duration = Duration::from_millis(400);

#[cfg(test)]
mod tests;
