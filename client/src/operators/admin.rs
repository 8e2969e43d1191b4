//! Requests outside the call path, for operators, dashboards and the command line.
//!
//! Nothing fails open here: every request returns the agent's answer or an [`AskError`]. Paged answers are fetched in
//! full.

use std::time::Duration;

use crate::client::Client;
use crate::connection::watch::Watch;
use crate::error::AskError;
use crate::operators::display::documents::Applied;
use crate::operators::queries::{Queries, Selection, Source};
use crate::wire::{
    Action, BatchEntry, CallReport, DetailsPage, DrillReport, EventsPage, FallbackUse, Faults, HistoryPage, Hold,
    IncidentsPage, KeyChange, KeysPage, Member, Mesh, PeerDigest, Permit, Pick, Receipt, Rejection, Reloaded, Request,
    Response, ServiceBaseline, ServiceLatency, StatusPage, Verdict, WithPeers,
};

/// An operator's action on one service, such as an override.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The name of the service.
    pub service: String,
    /// The action to apply.
    pub action: Action,
    /// How long the action applies; `None` means until the next action.
    pub lasting: Option<Duration>,
    /// The operator's reason, which is recorded with the action.
    pub reason: Option<String>,
}

/// The hosts that an operator's action or a query applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reach {
    /// This host only.
    #[default]
    Host,
    /// Every host of the cluster. An action also applies to hosts that start later.
    Cluster,
}

impl Client {
    /// The requests that change nothing, for `breakerctl`.
    #[doc(hidden)]
    #[must_use]
    pub fn queries(&self) -> Queries<&Self> {
        Queries(self)
    }

    /// Fetches a cluster view.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    #[cfg(feature = "_internal")]
    #[doc(hidden)]
    pub async fn view<T: serde::de::DeserializeOwned>(
        &self,
        request: &crate::operators::views::ViewRequest,
    ) -> Result<T, AskError> {
        super::fetch::fetch(self.connector(), request, self.deadline()).await
    }

    /// Returns the history with one request.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    #[cfg(feature = "_internal")]
    #[doc(hidden)]
    pub async fn history_view(
        &self,
        query: &super::views::HistoryQuery,
    ) -> Result<super::views::HistoryView, AskError> {
        self.view(&super::views::ViewRequest::FullHistory(query.clone())).await
    }

    /// Exchanges hellos on a connection of its own. Views and commands have no version, so they do not show an old agent.
    ///
    /// # Errors
    /// [`AskError`] if the agent does not welcome this client.
    #[cfg(feature = "_internal")]
    #[doc(hidden)]
    pub async fn check_version(&self) -> Result<(), AskError> {
        let opened = tokio::time::timeout(self.deadline(), self.connector().open()).await;
        opened.unwrap_or(Err(AskError::Late(self.deadline()))).map(drop)
    }

    /// Sends a command.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer, or the agent did not carry it out.
    #[cfg(feature = "_internal")]
    #[doc(hidden)]
    pub async fn command<T: serde::de::DeserializeOwned>(
        &self,
        command: &crate::operators::commands::Command,
    ) -> Result<T, AskError> {
        super::fetch::fetch(self.connector(), command, self.deadline()).await
    }

