//! Reads the agent's state: follows the pages of an answer, and joins the answers that make up a status.
//!
//! `breakerctl` and the agent's HTTP interface share this. Every error is returned. Pagination that does not advance, or
//! never ends, is a protocol error.

mod status;

use std::time::Duration;

use crate::error::AskError;
use crate::operators::views::{CalledInstances, HostVerdict, LatencyBaseline, RateLimitUse, Rejections, WorkerUse};
use crate::wire::{
    DetailsPage, DrillReport, EventsPage, IncidentsPage, Member, Mesh, PeerDigest, Reason, Request, Response,
    ServiceBaseline, ServiceLatency, StatusPage, Verdict, WithPeers,
};

pub use status::{Explanation, FullStatus};

/// A way to the agent's driver. A source leaves out the answers that its callers never need, which are then empty.
pub trait Source {
    /// Sends one request. [`Response::Failed`] becomes an error.
    fn send(&self, request: Request) -> impl Future<Output = Result<Response, AskError>> + Send;

    /// The host's verdicts of one service or of all, in order of name.
    fn verdicts(&self, _service: Option<&str>) -> impl Future<Output = Result<Vec<HostVerdict>, AskError>> + Send {
        async { Ok(Vec::new()) }
    }

    /// A whole explanation from one moment; `None` if it must be joined from single answers.
    fn snapshot(&self, _service: &str) -> impl Future<Output = Result<Option<Explanation>, AskError>> + Send {
        async { Ok(None) }
    }

    /// The fullest worker pools, of one service or of all.
    fn workers(&self, _service: Option<String>) -> impl Future<Output = Result<Vec<WorkerUse>, AskError>> + Send {
        async { Ok(Vec::new()) }
    }

    /// The rate limits of one service and its ancestors, or of all, in order of name.
    fn rate_limits(
        &self,
        _service: Option<String>,
    ) -> impl Future<Output = Result<Vec<RateLimitUse>, AskError>> + Send {
        async { Ok(Vec::new()) }
    }

    /// The instances of a service that the host calls.
    fn instances(&self, _service: &str) -> impl Future<Output = Result<CalledInstances, AskError>> + Send {
        async { Ok(CalledInstances::default()) }
    }

    /// A service's periods of rejections.
    fn rejections(&self, _service: &str) -> impl Future<Output = Result<Option<Rejections>, AskError>> + Send {
        async { Ok(None) }
    }

    /// A service's usual latency; `None` if it is unknown.
    fn latency_baseline(
        &self,
        _service: &str,
    ) -> impl Future<Output = Result<Option<LatencyBaseline>, AskError>> + Send {
        async { Ok(None) }
    }
}

/// The requests that change nothing.
#[derive(Clone, Copy, Debug)]
pub struct Queries<S>(pub S);

/// The services that an answer covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection<'a> {
    /// One service.
    One(&'a str),
    /// Services in order of name. The answer may go beyond `through`, to the end of a page.
    Range {
        /// The name before the first.
        after: Option<&'a str>,
        /// The last name that is needed.
        through: Option<&'a str>,
    },
}

impl<'a> Selection<'a> {
    /// One service, or all.
    #[must_use]
    pub fn of(service: Option<&'a str>) -> Self {
        service.map_or(Self::Range { after: None, through: None }, Self::One)
    }

    pub(super) fn service(self) -> Option<String> {
        match self {
            Self::One(service) => Some(service.to_owned()),
            Self::Range { .. } => None,
        }
    }
}

