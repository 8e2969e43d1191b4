//! The client: a cheap handle to one background task that speaks with the agent.
//!
//! Every request goes through [`Client::exchange`]. It enters the bounded queue or fails at once, then waits under one
//! deadline that includes connecting. One-way reports use the same queue, and are dropped and counted when it is full.
//! So nothing the agent does can hang a call.
//!
//! Applications keep one [`Service`] per dependency. Most calls need no request, because the agent publishes its
//! decisions in shared memory (see `entry`).

use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::agent_loss::{LossAlarm, OnAgentLoss};
use crate::entry::ServiceEntry;
use crate::error::AskError;
use crate::link::ConnectionTask;
use crate::names::ServiceTable;
use crate::options::{DEADLINE_MAX, Options};
use crate::owner::WeakClient;
use crate::page::MappedPage;
use crate::queue::{AgentReply, ConnectionNumber, PendingReply, QueuedRequest, ReplyTo};
use crate::socket_path::Environment;
use crate::tally::{Counters, LiveCounters};
use crate::transport::{Connector, Stream};
use crate::wire::{BatchEntry, CallReport, Request, Response};

/// A handle to the agent of this host. Clones share one connection.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<ClientInner>,
}

#[derive(Debug)]
struct ClientInner {
    queue: mpsc::Sender<QueuedRequest>,
    tally: Arc<LiveCounters>,
    connector: Connector,
    deadline: Duration,
    page: MappedPage,
    names: ServiceTable,
    on_agent_loss: OnAgentLoss,
    alarm: Arc<LossAlarm>,
    /// The seed, and the number of values drawn so far.
    random: (u64, AtomicU64),
}

impl Client {
    /// Creates a client for the agent at `path`. It connects on first use, so this cannot fail.
    ///
    /// # Panics
    /// Outside a tokio runtime, like every constructor that spawns the background task.
    #[must_use]
    pub fn connect(path: impl AsRef<Path>) -> Self {
        Self::connect_with(Connector::path(path.as_ref()), &Options::default())
    }

    /// Creates a client that looks for the agent in the default locations (see [`crate::socket_path`]).
    #[must_use]
    pub fn connect_default() -> Self {
        Self::connect_with(Connector::default_places(&Environment::of_process()), &Options::default())
    }

