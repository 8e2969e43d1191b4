//! What callers put into the queue of the connection's task, and how they wait for the answer.
//!
//! **Invariant:** a grant never gets lost between the task and its asker. A grant that finds its asker gone is given
//! back by the task; one that was already handed over when the asker gives up is given back by [`PendingReply`]'s drop.

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use crate::entry::ServiceEntry;
use crate::error::AskError;
use crate::tally::LiveCounters;
use crate::wire::{Delayed, Permit, Request, Response, Word};

/// A connection's place in the order of this client's connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionNumber(pub(crate) u64);

/// One request on its way.
#[derive(Debug)]
pub(crate) struct QueuedRequest {
    pub(crate) request: Request,
    /// The only connection it may go to: a permit means nothing on another, or worse, something else.
    pub(crate) bound: Option<ConnectionNumber>,
    pub(crate) reply: ReplyTo,
}

/// Who is told the answer.
#[derive(Debug)]
pub(crate) enum ReplyTo {
    /// Somebody who waits.
    Caller(oneshot::Sender<Result<AgentReply, AskError>>),
    /// Nobody: a report of so many calls.
    Nobody { calls: u64 },
    /// Nobody, and it may go together with others.
    Gathered { calls: u64 },
    /// The service whose place on the page was asked for.
    Locating(Arc<ServiceEntry>),
    /// Whoever prints a refusal by this word.
    ReasonCache(Word),
}

/// An answer and the connection it came on.
#[derive(Debug)]
pub(crate) struct AgentReply {
    pub(crate) connection: ConnectionNumber,
    pub(crate) response: Response,
}

/// The asker's end. Dropped with a grant in it, it gives the permit back.
#[derive(Debug)]
pub(crate) struct PendingReply {
    pub(crate) receiver: oneshot::Receiver<Result<AgentReply, AskError>>,
    pub(crate) queue: mpsc::Sender<QueuedRequest>,
    pub(crate) tally: Arc<LiveCounters>,
}

impl QueuedRequest {
    /// A report that nobody waits for.
    pub(crate) fn one_way(request: Request, bound: Option<ConnectionNumber>, calls: u64) -> Self {
        Self { request, bound, reply: ReplyTo::Nobody { calls } }
    }

    /// One that is answered when all that was reported before is told: a report of nothing.
    pub(crate) fn flushing() -> Request {
        Request::ReportBatch { entries: Vec::new() }
    }

    /// Whether what is gathered must go before it.
    pub(crate) fn is_flushing(&self) -> bool {
        matches!(&self.request, Request::ReportBatch { entries } if entries.is_empty())
    }

    /// Whether its asker has given up, and nobody else is to know. How a call went is told all the same.
    pub(crate) fn is_abandoned(&self) -> bool {
        let tells =
            matches!(self.request, Request::Report { .. } | Request::ReportBatch { .. } | Request::Cancel { .. });
        !tells && matches!(&self.reply, ReplyTo::Caller(caller) if caller.is_closed())
    }

    /// It was not sent.
    pub(crate) fn fail(self, error: AskError, tally: &LiveCounters) {
        self.reply.fail(error, tally);
    }
}

impl ReplyTo {
    /// What it is the reply to was not sent.
    pub(crate) fn fail(self, error: AskError, tally: &LiveCounters) {
        match self {
            // An asker who is gone needs no answer.
            Self::Caller(caller) => drop(caller.send(Err(error))),
            Self::Nobody { calls } | Self::Gathered { calls } => tally.reports_lost.add(calls),
            Self::Locating(entry) => entry.leave_page(),
            // Then refusals have no reason.
            Self::ReasonCache(_) => {}
        }
    }
}

impl AgentReply {
    /// The request that gives back what this answer grants, if it grants anything.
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
        self.tally.given_back.one();
        if let Err(unsent) = self.queue.try_send(QueuedRequest::one_way(request, Some(answer.connection), 1)) {
            unsent.into_inner().fail(AskError::QueueFull, &self.tally);
        }
    }
}
