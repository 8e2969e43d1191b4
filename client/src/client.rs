//! The client: a cheap handle to one background task that speaks with the agent.
//!
//! Every request enters a bounded queue or fails at once, and every wait for an answer is bounded, connecting included.
//! One-way reports use the same queue. So nothing the agent does can hang a call.
//!
//! Applications keep one [`Service`] per dependency. Most calls need no request, because the agent publishes its
//! decisions in shared memory (see `entry`).

use std::future::Future;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::agent_loss::{LossAlarm, OnAgentLoss};
use crate::connection::backlog::Backlog;
use crate::connection::open_clients::OpenClient;
use crate::connection::queue::{
    self, AgentReply, ConnectionNumber, PendingReply, Priority, Question, QueueSender, QueuedRequest, ReplyTo, WaitNote,
};
use crate::connection::served::ServedNames;
use crate::connection::socket_path::Environment;
use crate::connection::task::ConnectionTask;
use crate::connection::transport::{Connector, Stream};
use crate::counters::{Counters, LiveCounters};
use crate::deadline;
use crate::error::AskError;
use crate::fast_path::entry::{PageDecision, ServiceEntry};
use crate::fast_path::liveness::Liveness;
use crate::fast_path::owner::WeakClient;
use crate::fast_path::page::MappedPage;
use crate::fast_path::table::ServiceTable;
use crate::instances::{Balancer, Balancers};
use crate::listener::ListenerSlot;
use crate::local_breaker::LocalBreaker;
use crate::options::{DEADLINE_MAX, MeasuredBy, Options};
use crate::pool::Pool;
use crate::wire::{BatchEntry, CallReport, Hold, Outcome, Pick, Request, Response, micros};

/// A handle to the agent of this host. Clones share one connection.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<ClientInner>,
    wait_us: u64,
}

#[derive(Debug)]
struct ClientInner {
    queue: QueueSender,
    backlog: Arc<Backlog>,
    tally: Arc<LiveCounters>,
    connector: Connector,
    deadline: Duration,
    liveness: Arc<Liveness>,
    names: ServiceTable,
    pool: Arc<Pool>,
    balancers: Arc<Balancers>,
    served: Arc<ServedNames>,
    on_agent_loss: OnAgentLoss,
    local_breaker: OnceLock<LocalBreaker>,
    alarm: Arc<LossAlarm>,
    listener: ListenerSlot,
    /// The seed, and the number of values drawn so far.
    random: (u64, AtomicU64),
    /// Only a client with a socket counts.
    _open: Option<OpenClient>,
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

