//! The client: a cheap handle to one background task that speaks with the agent.
//!
//! Every question goes through [`Client::exchange`]: into the bounded queue or refused at once, then waited for under a
//! deadline that covers everything, connecting included. Reports that nobody waits for go into the same queue and are
//! dropped and counted when it is full. So nothing here can hang a call, whatever the agent does.
//!
//! Applications keep a [`Service`] per dependency. Most calls through it ask nobody: the agent's decisions are in memory that
//! this process can read (see `entry`).

use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::entry::ServiceEntry;
use crate::error::AskError;
use crate::link::ConnectionTask;
use crate::loss::{LossAlarm, OnAgentLoss};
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
    /// What chance is drawn from, and how often it was.
    random: (u64, AtomicU64),
}

impl Client {
    /// A client of the agent at `path`. It connects when first asked, so this cannot fail.
    ///
    /// # Panics
    /// Outside of a tokio runtime, as everything below that starts a client.
    #[must_use]
    pub fn connect(path: impl AsRef<Path>) -> Self {
        Self::connect_with(Connector::path(path.as_ref()), &Options::default())
    }

    /// A client of the agent in one of the default places (see [`crate::socket_path`]).
    #[must_use]
    pub fn connect_default() -> Self {
        Self::connect_with(Connector::default_places(&Environment::of_process()), &Options::default())
    }

    /// A client of the agent at the other end of `stream`, for as long as that lives.
    pub fn over<S: Stream + 'static>(stream: S) -> Self {
        Self::connect_with(Connector::once(stream), &Options::default())
    }

    /// A client with its own way to connect and its own options.
    ///
    /// # Panics
    /// Also if the system has not a quarter of a megabyte of addresses left.
    #[must_use]
    pub fn connect_with(connector: Connector, options: &Options) -> Self {
        let (client, link) = Self::unspawned(connector, options);
        tokio::spawn(link);
        client
    }

    /// The same, but the background task is the caller's to run. It ends when the last client and permit are gone.
    pub fn unspawned(connector: Connector, options: &Options) -> (Self, impl Future<Output = ()> + Send + use<>) {
        let (queue, requests) = mpsc::channel(options.queue_len());
        let tally = Arc::new(LiveCounters::default());
        let page = MappedPage::empty().expect("there are addresses for a page");
        let alarm = Arc::new(LossAlarm::default());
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
        for entries in crate::batch::messages(entries) {
            let calls = entries.iter().map(|entry| u64::from(entry.repeat)).sum();
            self.tell(QueuedRequest::one_way(Request::ReportBatch { entries }, None, calls));
        }
    }

    /// Waits until the agent has taken all calls reported so far, 100 ms at most: for a program that ends right after one,
    /// and would else never tell it.
    ///
    /// # Errors
    /// Why the agent may not have heard of all.
    pub async fn flush(&self) -> Result<(), AskError> {
        self.exchange(QueuedRequest::flushing(), None, FLUSH_TIMEOUT).await.map(drop)
    }

    /// What this client has counted.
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

    /// What a handle keeps of a service that the client has no room to know.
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

    /// A number that nobody can foretell who does not know the seed.
    pub(crate) fn random(&self) -> u32 {
        let (seed, drawn) = &self.shared.random;
        StdRng::seed_from_u64(seed.wrapping_add(drawn.fetch_add(1, Ordering::Relaxed))).next_u32()
    }

    /// How long a question may take where the caller does not say.
    pub(crate) fn deadline(&self) -> Duration {
        self.shared.deadline
    }

    pub(crate) fn connector(&self) -> &Connector {
        &self.shared.connector
    }

    pub(crate) fn tally(&self) -> &LiveCounters {
        &self.shared.tally
    }

    /// One question under the client's deadline. [`Response::Failed`] is an error here.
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
    /// The client, if it still lives.
    pub(crate) fn client(&self) -> Option<Client> {
        Client::of(self.owner())
    }

    /// Has the agent told of an outcome.
    pub(crate) fn tell(&self, call: CallReport) {
        // Whoever is the last to hold anything of a client has nobody left to tell.
        if let Some(client) = self.client() {
            client.tell(QueuedRequest {
                request: self.report(call),
                bound: None,
                reply: ReplyTo::Gathered { calls: 1 },
            });
        }
    }
}

/// How long the end of a program waits for reports to be told: as much as nobody notices.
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