    /// Returns whether a call would be allowed, without changing any state.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn query(&self, service: &str) -> Result<Verdict, AskError> {
        self.queries().verdict(service).await
    }

    /// Acquires a permit that outlives the connection and this client. Any connection of the same user can report it
    /// with [`Client::report_detached`] until its lease expires.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn acquire_detached(&self, service: &str) -> Result<Result<Permit, Rejection>, AskError> {
        let request =
            Request::Acquire { service: service.to_owned(), timeout_us: None, hold: Hold::Detached, pick: Pick::Agent };
        match self.ask(request).await? {
            Response::Granted(permit) => Ok(Ok(permit)),
            Response::Rejected(rejection) => Ok(Err(rejection)),
            Response::Delayed(delayed) => {
                tokio::time::sleep(Duration::from_micros(delayed.wait_us)).await;
                Ok(delayed.answer)
            }
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// Reports the outcome of a call that has a permit from [`Client::acquire_detached`].
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn report_detached(&self, permit: u64, call: CallReport) -> Result<Receipt, AskError> {
        self.receipt(Request::Report { permit, call }).await
    }

    /// Reports one call that was made without a permit, and waits for the receipt.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn report_unasked_and_wait(&self, service: &str, call: CallReport) -> Result<Receipt, AskError> {
        let entry = BatchEntry { service: service.to_owned(), call, repeat: 1 };
        self.receipt(Request::ReportBatch { entries: vec![entry] }).await
    }

    /// Returns the status of the agent and of one service, if the agent tracks it.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn status_of(&self, service: &str, peers: WithPeers) -> Result<StatusPage, AskError> {
        self.queries().status_of(service, peers).await
    }

    /// Returns the status of the agent and all its services. The agent's own figures come from the first page.
    ///
    /// # Errors
    /// [`AskError`] if any page has no answer.
    pub async fn status(&self, peers: WithPeers) -> Result<StatusPage, AskError> {
        self.queries().status(None, u32::MAX, peers).await
    }

    /// Returns the details that accompany the status, for one service or all.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn details(&self, service: Option<&str>) -> Result<DetailsPage, AskError> {
        self.queries().details(Selection::of(service)).await
    }

    /// Returns the proxies of all hosts, and the health checks of one service or of all unhealthy ones.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn mesh(&self, service: Option<&str>) -> Result<Mesh, AskError> {
        self.queries().mesh(service).await
    }

    /// Returns this host's latencies and warnings, for one service or all.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn latency(&self, service: Option<&str>) -> Result<Vec<ServiceLatency>, AskError> {
        self.queries().latency(Selection::of(service)).await
    }

    /// Returns baselines, exceeded latency limits and deploys in progress, for one service or all.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn baseline(&self, service: Option<&str>) -> Result<Vec<ServiceBaseline>, AskError> {
        self.queries().baselines(Selection::of(service)).await
    }

    /// Returns the reports (failure digests) of all hosts that had problems with a service, including this one, sorted
    /// by name.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn hosts(&self, service: &str) -> Result<Vec<PeerDigest>, AskError> {
        self.queries().hosts(service).await
    }

    /// Returns past events, oldest first, optionally limited to one service and to the period `within`.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn events(&self, service: Option<&str>, within: Option<Duration>) -> Result<EventsPage, AskError> {
        self.queries().events(service, within).await
    }

    /// Returns the cluster members that the agent knows.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn members(&self) -> Result<Vec<Member>, AskError> {
        self.queries().members().await
    }

    /// Carries out an operator's action. Only for root and the agent's own user.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer, or the agent did not do it.
    pub async fn operate(&self, operation: Operation) -> Result<(), AskError> {
        self.operate_on(operation, Reach::Host).await
    }

    /// Carries out an operator's action on this host or on all. Needs the same rights as [`Client::operate`].
    ///
    /// # Errors
    /// [`AskError`] if there is no answer, or the agent did not do it.
    pub async fn operate_on(&self, operation: Operation, reach: Reach) -> Result<(), AskError> {
        self.send_operation(operation, reach).await.map(drop)
    }

    /// Like [`Client::operate_on`], and returns on how many hosts the action is applied and whether it is on disk.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer, or the agent did not do it.
    pub async fn apply(&self, operation: Operation, reach: Reach) -> Result<Applied, AskError> {
        let members = if reach == Reach::Cluster { self.members().await? } else { Vec::new() };
        let unconfirmed = self.send_operation(operation, reach).await?;
        let notices = self.queries().notices_after_command().await;
        Ok(Applied::new(&members, &unconfirmed, &notices))
    }

    /// Like [`Client::apply`] for the whole cluster, whose gateways then forward the action to all other regions of the
    /// fleet. The result counts only the hosts of this region.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer, or the cluster has no gateway.
    pub async fn apply_to_fleet(&self, operation: Operation) -> Result<Applied, AskError> {
        let reason = Some(operation.reason.unwrap_or_default() + crate::wire::FLEET_SUFFIX);
        self.apply(Operation { reason, ..operation }, Reach::Cluster).await
    }

    /// Returns the members that have not confirmed the action.
    async fn send_operation(&self, operation: Operation, reach: Reach) -> Result<Vec<Member>, AskError> {
        let Operation { service, action, lasting, reason } = operation;
        let for_ms = lasting.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        let request = match reach {
            Reach::Host => Request::Operate { service, action, for_ms, reason },
            Reach::Cluster => Request::Order { service, action, for_ms, reason },
        };
        let answer = self.exchange(request, None, self.deadline().saturating_add(COMMAND_WAIT)).await?;
        match answer.response {
            Response::Done => Ok(Vec::new()),
            Response::Members(unconfirmed) => Ok(unconfirmed),
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// Reloads the agent's configuration and returns what changed. Needs the same rights as [`Client::operate`].
    ///
    /// # Errors
    /// [`AskError`] if there is no answer or the configuration is invalid. The previous one then stays in force.
    pub async fn reload(&self) -> Result<Reloaded, AskError> {
        match self.ask(Request::Reload).await? {
            Response::Reloaded(reloaded) => Ok(reloaded),
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// Sets the agent's log filter, in `RUST_LOG` syntax. Needs the same rights as [`Client::operate`].
    ///
    /// # Errors
    /// [`AskError`] if there is no answer or the filter is invalid.
    pub async fn log(&self, filter: &str) -> Result<(), AskError> {
        match self.ask(Request::Log { filter: filter.to_owned() }).await? {
            Response::Done => Ok(()),
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// Returns which hosts have which gossip keys. Needs the same rights as [`Client::operate`].
    ///
    /// # Errors
    /// [`AskError`] if there is no answer, or the agent gossips without keys.
    pub async fn keys(&self) -> Result<KeysPage, AskError> {
        self.keys_page(Request::Keys, self.deadline()).await
    }

    /// Changes the cluster's gossip keys, and returns each host's keys once this host has applied the change. Needs the
    /// same rights as [`Client::operate`].
    ///
    /// # Errors
    /// [`AskError`] if there is no answer or nothing changed. A change that would lock hosts out needs `force`.
    pub async fn change_keys(&self, change: KeyChange, force: bool) -> Result<KeysPage, AskError> {
        self.keys_page(Request::ChangeKeys { change, force }, self.deadline().saturating_add(COMMAND_WAIT)).await
    }

    /// Reports fallback attempts, for programs that implement their own fallbacks.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn report_fallbacks(&self, uses: Vec<FallbackUse>) -> Result<(), AskError> {
        match self.ask(Request::TellFallbacks { uses }).await? {
            Response::Done => Ok(()),
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// Returns the last five weeks of history of one service or all, for the cluster or this host.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn history(&self, service: Option<&str>, reach: Reach) -> Result<HistoryPage, AskError> {
        let request = Request::Past { service: service.map(str::to_owned), cluster: reach == Reach::Cluster };
        match self.ask(request).await? {
            Response::Past(page) => Ok(page),
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// Returns the latest incidents of one service or all, for the cluster or this host.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn incidents(&self, service: Option<&str>, reach: Reach) -> Result<IncidentsPage, AskError> {
        self.queries().incidents(service, reach == Reach::Cluster).await
    }

    /// Starts a drill, which fails calls on purpose. The new drill is first in the returned list. The configuration
    /// must allow drills. Needs the same rights as [`Client::operate`].
    ///
    /// # Errors
    /// [`AskError`] if there is no answer, or no drill has begun.
    pub async fn drill(&self, service: &str, faults: Faults) -> Result<Vec<DrillReport>, AskError> {
        self.drills_page(Request::Drill { service: service.to_owned(), faults }).await
    }

    /// Ends the running drill on all hosts. Needs the same rights as [`Client::operate`].
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn end_drill(&self) -> Result<Vec<DrillReport>, AskError> {
        self.drills_page(Request::EndDrill).await
    }

    /// Returns recent drills, newest first.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer.
    pub async fn drills(&self) -> Result<Vec<DrillReport>, AskError> {
        self.queries().drills().await
    }

    /// Streams all future events until the [`Watch`] is dropped. It uses a separate connection, so a slow reader delays
    /// nothing else.
    ///
    /// # Errors
    /// [`AskError`] if the watch cannot begin.
    pub async fn watch(&self) -> Result<Watch, AskError> {
        let deadline = self.deadline();
        let began = tokio::time::timeout(deadline, Watch::begin(self.connector())).await;
        began.unwrap_or(Err(AskError::Late(deadline)))
    }

    async fn drills_page(&self, request: Request) -> Result<Vec<DrillReport>, AskError> {
        match self.ask(request).await? {
            Response::Drills(drills) => Ok(drills),
            _ => Err(AskError::not_an_answer()),
        }
    }

    async fn keys_page(&self, request: Request, deadline: Duration) -> Result<KeysPage, AskError> {
        match self.exchange(request, None, deadline).await?.response {
            Response::Keys(page) => Ok(page),
            _ => Err(AskError::not_an_answer()),
        }
    }

    async fn receipt(&self, request: Request) -> Result<Receipt, AskError> {
        match self.ask(request).await? {
            Response::Reported(receipt) => Ok(receipt),
            _ => Err(AskError::not_an_answer()),
        }
    }
}

impl Source for &Client {
    fn send(&self, request: Request) -> impl Future<Output = Result<Response, AskError>> + Send {
        self.ask(request)
    }

    #[cfg(feature = "_internal")]
    async fn snapshot(&self, service: &str) -> Result<Option<crate::operators::queries::Explanation>, AskError> {
        self.command(&crate::operators::commands::Command::Explain { service: service.to_owned() }).await.map(Some)
    }

    #[cfg(feature = "_internal")]
    async fn workers(&self, service: Option<String>) -> Result<Vec<crate::operators::views::WorkerUse>, AskError> {
        self.command(&crate::operators::commands::Command::Workers { service }).await
    }

    #[cfg(feature = "_internal")]
    async fn rate_limits(
        &self,
        service: Option<String>,
    ) -> Result<Vec<crate::operators::views::RateLimitUse>, AskError> {
        self.command(&crate::operators::commands::Command::RateLimits { service }).await
    }

    #[cfg(feature = "_internal")]
    async fn instances(&self, service: &str) -> Result<crate::operators::views::CalledInstances, AskError> {
        let command = crate::operators::commands::Command::Instances { service: service.to_owned() };
        self.command(&command).await
    }

    #[cfg(feature = "_internal")]
    async fn verdicts(&self, service: Option<&str>) -> Result<Vec<crate::operators::views::HostVerdict>, AskError> {
        self.view(&crate::operators::views::ViewRequest::Verdicts { service: service.map(str::to_owned) }).await
    }
}

/// Added to the deadline of a command, because the agent waits up to 800 ms for its disk and its peers.
const COMMAND_WAIT: Duration = Duration::from_secs(1);