    /// Creates a client that looks for the agent in the default locations (see [`crate::connection::socket_path`]).
    #[must_use]
    pub fn connect_default() -> Self {
        Self::connect_with(Connector::default_locations(&Environment::of_process()), &Options::default())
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

    /// Like [`Self::connect_with`], but returns the background task for the caller to run. The task ends when the last
    /// client and permit have been dropped.
    pub fn unspawned(connector: Connector, options: &Options) -> (Self, impl Future<Output = ()> + Send + use<>) {
        let tally = Arc::new(LiveCounters::default());
        let (queue, requests) = queue::channel(options.queue_len(), &tally);
        let page = MappedPage::empty().expect("there are addresses for a page");
        let liveness = Arc::new(Liveness::new(page, options.use_page && connector.is_unix()));
        let alarm = Arc::new(LossAlarm::new(options.on_agent_loss));
        let backlog = Arc::new(Backlog::default());
        let link = ConnectionTask::new(connector.clone(), requests, options, &liveness, &backlog, &tally, &alarm);
        let shared = ClientInner {
            _open: connector.is_unix().then(OpenClient::count),
            queue,
            backlog,
            tally,
            connector,
            deadline: options.deadline,
            liveness,
            names: ServiceTable::new(),
            pool: Arc::clone(link.pool()),
            balancers: Arc::clone(link.balancers()),
            served: Arc::clone(link.served()),
            on_agent_loss: options.on_agent_loss,
            local_breaker: OnceLock::new(),
            alarm,
            listener: ListenerSlot::default(),
            random: (options.seed, AtomicU64::new(0)),
        };
        (Self { shared: Arc::new(shared), wait_us: 0 }, link.run())
    }

    /// Turns on the in-process breaker, for this client and all its clones. It decides the calls that would be
    /// unguarded because no agent answers. Its rejections have the code `local_breaker`. If this method is called
    /// again, the first settings remain in effect.
    #[must_use]
    pub fn with_local_breaker(self, settings: LocalBreaker) -> Self {
        self.shared.local_breaker.get_or_init(|| settings);
        self.alarm().mention_local_breaker();
        self.pool().ledger().has_local_breaker = true;
        self
    }

    /// Sets how long a call may wait for its permit before it is rejected. This covers every cause of rejection, such
    /// as an open breaker, `max_concurrent` or `rate_limit`. The default is zero. It applies to this handle, and to the
    /// clones, services and adapters that are then made from it.
    ///
    /// Calls wait in the order of their arrival. A wait of over 3 s marks the caller as a job: its calls go last while
    /// capacity is short, and its retries need no budget. Dropping the future ends the wait, and so does the task's
    /// deadline, early enough for the call to complete. Beyond 100,000 waiting calls, further ones are rejected at
    /// once. Waiting calls are also rejected if the background task stops.
    ///
    /// A wait of up to 3 s lasts through a pause of the service, but ends at once in a longer hang. An enclosing guard of
    /// another service counts the wait as its own call's latency.
    #[must_use]
    pub fn with_wait(self, wait: Duration) -> Self {
        Self { wait_us: micros(wait.min(WAIT_MAX)), ..self }
    }

    /// Tells the agent that this process implements `service`, under the name that its callers use. The agent uses this
    /// to find the root cause of an outage. It is cheap enough to call for every request. Invalid names, and those
    /// after the first 64, are ignored. A client without a service name appears as a caller under the first one.
    ///
    /// The agent does not know which handler made a call. So if two services of one program fail together, both get the
    /// same cause. A service that the program also calls, as a proxy does, gets no cause from that program.
    pub fn serves(&self, service: &str) {
        self.shared.served.add(service);
    }

    /// Reports a call that was made without a permit. It never waits; a report that cannot be sent is dropped and
    /// counted in [`Client::counters`].
    pub fn report_unasked(&self, service: &str, call: CallReport) {
        self.report_batch(vec![BatchEntry { service: service.to_owned(), call, repeat: 1 }]);
    }

    /// Reports calls that were made without a permit, in as many messages as needed. It never waits; reports that
    /// cannot be sent are dropped and counted in [`Client::counters`].
    pub fn report_batch(&self, entries: Vec<BatchEntry>) {
        for entries in crate::fast_path::frame_split::messages(entries) {
            let calls = entries.iter().map(|entry| u64::from(entry.repeat)).sum();
            self.enqueue(QueuedRequest::one_way(Request::ReportBatch { entries }, None, calls), Priority::Normal);
        }
    }

    /// Waits up to 100 ms until the agent has received all reports so far. Call it before exiting, or the last reports
    /// may be lost.
    ///
    /// # Errors
    /// [`AskError`] if some reports may not have reached the agent.
    pub async fn flush(&self) -> Result<(), AskError> {
        self.flush_timeout(FLUSH_TIMEOUT).await
    }

    /// Like [`Self::flush`], but waits up to `timeout`. Use it in tests and on busy hosts.
    ///
    /// # Errors
    /// [`AskError`] if some reports may not have reached the agent. The wait ends early if there is no agent, or if
    /// it answers nothing for a second (or for [`Options::deadline`], if that is longer).
    pub async fn flush_timeout(&self, timeout: Duration) -> Result<(), AskError> {
        self.exchange(QueuedRequest::flushing(), None, timeout).await.map(drop)
    }

    /// Returns this client's counters.
    #[must_use]
    pub fn counters(&self) -> Counters {
        let counters = self.shared.tally.read();
        self.entries().map(|entry| entry.sums()).fold(counters, |counters, sums| Counters {
            granted: counters.granted + sums.granted,
            rejected: counters.rejected + sums.rejected,
            by_page: counters.by_page + sums.granted + sums.rejected,
            ..counters
        })
    }

    pub(crate) fn of(owner: &WeakClient) -> Option<Self> {
        owner.get().map(|shared| Self { shared, wait_us: 0 })
    }

    pub(crate) fn downgrade(&self) -> WeakClient {
        WeakClient::new(&self.shared)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &Arc<ServiceEntry>> {
        self.shared.names.iter()
    }

    #[inline(always)]
    pub(crate) fn entry(&self, path: &str) -> Option<&Arc<ServiceEntry>> {
        self.shared.names.find_or_add(path, || self.new_entry(path))
    }

    /// Creates an entry for a service that does not fit in the service table.
    pub(crate) fn unlisted_entry(&self, path: &str) -> ServiceEntry {
        ServiceEntry::unlisted(path, self.liveness().page().clone(), self.downgrade())
    }

    fn new_entry(&self, path: &str) -> ServiceEntry {
        ServiceEntry::new(path, self.liveness().page().clone(), self.downgrade())
    }

    pub(crate) fn wait(&self) -> Duration {
        Duration::from_micros(self.wait_us)
    }

    /// A call that can wait must not pass those in its queue.
    #[inline(always)]
    pub(crate) fn decide_at_once(&self, entry: &ServiceEntry, measured_by: MeasuredBy) -> PageDecision {
        if self.wait_us == 0 { entry.decide_at_once(measured_by) } else { PageDecision::Ask(Pick::Agent) }
    }

    /// Returns whether the background task has stopped, as when its runtime shuts down.
    pub(crate) fn is_closed(&self) -> bool {
        self.shared.queue.is_closed()
    }

    pub(crate) fn on_agent_loss(&self) -> OnAgentLoss {
        self.shared.on_agent_loss
    }

    pub(crate) fn local_breaker(&self) -> Option<LocalBreaker> {
        self.shared.local_breaker.get().copied()
    }

    #[inline(always)]
    pub(crate) fn listener(&self) -> &ListenerSlot {
        &self.shared.listener
    }

    pub(crate) fn pool(&self) -> &Arc<Pool> {
        &self.shared.pool
    }

    pub(crate) fn balancers(&self) -> &Balancers {
        &self.shared.balancers
    }

    pub(crate) fn balancer_of<'e>(&self, entry: &'e ServiceEntry) -> &'e Arc<Balancer> {
        entry.balancer.get_or_init(|| self.balancers().of(entry.path(), self.random().into()))
    }