    /// Creates a client that talks to the agent over `stream` and never reconnects.
    pub fn over<S: Stream + 'static>(stream: S) -> Self {
        Self::connect_with(Connector::once(stream), &Options::default())
    }

    /// Creates a client with a custom connector and options.
    ///
    /// # Panics
    /// Outside a tokio runtime, or if a quarter of a megabyte of address space cannot be reserved.
    #[must_use]
    pub fn connect_with(connector: Connector, options: &Options) -> Self {
        let (client, link) = Self::unspawned(connector, options);
        tokio::spawn(link);
        client
    }

    /// Like [`Self::connect_with`], but the caller runs the background task. It ends with the last client and permit.
    pub fn unspawned(connector: Connector, options: &Options) -> (Self, impl Future<Output = ()> + Send + use<>) {
        let (queue, requests) = mpsc::channel(options.queue_len());
        let tally = Arc::new(LiveCounters::default());
        let page = MappedPage::empty().expect("there are addresses for a page");
        let alarm = Arc::new(LossAlarm::new(options.on_agent_loss));
        let link = ConnectionTask::new(connector.clone(), requests, options, &page, &tally, &alarm);
        let shared = ClientInner {
            queue,
            tally,
            connector,
            deadline: options.deadline,
            page,
            names: ServiceTable::new(),
            on_agent_loss: options.on_agent_loss,
            alarm,
            random: (options.seed, AtomicU64::new(0)),
        };
        (Self { shared: Arc::new(shared) }, link.run())
    }

    /// Reports a call made without asking. It never waits; what cannot be sent is dropped and counted.
    pub fn report_unasked(&self, service: &str, call: CallReport) {
        self.report_batch(vec![BatchEntry { service: service.to_owned(), call, repeat: 1 }]);
    }

    /// Reports calls made without asking, in as many messages as it takes. It never waits; what cannot be sent is
    /// dropped and counted.
    pub fn report_batch(&self, entries: Vec<BatchEntry>) {
        for entries in crate::frame_split::messages(entries) {
            let calls = entries.iter().map(|entry| u64::from(entry.repeat)).sum();
            self.tell(QueuedRequest::one_way(Request::ReportBatch { entries }, None, calls));
        }
    }

    /// Waits up to 100 ms until the agent has received all reports so far. Call it before exiting, or the last reports
    /// may be lost.
    ///
    /// # Errors
    /// [`AskError`] if some reports may not have reached the agent.
    pub async fn flush(&self) -> Result<(), AskError> {
        self.exchange(QueuedRequest::flushing(), None, FLUSH_TIMEOUT).await.map(drop)
    }

    /// Returns this client's counters.
    #[must_use]
    pub fn counters(&self) -> Counters {
        let counters = self.shared.tally.read();
        self.shared.names.iter().map(|entry| entry.sums()).fold(counters, |counters, sums| Counters {
            granted: counters.granted + sums.granted,
            rejected: counters.rejected + sums.rejected,
            by_page: counters.by_page + sums.granted + sums.rejected,
            ..counters
        })
    }

    pub(crate) fn of(owner: &WeakClient) -> Option<Self> {
        owner.get().map(|shared| Self { shared })
    }

    #[inline(always)]
    pub(crate) fn entry(&self, path: &str) -> Option<&Arc<ServiceEntry>> {
        self.shared.names.find_or_add(path, || self.new_entry(path))
    }

    /// Creates an entry for a service that does not fit in the service table.
    pub(crate) fn unlisted_entry(&self, path: &str) -> ServiceEntry {
        ServiceEntry::unlisted(path, self.shared.page.clone(), WeakClient::new(&self.shared))
    }

    fn new_entry(&self, path: &str) -> ServiceEntry {
        ServiceEntry::new(path, self.shared.page.clone(), WeakClient::new(&self.shared))
    }

    pub(crate) fn on_agent_loss(&self) -> OnAgentLoss {
        self.shared.on_agent_loss
    }

    pub(crate) fn alarm(&self) -> &LossAlarm {
        &self.shared.alarm
    }

    /// Returns the next pseudo-random number derived from the seed.
    pub(crate) fn random(&self) -> u32 {
        let (seed, drawn) = &self.shared.random;
        StdRng::seed_from_u64(seed.wrapping_add(drawn.fetch_add(1, Ordering::Relaxed))).next_u32()
    }

    /// Returns the default deadline of a request.
    pub(crate) fn deadline(&self) -> Duration {
        self.shared.deadline
    }

    pub(crate) fn connector(&self) -> &Connector {
        &self.shared.connector
    }

    pub(crate) fn tally(&self) -> &LiveCounters {
        &self.shared.tally
    }

    /// Sends one request under the default deadline. [`Response::Failed`] becomes an error.
    pub(crate) async fn ask(&self, request: Request) -> Result<Response, AskError> {
        self.exchange(request, None, self.deadline()).await.map(|answer| answer.response)
    }

    pub(crate) async fn exchange(
        &self,
        request: Request,
        bound: Option<ConnectionNumber>,
        deadline: Duration,
    ) -> Result<AgentReply, AskError> {
        let (caller, receiver) = oneshot::channel();
        let shared = &self.shared;
        let queued = QueuedRequest { request, bound, reply: ReplyTo::Caller(caller) };
        shared.queue.try_send(queued).map_err(|unsent| unsendable(&unsent))?;
        let mut waiting = PendingReply { receiver, queue: shared.queue.clone(), tally: Arc::clone(&shared.tally) };
        let answer = match timeout(deadline.min(DEADLINE_MAX), &mut waiting.receiver).await {
            Ok(answered) => answered.unwrap_or_else(|_| Err(task_gone()))?,
            Err(_) => return Err(AskError::Late(deadline)),
        };
        match answer.response {
            Response::Failed(failure) => Err(AskError::Failed(failure)),
            _ => Ok(answer),
        }
    }

    pub(crate) fn tell(&self, queued: QueuedRequest) {
        if let Err(unsent) = self.shared.queue.try_send(queued) {
            unsent.into_inner().fail(AskError::QueueFull, &self.shared.tally);
        }
    }
}

impl ServiceEntry {
    /// Returns the client, unless it has been dropped.
    pub(crate) fn client(&self) -> Option<Client> {
        Client::of(self.owner())
    }

    /// Queues an outcome for the agent.
    pub(crate) fn tell(&self, call: CallReport) {
        // Once the client is dropped there is no connection to report on.
        if let Some(client) = self.client() {
            client.tell(QueuedRequest {
                request: self.report(call),
                bound: None,
                reply: ReplyTo::Gathered { calls: 1 },
            });
        }
    }
}

/// How long an exiting program waits for reports to be sent: too short to notice.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_millis(100);

fn unsendable(unsent: &mpsc::error::TrySendError<QueuedRequest>) -> AskError {
    match unsent {
        mpsc::error::TrySendError::Full(_) => AskError::QueueFull,
        mpsc::error::TrySendError::Closed(_) => task_gone(),
    }
}

fn task_gone() -> AskError {
    AskError::NoAgent("this client's background task has ended".into())
}
