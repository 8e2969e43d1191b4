//! The requests that callers queue for the background task, and how they wait for replies.
//!
//! **Invariant:** a grant is never lost between the task and the caller. If the caller is gone, the task returns the
//! permit. If the caller gives up after the grant was delivered, dropping [`PendingReply`] returns it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{mpsc, oneshot};

use crate::counters::LiveCounters;
use crate::error::AskError;
use crate::fast_path::entry::ServiceEntry;
use crate::request::Progress;
use crate::wire::instances::SecondAttempt;
use crate::wire::waiting::{WaitMessage, WaitReport};
use crate::wire::{Delayed, Permit, Pick, Request, Response, Word};

/// The callers' end of the queue.
#[derive(Clone, Debug)]
pub(crate) struct QueueSender {
    sender: mpsc::UnboundedSender<QueuedRequest>,
    len: Arc<AtomicUsize>,
    len_max: usize,
    tally: Arc<LiveCounters>,
}

/// The background task's end of the queue.
#[derive(Debug)]
pub(crate) struct QueueReceiver {
    receiver: mpsc::UnboundedReceiver<QueuedRequest>,
    len: Arc<AtomicUsize>,
}

/// Which limit of the queue applies to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    /// The configured length.
    Normal,
    /// [`RESERVE`] more, for requests that keep calls guarded during a burst.
    Reserved,
    /// None, for the end of a permit. A lost one would occupy the permit's slot, and the agent limits their number.
    Always,
}

/// Creates a queue for `len_max` requests of normal priority.
pub(crate) fn channel(len_max: usize, tally: &Arc<LiveCounters>) -> (QueueSender, QueueReceiver) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let len = Arc::new(AtomicUsize::new(0));
    (QueueSender { sender, len: Arc::clone(&len), len_max, tally: Arc::clone(tally) }, QueueReceiver { receiver, len })
}

impl QueueSender {
    /// Queues a request without waiting. If there is no room, the request fails.
    pub(crate) fn send(&self, queued: QueuedRequest, priority: Priority) {
        if !self.has_room(priority) {
            return queued.fail(AskError::QueueFull, &self.tally);
        }
        self.len.fetch_add(1, Ordering::Relaxed);
        if let Err(unsent) = self.sender.send(queued) {
            self.len.fetch_sub(1, Ordering::Relaxed);
            unsent.0.fail(task_gone(), &self.tally);
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }

    pub(crate) fn has_room(&self, priority: Priority) -> bool {
        let len = self.len.load(Ordering::Relaxed);
        match priority {
            Priority::Normal => len < self.len_max,
            Priority::Reserved => len < self.len_max + RESERVE,
            Priority::Always => true,
        }
    }
}

impl QueueReceiver {
    /// Waits for the next request; `None` once all senders are dropped. Cancel safe.
    pub(crate) async fn recv(&mut self) -> Option<QueuedRequest> {
        let queued = self.receiver.recv().await?;
        self.len.fetch_sub(1, Ordering::Relaxed);
        Some(queued)
    }

    pub(crate) fn try_recv(&mut self) -> Option<QueuedRequest> {
        let queued = self.receiver.try_recv().ok()?;
        self.len.fetch_sub(1, Ordering::Relaxed);
        Some(queued)
    }

    pub(crate) fn len(&self) -> usize {
        self.receiver.len()
    }
}

pub(crate) fn task_gone() -> AskError {
    AskError::NoAgent("this client's background task has stopped".into())
}

/// More tasks than a process starts at once. Their requests take about 20 MB.
const RESERVE: usize = 65_536;

/// The sequence number of one of this client's connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionNumber(pub(crate) u64);

/// Identifies a permit that the agent tracks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ticket {
    pub(crate) id: u64,
    pub(crate) connection: ConnectionNumber,
}

/// A request whose answer is awaited.
#[derive(Debug)]
pub(crate) struct Question {
    pub(crate) request: Request,
    /// The permit whose held slot an `Acquire` may borrow.
    pub(crate) held: Option<Ticket>,
    pub(crate) progress: Option<Progress>,
}

impl From<Request> for Question {
    fn from(request: Request) -> Self {
        Self { request, held: None, progress: None }
    }
}

/// A request, and where its response goes.
#[derive(Debug)]
pub(crate) struct QueuedRequest {
    pub(crate) request: Request,
    /// The only connection it may use. On another, a permit id is unknown or names a different call.
    pub(crate) bound: Option<ConnectionNumber>,
    pub(crate) reply: ReplyTo,
    pub(crate) wait: Option<WaitNote>,
}

