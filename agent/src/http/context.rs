//! The state that request handlers share, with typed queries to the driver.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use axum::body::Bytes;
use breaker_client::AskError;
use breaker_client::queries::{Explanation, Queries, Source};
use breaker_client::views::{CalledInstances, HostVerdict, RateLimitUse, WorkerUse};
use breaker_client::wire::{EventId, EventsPage, Failure, Request, Response};
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tokio::task::yield_now;
use tokio_util::sync::CancellationToken;

use super::problem::{Problem, stopping};
use super::rights::Asker;
use crate::config::{Config, Naming};
use crate::core::name::{Namespace, ServiceName};
use crate::counters::Counters;
use crate::history::metrics::Measures;
use crate::mail::Mail;
use crate::proxies::DriverHandle;
use crate::views::Views;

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
    pub(super) is_envoy_log_unreadable: Arc<AtomicBool>,
    pub(super) views: Views,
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
        Ok(self.send(asker, service, request).await?)
    }

    async fn send(&self, asker: Asker, service: Option<ServiceName>, request: Request) -> Result<Response, Failure> {
        let question = |answer| Mail::Question { uid: asker.uid, service, request, answer };
        match self.query(asker.class.is_background(), question).await? {
            Response::Failed(failure) => Err(failure),
            response => Ok(response),
        }
    }

    /// Sends a query when the mailbox has room, and awaits the answer. It fails only if the agent is stopping.
    async fn query<T>(&self, is_background: bool, mail: impl FnOnce(oneshot::Sender<T>) -> Mail) -> Result<T, Failure> {
        let _exclusive = if is_background {
            let exclusive = self.background.lock().await;
            // The runtime polls the sockets before it resumes this task.
            yield_now().await;
            Some(exclusive)
        } else {
            None
        };
        let (answer, answered) = oneshot::channel();
        self.mailbox.send(mail(answer)).await.map_err(|_stopped| stopping())?;
        answered.await.map_err(|_stopped| stopping())
    }

    pub(super) fn naming(&self, stated: Option<&Namespace>) -> Naming {
        self.config.borrow().naming(stated)
    }

    /// The driver, for questions of proxies.
    pub(super) fn driver(&self) -> DriverHandle {
        DriverHandle { mailbox: self.mailbox.clone(), counters: Arc::clone(&self.counters) }
    }

    /// The requests that change nothing.
    pub(super) fn queries(&self, asker: Asker) -> Queries<AskedBy<'_>> {
        Queries(AskedBy { context: self, asker })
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

    /// One page of events.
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

/// The driver, as one HTTP client may ask it.
pub(super) struct AskedBy<'a> {
    context: &'a ApiContext,
    asker: Asker,
}

impl Source for AskedBy<'_> {
    async fn send(&self, request: Request) -> Result<Response, AskError> {
        self.context.send(self.asker, None, request).await.map_err(AskError::Failed)
    }

    async fn workers(&self, service: Option<String>) -> Result<Vec<WorkerUse>, AskError> {
        let mail = |answer| Mail::Workers { service, answer };
        self.context.query(self.asker.class.is_background(), mail).await.map_err(AskError::Failed)
    }

    async fn rate_limits(&self, service: Option<String>) -> Result<Vec<RateLimitUse>, AskError> {
        let mail = |answer| Mail::RateLimits { service, answer };
        self.context.query(self.asker.class.is_background(), mail).await.map_err(AskError::Failed)
    }

    async fn instances(&self, service: &str) -> Result<CalledInstances, AskError> {
        let mail = |answer| Mail::Instances { service: service.to_owned(), answer };
        self.context.query(self.asker.class.is_background(), mail).await.flatten().map_err(AskError::Failed)
    }

    async fn snapshot(&self, service: &str) -> Result<Option<Explanation>, AskError> {
        let mail = |answer| Mail::Explain { uid: self.asker.uid, service: service.to_owned(), answer };
        self.context.query(self.asker.class.is_background(), mail).await.flatten().map(Some).map_err(AskError::Failed)
    }

    async fn verdicts(&self, service: Option<&str>) -> Result<Vec<HostVerdict>, AskError> {
        self.context.views.verdicts(service).await.map_err(AskError::Failed)
    }
}