    pub(crate) fn liveness(&self) -> &Liveness {
        &self.shared.liveness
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
        question: impl Into<Question>,
        bound: Option<ConnectionNumber>,
        deadline: Duration,
    ) -> Result<AgentReply, AskError> {
        let mut pending = self.request(question.into(), bound, Priority::Normal);
        reply_within(&mut pending, deadline).await.unwrap_or(Err(AskError::Late(deadline)))
    }

    /// Like [`Self::exchange`], but continues to wait after the deadline unless the agent is known to be unresponsive.
    ///
    /// The extra wait is counted in turns, not by the clock. In a busy runtime each turn takes as long as the run
    /// queue, so the background task always gets its turns to send the request and read the answer.
    ///
    /// The page cannot decide for a service without a slot. If the agent may reject its calls, the wait lasts while the
    /// agent is live.
    pub(crate) async fn exchange_patiently(
        &self,
        entry: &ServiceEntry,
        question: impl Into<Question>,
    ) -> Result<AgentReply, AskError> {
        let liveness = self.liveness();
        let needs_answer = || !entry.has_slot() && liveness.page().restricts() && liveness.is_live();
        let is_worth_waiting = || liveness.expects_answers() || needs_answer();
        let priority = if is_worth_waiting() { Priority::Reserved } else { Priority::Normal };
        let mut pending = self.request(question.into(), None, priority);
        if let Some(reply) = reply_within(&mut pending, self.deadline()).await {
            return reply;
        }
        let (mut turns, mut answers) = (0, self.tally().answers.read());
        for _ in 0..TURNS_MAX {
            if turns == SILENT_TURNS {
                liveness.found_silent();
            }
            if !is_worth_waiting() || deadline::is_over() {
                break;
            }
            let turn = deadline::remaining().map_or(TURN, |left| left.min(TURN));
            if let Some(reply) = reply_within(&mut pending, turn).await {
                return reply;
            }
            // The agent is not silent while it answers the requests ahead of this one.
            let before = std::mem::replace(&mut answers, self.tally().answers.read());
            turns = if answers == before { turns + 1 } else { 0 };
        }
        Err(AskError::Late(self.deadline()))
    }

