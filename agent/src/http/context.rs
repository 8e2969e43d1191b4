//! The state that request handlers share, with typed queries to the driver.

use std::sync::Arc;

use axum::body::Bytes;
use breaker_client::wire::{
    DetailsPage, EventId, EventsPage, Member, Mesh, PeerDigest, Reason, Request, Response, ServiceBaseline,
    ServiceLatency, StatusPage, Verdict, WithPeers,
};
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tokio::task::yield_now;
use tokio_util::sync::CancellationToken;

use super::problem::Problem;
use super::rights::Asker;
use crate::config::Config;
use crate::core::name::ServiceName;
use crate::counters::Counters;
use crate::history::metrics::Measures;
use crate::mail::Mail;
use crate::proxies::DriverHandle;

/// The state available to every handler.
#[derive(Clone)]
pub(super) struct ApiContext {
    pub(super) mailbox: mpsc::Sender<Mail>,
    pub(super) happened: watch::Receiver<u64>,
    pub(super) config: watch::Receiver<Arc<Config>>,
    pub(super) stop: CancellationToken,
    pub(super) counters: Arc<Counters>,
    /// Held during each query of a background request, so that a decision waits behind one of them at most.
    pub(super) background: Arc<Mutex<()>>,
    /// Receives Envoy's log records, with the user that sent them.
    pub(super) envoy_log: mpsc::Sender<(Option<u32>, Bytes)>,
}

impl ApiContext {
    /// Sends a request to the driver and awaits the response.
    pub(super) async fn ask(&self, asker: Asker, request: Request) -> Result<Response, Problem> {
        self.ask_as(asker, None, request).await
    }

    /// Like `ask`, for a caller that names its own service.
    pub(super) async fn ask_as(
        &self,
        asker: Asker,
        service: Option<ServiceName>,
        request: Request,
    ) -> Result<Response, Problem> {
        // These wait for peers, and would hold up all other reads meanwhile.
        let asks_peers =
            matches!(request, Request::Past { cluster: true, .. } | Request::Incidents { cluster: true, .. });
        let question = |answer| Mail::Question { uid: asker.uid, service, request, answer };
        match self.query(asker.class.is_background() && !asks_peers, question).await? {
            Response::Failed(failure) => Err(failure.into()),
            response => Ok(response),
        }
    }

    /// Sends a query when the mailbox has room, and awaits the answer. It fails only if the agent is stopping.
    async fn query<T>(&self, is_background: bool, mail: impl FnOnce(oneshot::Sender<T>) -> Mail) -> Result<T, Problem> {
        let _exclusive = if is_background {
            let exclusive = self.background.lock().await;
            // The runtime polls the sockets before it resumes this task.
            yield_now().await;
            Some(exclusive)
        } else {
            None
        };
        let (answer, answered) = oneshot::channel();
        self.mailbox.send(mail(answer)).await.map_err(|_stopped| Problem::busy())?;
        answered.await.map_err(|_stopped| Problem::busy())
    }

    /// The driver, for questions of proxies.
    pub(super) fn driver(&self) -> DriverHandle {
        DriverHandle { mailbox: self.mailbox.clone(), counters: Arc::clone(&self.counters) }
    }

    /// Services in order of name, as many as wanted; the agent gives them in smaller pages.
    pub(super) async fn services(
        &self,
        asker: Asker,
        after: Option<String>,
        limit: u32,
        peers: WithPeers,
    ) -> Result<StatusPage, Problem> {
        let ask = |after, limit| self.status(asker, Request::Status { service: None, after, limit, peers });
        let mut all = ask(after, limit.min(PAGE)).await?;
        while let Some(after) = all.next.take() {
            let left = limit - u32::try_from(all.services.len()).unwrap_or(limit).min(limit);
            if left == 0 {
                all.next = Some(after);
                break;
            }
            let page = ask(Some(after), left.min(PAGE)).await?;
            all.services.extend(page.services);
            all.next = page.next;
        }
        Ok(all)
    }

    /// Proxies and health checks.
    pub(super) async fn mesh(&self, asker: Asker, service: Option<String>) -> Result<Mesh, Problem> {
        match self.ask(asker, Request::Mesh { service }).await? {
            Response::Mesh(mesh) => Ok(mesh),
            _ => Err(Problem::bug()),
        }
    }

    /// How long calls take, and warnings: of one service, or of all.
    pub(super) async fn latency(&self, asker: Asker, service: Option<String>) -> Result<Vec<ServiceLatency>, Problem> {
        let ask = |after| Request::Latency { service: service.clone(), after, limit: PAGE };
        let read = |answer| match answer {
            Response::Latency(page) => Some((page.services, page.next)),
            _ => None,
        };
        self.all_pages(asker, ask, read).await
    }