impl<S: Source> Queries<S> {
    /// The answer that a call would get now.
    pub async fn verdict(&self, service: &str) -> Result<Verdict, AskError> {
        match self.0.send(Request::Query { service: service.to_owned() }).await? {
            Response::Verdict(verdict) => Ok(verdict),
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// The agent and one service.
    pub async fn status_of(&self, service: &str, peers: WithPeers) -> Result<StatusPage, AskError> {
        self.status_page(Request::Status { service: Some(service.to_owned()), after: None, limit: 1, peers }).await
    }

    /// The agent, as of the first page, and at most `limit` services that sort after `after`.
    pub async fn status(&self, after: Option<&str>, limit: u32, peers: WithPeers) -> Result<StatusPage, AskError> {
        let page = |after, left: u32| {
            self.status_page(Request::Status { service: None, after, limit: left.min(PAGE_LIMIT), peers })
        };
        let mut all = page(after.map(str::to_owned), limit).await?;
        for _ in 1..PAGES_MAX {
            let left = limit.saturating_sub(u32::try_from(all.services.len()).unwrap_or(limit));
            let Some(after) = all.next.take_if(|_| left > 0) else { return Ok(all) };
            let more = page(Some(after.clone()), left).await?;
            if more.next.as_ref().is_some_and(|next| *next <= after) {
                break;
            }
            all.services.extend(more.services);
            all.next = more.next;
        }
        Err(endless("status"))
    }

    /// The details that accompany a status.
    pub async fn details(&self, which: Selection<'_>) -> Result<DetailsPage, AskError> {
        let mut notices = Vec::new();
        let request = |after| Request::Details { service: which.service(), after, limit: PAGE_LIMIT };
        let read = |response| match response {
            Response::Details(page) => {
                notices = page.notices;
                Some((page.services, page.next))
            }
            _ => None,
        };
        let services = self.all_pages("details", which, request, read).await?;
        Ok(DetailsPage { notices, services, next: None })
    }

    /// The agent's own problems.
    pub async fn notices(&self) -> Result<Vec<Reason>, AskError> {
        match self.0.send(Request::Details { service: None, after: None, limit: 1 }).await? {
            Response::Details(page) => Ok(page.notices),
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// The proxies of all hosts, and the health checks of one service or of all unhealthy ones.
    pub async fn mesh(&self, service: Option<&str>) -> Result<Mesh, AskError> {
        match self.0.send(Request::Mesh { service: service.map(str::to_owned) }).await? {
            Response::Mesh(mesh) => Ok(mesh),
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// This host's latencies and warnings.
    pub async fn latency(&self, which: Selection<'_>) -> Result<Vec<ServiceLatency>, AskError> {
        let request = |after| Request::Latency { service: which.service(), after, limit: PAGE_LIMIT };
        let read = |response| match response {
            Response::Latency(page) => Some((page.services, page.next)),
            _ => None,
        };
        self.all_pages("latencies", which, request, read).await
    }

    /// Baselines, exceeded latency limits and deploys in progress.
    pub async fn baselines(&self, which: Selection<'_>) -> Result<Vec<ServiceBaseline>, AskError> {
        let request = |after| Request::Usual { service: which.service(), after, limit: PAGE_LIMIT };
        let read = |response| match response {
            Response::Usual(page) => Some((page.services, page.next)),
            _ => None,
        };
        self.all_pages("baselines", which, request, read).await
    }

    /// The failure digests of all hosts that had problems with a service.
    pub async fn hosts(&self, service: &str) -> Result<Vec<PeerDigest>, AskError> {
        match self.0.send(Request::Hosts { service: service.to_owned() }).await? {
            Response::Hosts(hosts) => Ok(hosts),
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// The recorded events, oldest first, optionally limited to one service and to the period `within`.
    pub async fn events(&self, service: Option<&str>, within: Option<Duration>) -> Result<EventsPage, AskError> {
        let within_ms = within.map(|within| u64::try_from(within.as_millis()).unwrap_or(u64::MAX));
        let (mut all, mut after) = (EventsPage::default(), None);
        for _ in 0..PAGES_MAX {
            let request = Request::Events { service: service.map(str::to_owned), after, within_ms, limit: PAGE_LIMIT };
            let Response::Events(page) = self.0.send(request).await? else { return Err(AskError::not_an_answer()) };
            all.events.extend(page.events);
            (all.missed, all.upto) = (all.missed.saturating_add(page.missed), page.upto);
            if !page.more {
                return Ok(all);
            }
            if after.replace(page.upto).is_some_and(|after| page.upto <= after) {
                break;
            }
        }
        Err(endless("events"))
    }

    /// The latest incidents of one service or of all, on this host or in the cluster.
    pub async fn incidents(&self, service: Option<&str>, cluster: bool) -> Result<IncidentsPage, AskError> {
        match self.0.send(Request::Incidents { service: service.map(str::to_owned), cluster }).await? {
            Response::Incidents(page) => Ok(page),
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// The recent drills, newest first.
    pub async fn drills(&self) -> Result<Vec<DrillReport>, AskError> {
        match self.0.send(Request::Drills).await? {
            Response::Drills(drills) => Ok(drills),
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// The cluster members that the agent knows.
    pub async fn members(&self) -> Result<Vec<Member>, AskError> {
        match self.0.send(Request::Members).await? {
            Response::Members(members) => Ok(members),
            _ => Err(AskError::not_an_answer()),
        }
    }

    async fn status_page(&self, request: Request) -> Result<StatusPage, AskError> {
        match self.0.send(request).await? {
            Response::Status(page) => Ok(page),
            _ => Err(AskError::not_an_answer()),
        }
    }

    /// Collects the services of a paged answer. `read` returns those of one page, and the cursor of the next.
    async fn all_pages<T>(
        &self,
        subject: &str,
        which: Selection<'_>,
        request: impl Fn(Option<String>) -> Request,
        mut read: impl FnMut(Response) -> Option<(Vec<T>, Option<String>)>,
    ) -> Result<Vec<T>, AskError> {
        let (mut after, through) = match which {
            Selection::One(_) => (None, None),
            Selection::Range { after, through } => (after.map(str::to_owned), through),
        };
        let mut all = Vec::new();
        for _ in 0..PAGES_MAX {
            let response = self.0.send(request(after.clone())).await?;
            let (services, next) = read(response).ok_or_else(AskError::not_an_answer)?;
            all.extend(services);
            match next.filter(|next| through.is_none_or(|last| next.as_str() < last)) {
                None => return Ok(all),
                next if next <= after => break,
                next => after = next,
            }
        }
        Err(endless(subject))
    }
}

fn endless(subject: &str) -> AskError {
    AskError::protocol(format!("the pagination of {subject} does not end"))
}

/// Services asked for at a time; with the longest names and reasons some 130 fit in a frame.
const PAGE_LIMIT: u32 = 100;

/// Most pages of one answer: a hundred times what an agent tracks.
const PAGES_MAX: u32 = 10_000;