    fn request(
        &self,
        Question { request, held, progress }: Question,
        bound: Option<ConnectionNumber>,
        priority: Priority,
    ) -> PendingReply {
        let (caller, receiver) = oneshot::channel();
        let is_attempt = self.wait_us > 0 && matches!(request, Request::Acquire { hold: Hold::Connection, .. });
        let wait = (is_attempt || held.is_some() || progress.is_some()).then_some(WaitNote::Acquire {
            wait_us: self.wait_us,
            held,
            progress,
        });
        self.enqueue(QueuedRequest { request, bound, reply: ReplyTo::Caller(caller), wait }, priority);
        PendingReply { receiver, queue: self.shared.queue.clone() }
    }

    /// Sends the batched reports ahead of the next request.
    pub(crate) fn start_flush(&self) {
        drop(self.request(QueuedRequest::flushing().into(), None, Priority::Normal));
    }

    pub(crate) fn enqueue(&self, queued: QueuedRequest, priority: Priority) {
        self.shared.queue.send(queued, priority);
    }

    /// Requests a service's slot on the page.
    pub(crate) fn locate(&self, entry: &Arc<ServiceEntry>, bound: Option<ConnectionNumber>) {
        let request = Request::Locate { service: entry.path().to_owned() };
        self.enqueue(
            QueuedRequest { request, bound, reply: ReplyTo::Locating(Arc::clone(entry)), wait: None },
            Priority::Reserved,
        );
    }

    /// Keeps an outcome until the agent next answers.
    pub(crate) fn report_later(&self, service: &str, call: CallReport) {
        // An invalid name would have the whole batch refused.
        if matches!((call.outcome, &call.kind), (Outcome::Ignored, None) | (Outcome::Cancelled, _))
            || crate::name::fault(service).is_some()
        {
            return;
        }
        if call.outcome == Outcome::Success && !self.liveness().is_live() {
            self.tally().reports_lost.add(self.shared.backlog.drop_failures(service));
        }
        let added = self.shared.backlog.add(Instant::now(), service, call.fitting());
        self.tally().reports_lost.add(added.lost);
        if added.is_first {
            // Its answer makes the background task send the backlog.
            self.enqueue(QueuedRequest::one_way(QueuedRequest::flushing(), None, 0), Priority::Normal);
        }
    }
}

/// Waits for a reply; `None` if the time has passed. [`Response::Failed`] becomes an error.
async fn reply_within(pending: &mut PendingReply, time: Duration) -> Option<Result<AgentReply, AskError>> {
    let reply = timeout(time.min(DEADLINE_MAX), &mut pending.receiver).await.ok()?;
    Some(reply.unwrap_or_else(|_| Err(queue::task_gone())).and_then(|reply| match reply.response {
        Response::Failed(failure) => Err(AskError::Failed(failure)),
        _ => Ok(reply),
    }))
}

impl ServiceEntry {
    /// Returns the client, unless it has been dropped.
    pub(crate) fn client(&self) -> Option<Client> {
        Client::of(self.owner())
    }

    /// Queues an outcome for the agent.
    pub(crate) fn enqueue(&self, call: CallReport) {
        // Once the client is dropped there is no connection to report on.
        let Some(client) = self.client() else { return };
        if !client.shared.queue.has_room(Priority::Normal) {
            return client.report_later(self.path(), call);
        }
        let queued = QueuedRequest {
            request: self.report(call),
            bound: None,
            reply: ReplyTo::Gathered { calls: 1 },
            wait: None,
        };
        client.enqueue(queued, Priority::Normal);
    }
}

/// How long an exiting program waits for reports to be sent: too short to notice.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_millis(100);

/// One turn of the wait after the deadline.
const TURN: Duration = Duration::from_millis(25);

/// The agent is unresponsive after this many turns without any answer: 250 ms, longer than a CPU quota stops a process.
const SILENT_TURNS: u32 = 10;

/// The most turns that a request waits behind others: 2 s.
const TURNS_MAX: u32 = 80;

/// A longer wait could overflow the clock.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(365 * 86_400);
