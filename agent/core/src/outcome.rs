//! How calls end, as the application reports it and as a breaker counts it.
//!
//! The application reports an [`Outcome`] with a [`Kind`] in its own words; a policy's `exceptions` and `ignore` lists
//! turn that into what counts (`Policy::classify`). A fault of the host itself is kept apart (Envoy's local origin): it
//! trips the host's own breaker and is never sent to peers.

mod kind;

use std::time::Duration;

pub use kind::{Cause, GRPC_NAMES, KIND_MAX, Kind, KindError};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Success,
    Failure,
    /// No answer in time.
    Timeout,
    /// The service turned the call away because of load (429). This is a failure in every rate, but not in the run of
    /// consecutive failures.
    Throttled,
    /// Not counted; the permit is released.
    Ignored,
    /// The call did not happen; the permit is given back.
    Cancelled,
    /// The caller stopped waiting. [`AnswerTimes`](crate::calls::answer_times::AnswerTimes) decides whether that
    /// is a timeout.
    Abandoned,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    #[default]
    Service,
    /// The failure arose on this host: name resolution, no route, or no free sockets.
    Host,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    pub outcome: Outcome,
    pub duration: Option<Duration>,
    pub kind: Option<Kind>,
    pub origin: Origin,
    /// How long the service has asked its callers to wait.
    pub retry_after: Option<Duration>,
    pub sequence: Sequence,
    /// Whether a proxy chose the instance. A proxy limits only whole services, so the call belongs to its service's
    /// backlog.
    pub is_balanced: bool,
    /// Whether a proxy failed it without an attempt, because earlier failures had ejected all instances.
    pub is_unsent: bool,
}

/// Whether it is known that no success came between a failure and the one reported before it. Counters have no order,
/// so failures derived from them are consecutive only where nothing succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sequence {
    #[default]
    Known,
    /// Known for the called instance, but not for its ancestors.
    KnownForInstance,
    Unknown,
}

impl Call {
    pub fn of(outcome: Outcome) -> Self {
        Self {
            outcome,
            duration: None,
            kind: None,
            origin: Origin::Service,
            retry_after: None,
            sequence: Sequence::Known,
            is_balanced: false,
            is_unsent: false,
        }
    }

    /// Returns the cause of a failed call: a timeout for every [`Outcome::Timeout`], otherwise the reported kind.
    /// An ignored call has one if it ended with a named error, such as a constraint violation.
    pub fn cause(&self) -> Option<Cause> {
        let said = self.kind.as_ref().map(Kind::cause);
        match self.outcome {
            Outcome::Success | Outcome::Cancelled | Outcome::Abandoned => None,
            Outcome::Ignored => self.kind.as_ref().filter(|kind| kind.is_error_reply()).map(Kind::cause),
            Outcome::Timeout => Some(said.filter(|said| said.is_timeout()).unwrap_or(Cause::TIMEOUT)),
            Outcome::Failure | Outcome::Throttled => said,
        }
    }

    /// Whether it may have failed on a connection that was already open. Proxies replace dead ones by themselves.
    pub fn may_have_lost_connection(&self) -> bool {
        let is_direct = self.origin == Origin::Service && !self.is_balanced && !self.is_unsent;
        is_direct && self.kind.as_ref().is_some_and(Kind::may_be_lost_connection)
    }

    /// Whether a kind that a policy lists matches this failed call, by its cause or by a class of its exception.
    /// An ignored status matches only its own number, because `4xx` or `HTTPError` would include every 404.
    pub fn is_of(&self, listed: &Kind) -> bool {
        let has_class = || self.kind.as_ref().is_some_and(|kind| listed.is_class_of(kind));
        match self.cause() {
            Some(cause) => listed.covers(cause) || has_class(),
            None => self.outcome == Outcome::Ignored && self.kind.as_ref().is_some_and(|of| listed.is_number_of(of)),
        }
    }
}

#[cfg(test)]
mod tests;