    /// Returns the baselines of one service, or of all.
    pub(super) async fn baseline(
        &self,
        asker: Asker,
        service: Option<String>,
    ) -> Result<Vec<ServiceBaseline>, Problem> {
        let ask = |after| Request::Usual { service: service.clone(), after, limit: PAGE };
        let read = |answer| match answer {
            Response::Usual(page) => Some((page.services, page.next)),
            _ => None,
        };
        self.all_pages(asker, ask, read).await
    }

    /// All services of an answer that comes in pages.
    async fn all_pages<T>(
        &self,
        asker: Asker,
        ask: impl Fn(Option<String>) -> Request,
        read: impl Fn(Response) -> Option<(Vec<T>, Option<String>)>,
    ) -> Result<Vec<T>, Problem> {
        let (mut all, mut after) = (Vec::new(), None);
        loop {
            let (services, next) = read(self.ask(asker, ask(after)).await?).ok_or_else(Problem::bug)?;
            all.extend(services);
            after = next;
            if after.is_none() {
                return Ok(all);
            }
        }
    }

    /// What is known beside the figures of these services.
    pub(super) async fn details(
        &self,
        asker: Asker,
        after: Option<String>,
        of: &StatusPage,
    ) -> Result<DetailsPage, Problem> {
        let mut all = DetailsPage { next: after, ..DetailsPage::default() };
        let last = of.services.last().map(|last| last.service.as_str()).unwrap_or_default();
        loop {
            let request = Request::Details { service: None, after: all.next.take(), limit: PAGE };
            let Response::Details(page) = self.ask(asker, request).await? else { return Err(Problem::bug()) };
            all.notices = page.notices;
            all.services.extend(page.services);
            match page.next {
                Some(next) if next.as_str() < last => all.next = Some(next),
                _ => return Ok(all),
            }
        }
    }

    /// The figures of all services.
    pub(super) async fn measures(&self, asker: Asker) -> Result<Vec<Measures>, Problem> {
        let (mut all, mut after) = (Vec::new(), None);
        loop {
            let page = self.query(asker.class.is_background(), |answer| Mail::Measure { after, answer }).await?;
            all.extend(page.services);
            after = page.next;
            if after.is_none() {
                return Ok(all);
            }
        }
    }

    pub(super) async fn status(&self, asker: Asker, request: Request) -> Result<StatusPage, Problem> {
        match self.ask(asker, request).await? {
            Response::Status(page) => Ok(page),
            _ => Err(Problem::bug()),
        }
    }

    pub(super) async fn verdict(&self, asker: Asker, service: &str) -> Result<Verdict, Problem> {
        match self.ask(asker, Request::Query { service: service.to_owned() }).await? {
            Response::Verdict(verdict) => Ok(verdict),
            _ => Err(Problem::bug()),
        }
    }

    /// Returns notices about the agent's own problems.
    pub(super) async fn notices(&self, asker: Asker) -> Result<Vec<Reason>, Problem> {
        match self.ask(asker, Request::Details { service: None, after: None, limit: 1 }).await? {
            Response::Details(page) => Ok(page.notices),
            _ => Err(Problem::bug()),
        }
    }

    pub(super) async fn details_of(&self, asker: Asker, service: &str) -> Result<DetailsPage, Problem> {
        let request = Request::Details { service: Some(service.to_owned()), after: None, limit: 1 };
        match self.ask(asker, request).await? {
            Response::Details(page) => Ok(page),
            _ => Err(Problem::bug()),
        }
    }

    pub(super) async fn members(&self, asker: Asker) -> Result<Vec<Member>, Problem> {
        match self.ask(asker, Request::Members).await? {
            Response::Members(members) => Ok(members),
            _ => Err(Problem::bug()),
        }
    }

    pub(super) async fn hosts(&self, asker: Asker, service: &str) -> Result<Vec<PeerDigest>, Problem> {
        match self.ask(asker, Request::Hosts { service: service.to_owned() }).await? {
            Response::Hosts(hosts) => Ok(hosts),
            _ => Err(Problem::bug()),
        }
    }

    pub(super) async fn events(
        &self,
        asker: Asker,
        service: Option<&str>,
        after: Option<EventId>,
        within_ms: Option<u64>,
        limit: u32,
    ) -> Result<EventsPage, Problem> {
        let request = Request::Events { service: service.map(str::to_owned), after, within_ms, limit };
        match self.ask(asker, request).await? {
            Response::Events(page) => Ok(page),
            _ => Err(Problem::bug()),
        }
    }
}

/// Services asked for at a time.
pub(super) const PAGE: u32 = 100;