/// What a request tells the agent of waiting, nested and continuing calls.
#[derive(Debug)]
pub(crate) enum WaitNote {
    /// The wait is 0 for a call that cannot wait.
    Acquire {
        wait_us: u64,
        held: Option<Ticket>,
        progress: Option<Progress>,
    },
    Report(Box<WaitReport>),
    /// Holds or releases a slot. It is sent in place of the request.
    Slot(Box<WaitMessage>),
    /// It is also sent in place of the request.
    SecondAttempt(Box<SecondAttempt>),
}

/// The recipient of a response.
#[derive(Debug)]
pub(crate) enum ReplyTo {
    /// A waiting caller.
    Caller(oneshot::Sender<Result<AgentReply, AskError>>),
    /// None: the request is a one-way report of `calls` calls.
    Nobody { calls: u64 },
    /// None, and the report may be batched.
    Gathered { calls: u64 },
    /// The service whose slot was requested.
    Locating(Arc<ServiceEntry>),
    /// The cache of rejection reasons, which stores the reply under this decision.
    ReasonCache(Word),
}

/// An answer and the connection it came on.
#[derive(Debug)]
pub(crate) struct AgentReply {
    pub(crate) connection: ConnectionNumber,
    pub(crate) response: Response,
}

/// The caller's end of the reply channel. Dropping it returns any unread grant.
#[derive(Debug)]
pub(crate) struct PendingReply {
    pub(crate) receiver: oneshot::Receiver<Result<AgentReply, AskError>>,
    pub(crate) queue: QueueSender,
}

impl QueuedRequest {
    /// Creates a request whose response is not awaited.
    pub(crate) fn one_way(request: Request, bound: Option<ConnectionNumber>, calls: u64) -> Self {
        Self { request, bound, reply: ReplyTo::Nobody { calls }, wait: None }
    }

    /// Returns an empty batch, which the agent answers after all earlier reports.
    pub(crate) fn flushing() -> Request {
        Request::ReportBatch { entries: Vec::new() }
    }

    /// Returns whether it stems from a call that can wait.
    pub(crate) fn is_of_waiter(&self) -> bool {
        matches!(self.wait, Some(WaitNote::Acquire { wait_us: 1.., .. } | WaitNote::Report(_)))
    }

    /// Returns whether batched reports must be sent first.
    pub(crate) fn is_flushing(&self) -> bool {
        matches!(&self.request, Request::ReportBatch { entries } if entries.is_empty())
            && matches!(self.reply, ReplyTo::Caller(_))
    }

    /// Returns whether the request can be skipped because its caller gave up. Reports are never skipped. Nor is a
    /// call that the page has selected: the agent must learn that its probe was cancelled, or it admits no more.
    pub(crate) fn is_abandoned(&self) -> bool {
        let tells = matches!(
            self.request,
            Request::Report { .. }
                | Request::ReportBatch { .. }
                | Request::Cancel { .. }
                | Request::Acquire { pick: Pick::Client, .. }
        );
        !tells && matches!(&self.reply, ReplyTo::Caller(caller) if caller.is_closed())
    }

    /// Handles a request that could not be sent.
    pub(crate) fn fail(self, error: AskError, tally: &LiveCounters) {
        self.reply.fail(error, tally);
    }
}

impl ReplyTo {
    /// Handles a request that could not be sent.
    pub(crate) fn fail(self, error: AskError, tally: &LiveCounters) {
        match self {
            // The caller may have given up.
            Self::Caller(caller) => drop(caller.send(Err(error))),
            Self::Nobody { calls } | Self::Gathered { calls } => tally.reports_lost.add(calls),
            Self::Locating(entry) => entry.leave_page(),
            // Rejections then print without a reason.
            Self::ReasonCache(_) => {}
        }
    }
}

impl AgentReply {
    /// Returns the request that cancels the permit in this reply, if there is one.
    pub(crate) fn giving_back(&self) -> Option<Request> {
        match self.response {
            Response::Granted(Permit { id: Some(permit), .. })
            | Response::Delayed(Delayed { answer: Ok(Permit { id: Some(permit), .. }), .. }) => {
                Some(Request::Cancel { permit })
            }
            _ => None,
        }
    }
}

impl Drop for PendingReply {
    fn drop(&mut self) {
        self.receiver.close();
        let Ok(Ok(answer)) = self.receiver.try_recv() else { return };
        let Some(request) = answer.giving_back() else { return };
        self.queue.tally.given_back.one();
        self.queue.send(QueuedRequest::one_way(request, Some(answer.connection), 1), Priority::Always);
    }
}
