//! Sorts requests into classes, and limits each class separately, so that no kind of client can starve decisions.

use std::sync::Arc;
use std::time::Duration;

use axum::http::header::ACCEPT;
use axum::http::{HeaderValue, Method, Request};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::problem::Problem;
use crate::counters::Counters;

/// The kind of work that a request causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    /// A question before a call, an outcome, or a liveness probe. It is never refused.
    Decision,
    /// Envoy's access log.
    ProxyLog,
    /// An operator's command.
    Command,
    Scrape,
    /// A response that covers all services, and can take tens of megabytes.
    Listing,
    /// The same for the whole cluster. It may wait for peers.
    ClusterListing,
    /// Any other read.
    Lookup,
    EventStream,
}

/// The limits of one listener.
pub(super) struct Admission {
    limits: [Limit; LIMITS.len()],
    connections: Arc<Semaphore>,
    counters: Arc<Counters>,
}

/// The connections that requests with a limit may occupy, on both listeners together. Such a connection cannot be evicted,
/// so under a low limit of open files they would otherwise leave none for decisions.
pub(super) struct Allowance {
    connections: Arc<Semaphore>,
    /// Streams last, so those of one listener get only a third.
    streams: usize,
}

/// The right to serve one request. It is held until the response is flushed.
pub(super) struct Ticket {
    _running: OwnedSemaphorePermit,
    _connection: OwnedSemaphorePermit,
}

struct Limit {
    class: Class,
    running: Arc<Semaphore>,
    waiting: Semaphore,
}

/// The path at which Envoy discovers runtime values. It cannot be configured there.
pub(super) const ENVOY_RUNTIME: &str = "/v3/discovery:runtime";

impl Class {
    pub(super) fn of<B>(request: &Request<B>) -> Self {
        match request.uri().path() {
            // Envoy's request is held until the answer changes.
            ENVOY_RUNTIME => Self::EventStream,
            "/v1/proxies/envoy/log" => Self::ProxyLog,
            "/v1/acquire" | "/v1/report" | "/-/healthy" | "/-/ready" => Self::Decision,
            path if path.starts_with("/v1/proxies/") => Self::Decision,
            _ if request.method() == Method::POST => Self::Command,
            "/metrics" => Self::Scrape,
            "/v1/services" | "/v1/overview" | "/v1/config" => Self::Listing,
            "/v1/cluster/services" | "/v1/cluster/hosts" => Self::ClusterListing,
            "/v1/events" if request.headers().get_all(ACCEPT).iter().any(accepts_stream) => Self::EventStream,
            _ => Self::Lookup,
        }
    }

    /// Whether its queries give way to other work between pages.
    pub(super) fn is_background(self) -> bool {
        matches!(self, Self::Scrape | Self::Listing | Self::ClusterListing | Self::Lookup | Self::EventStream)
    }
}

impl Allowance {
    pub(super) fn of(connections_max: usize) -> Self {
        let quarter = connections_max / 4;
        Self { connections: Arc::new(Semaphore::new(3 * quarter)), streams: quarter }
    }
}

impl Admission {
    pub(super) fn new(allowance: &Allowance, counters: Arc<Counters>) -> Self {
        let most = |class| if class == Class::EventStream { allowance.streams } else { usize::MAX };
        let limit = |(class, running, waiting)| Limit {
            class,
            running: Arc::new(Semaphore::new(most(class).min(running))),
            waiting: Semaphore::new(waiting),
        };
        Self { limits: LIMITS.map(limit), connections: Arc::clone(&allowance.connections), counters }
    }

    /// Waits until a request of this class may run. A class without a limit needs no ticket.
    ///
    /// # Errors
    /// If too many requests of the class are waiting, or the wait takes too long.
    pub(super) async fn admit(&self, class: Class) -> Result<Option<Ticket>, Problem> {
        let Some(limit) = self.limits.iter().find(|limit| limit.class == class) else { return Ok(None) };
        if let Ok(connection) = Arc::clone(&self.connections).try_acquire_owned()
            && let Some(running) = limit.acquire().await
        {
            return Ok(Some(Ticket { _running: running, _connection: connection }));
        }
        match class {
            Class::EventStream => self.counters.http_streams_refused.one(),
            Class::ProxyLog => self.counters.proxy_logs_dropped.one(),
            _ => self.counters.http_requests_refused.one(),
        }
        Err(Problem::overloaded())
    }
}

impl Limit {
    async fn acquire(&self) -> Option<OwnedSemaphorePermit> {
        if let Ok(running) = Arc::clone(&self.running).try_acquire_owned() {
            return Some(running);
        }
        let _waiting = self.waiting.try_acquire().ok()?;
        timeout(WAIT_MAX, Arc::clone(&self.running).acquire_owned()).await.ok()?.ok()
    }
}

fn accepts_stream(header: &HeaderValue) -> bool {
    header.to_str().is_ok_and(|types| types.split(',').any(|one| one.trim().starts_with("text/event-stream")))
}

/// For each class, how many requests run at once and how many more may wait. These numbers bound the memory in use.
const LIMITS: [(Class, usize, usize); 7] = [
    (Class::ProxyLog, 16, 256),
    (Class::Command, 16, 64),
    (Class::Scrape, 4, 64),
    (Class::Listing, 2, 64),
    (Class::ClusterListing, 4, 256),
    (Class::Lookup, 16, 256),
    (Class::EventStream, 128, 0),
];

/// Longest wait for a ticket: half of Prometheus's default scrape timeout.
const WAIT_MAX: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_full_class_refuses_its_own_requests_only() {
        let admission = Admission::new(&Allowance::of(crate::http::CONNECTIONS_MAX), Arc::default());
        let mut tickets = Vec::new();
        for (class, running, _) in LIMITS {
            for _ in 0..running {
                tickets.push(admission.admit(class).now_or_never().unwrap().unwrap().unwrap());
            }
            assert_eq!(admission.admit(class).await.err(), Some(Problem::overloaded()), "{class:?}");
        }
        assert!(admission.admit(Class::Decision).now_or_never().unwrap().is_ok());
        let (waited, ()) = tokio::join!(admission.admit(Class::Scrape), async { tickets.clear() });
        assert!(waited.is_ok());
        let counters = &admission.counters;
        let refused = [&counters.http_requests_refused, &counters.http_streams_refused, &counters.proxy_logs_dropped];
        assert_eq!(refused.map(|count| count.value()), [5, 1, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn few_connections_are_not_all_taken_by_streams_or_queries() {
        let allowance = Allowance::of(16);
        let listeners = [(); 2].map(|()| Admission::new(&allowance, Arc::default()));
        let admitted = |class| {
            let of = |admission: &Admission| {
                Vec::from_iter((0..16).filter_map(|_| admission.admit(class).now_or_never()?.ok()))
            };
            listeners.iter().flat_map(of).collect::<Vec<_>>()
        };
        let tickets = [Class::EventStream, Class::Lookup, Class::Decision].map(admitted);
        assert_eq!(tickets.each_ref().map(Vec::len), [8, 4, 32]);
    }
}
