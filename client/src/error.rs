//! Why a question to the agent has no answer, and what a refused call is told.
//!
//! The two are kept apart because they mean opposite things: without an answer the call goes ahead (fail open), after a
//! rejection it must not.

use std::sync::Arc;
use std::time::Duration;

use crate::rare::ColdBox;
use crate::reasons;
use crate::wire::{DRILL, Evidence, Failure, Rejection, State, Word, page_nanos};

/// Why a question was not answered. Only [`AskError::Late`] and [`AskError::NoAgent`] leave open whether the agent took
/// the question in; after the others nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AskError {
    /// Nobody listens, or the connection ended before the answer.
    #[error("no agent answers: {0}")]
    NoAgent(Arc<str>),
    /// No answer within the deadline, connecting included.
    #[error("the agent did not answer within {}", humantime::format_duration(*.0))]
    Late(Duration),
    /// Too many questions of this process are waiting already.
    #[error("too many questions of this process wait for the agent already")]
    QueueFull,
    /// The agent has as many connections as it allows.
    #[error("the agent has as many connections as it allows")]
    AgentFull,
    /// The agent's bytes are no answer to what was asked.
    #[error("the agent does not speak this protocol: {0}")]
    Protocol(Arc<str>),
    /// The question does not fit in a frame.
    #[error("cannot be asked: {0}")]
    TooLarge(Arc<str>),
    /// The agent did not carry out the request.
    #[error("{}", .0.text)]
    Failed(Failure),
}

/// A call may not go ahead. Small, and made without a system call: what costs more is found out when it is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejected {
    /// What the page says.
    word: Word,
    /// In nanoseconds of the host's monotonic clock; 0 if nobody can tell.
    until: u64,
    /// Who refuses, if it is not the page.
    by: ColdBox<RejectedBy>,
}

/// Who refuses beside the agent's page.
#[derive(Clone, Debug, PartialEq, Eq)]
enum RejectedBy {
    /// The agent itself.
    Agent(Rejection),
    /// This client, because no agent answers and it was told to.
    NoAgent(AskError),
    /// This client: it has so many calls under way, and may have no more.
    Saturated(u32),
}

/// Why a guarded call has no value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError<E> {
    /// It did not happen.
    #[error(transparent)]
    Rejected(Rejected),
    /// It was dropped after the time the policy, or the caller, gives it.
    #[error("no answer within {}", humantime::format_duration(*.0))]
    Timeout(Duration),
    /// It failed by itself.
    #[error("{0}")]
    Failed(E),
}

impl AskError {
    pub(crate) fn no_agent(why: &std::io::Error) -> Self {
        if why.kind() == std::io::ErrorKind::PermissionDenied {
            return Self::NoAgent(format!("{MAY_NOT_CONNECT}{why}").into());
        }
        Self::NoAgent(why.to_string().into())
    }

    /// Whether there is a socket that this process may not open: an agent may run, but for other users. Its `socket.owner`,
    /// which names a group, or `socket.mode` lets them in. Otherwise [`AskError::NoAgent`] says that nobody listens.
    #[must_use]
    pub fn may_not_connect(&self) -> bool {
        matches!(self, Self::NoAgent(why) if why.starts_with(MAY_NOT_CONNECT))
    }

    pub(crate) fn protocol(why: impl Into<Arc<str>>) -> Self {
        Self::Protocol(why.into())
    }
}

impl Rejected {
    #[inline(always)]
    pub(crate) fn by_page(word: Word, until: u64) -> Self {
        Self { word, until, by: ColdBox::NOTHING }
    }

    pub(crate) fn by_agent(rejection: Rejection) -> Self {
        Self::by(RejectedBy::Agent(rejection))
    }

    pub(crate) fn without_agent(why: AskError) -> Self {
        Self::by(RejectedBy::NoAgent(why))
    }

    pub(crate) fn saturated(most: u32) -> Self {
        Self::by(RejectedBy::Saturated(most))
    }

    fn by(by: RejectedBy) -> Self {
        Self { word: Word::NOBODY, until: 0, by: ColdBox::new(by) }
    }

    /// Whether it is for the number of calls that are under way already, here or on the host. That says nothing about the
    /// service.
    #[must_use]
    pub fn is_saturated(&self) -> bool {
        match self.by.get() {
            Some(RejectedBy::Saturated(_)) => true,
            Some(RejectedBy::Agent(rejection)) => rejection.reason.code == "max_concurrent",
            Some(RejectedBy::NoAgent(_)) | None => false,
        }
    }

    /// Whether the call was refused, or failed, by a drill: somebody wants to see what this program does then.
    #[must_use]
    pub fn is_drill(&self) -> bool {
        matches!(self.by.get(), Some(RejectedBy::Agent(rejection)) if rejection.reason.code == DRILL)
    }

    /// When to ask again; `None` if nobody can tell.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        match self.by.get() {
            Some(RejectedBy::Agent(rejection)) => rejection.retry_after_ms.map(Duration::from_millis),
            Some(RejectedBy::NoAgent(_) | RejectedBy::Saturated(_)) => None,
            None if self.until == 0 => None,
            None => Some(Duration::from_nanos(self.until.saturating_sub(page_nanos()))),
        }
    }

    /// The state that refuses: that of the service, or of an ancestor. Closed if it is no state that refuses.
    #[must_use]
    pub fn state(&self) -> State {
        match self.by.get() {
            Some(RejectedBy::Agent(rejection)) => rejection.state,
            Some(RejectedBy::NoAgent(_) | RejectedBy::Saturated(_)) => State::Closed,
            None => self.word.decision().map_or(State::Open, |decision| decision.state),
        }
    }

    /// Whose evidence the refusal rests on.
    #[must_use]
    pub fn evidence(&self) -> Evidence {
        match self.by.get() {
            Some(RejectedBy::Agent(rejection)) => rejection.evidence,
            Some(RejectedBy::NoAgent(_) | RejectedBy::Saturated(_)) => Evidence::Own,
            None => self.word.decision().map_or(Evidence::Own, |decision| decision.evidence),
        }
    }

    /// Everything about it, where the agent itself was asked. For a call that was refused by the page
    /// [`crate::Client::query`] tells; why it was refused is in the text.
    #[must_use]
    pub fn rejection(&self) -> Option<&Rejection> {
        match self.by.get() {
            Some(RejectedBy::Agent(rejection)) => Some(rejection),
            Some(RejectedBy::NoAgent(_) | RejectedBy::Saturated(_)) | None => None,
        }
    }
}

impl std::fmt::Display for Rejected {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.by.get() {
            Some(RejectedBy::Agent(rejection)) => return write!(f, "{rejection}"),
            Some(RejectedBy::NoAgent(why)) => return write!(f, "the call is refused for want of an agent: {why}"),
            Some(RejectedBy::Saturated(most)) => {
                return write!(f, "the call is refused: {most} are under way, no more may be");
            }
            None => {
                if let Some(why) = reasons::of(self.word) {
                    return f.write_str(&why);
                }
            }
        }
        let state = match self.state() {
            State::Open => "open",
            State::ForcedOpen => "forced open",
            State::HalfOpen => "half-open",
            State::Ramping => "coming back, and only a share of its calls goes",
            State::Closed | State::Disabled | State::MetricsOnly => "not to be called",
        };
        let whose = match self.evidence() {
            Evidence::Own => "by calls of this host",
            Evidence::Operator => "by an operator",
            Evidence::Cluster => "by calls of this host and its peers",
            Evidence::Hearsay => "by calls of its peers",
        };
        write!(f, "the call is refused: its service is {state}, {whose}")
    }
}

impl std::error::Error for Rejected {}

/// How the reason begins where the system does not let this process connect. The error's variants are the same for every
/// reason, so that what applications match on stays as it is.
const MAY_NOT_CONNECT: &str = "this process may not open its socket: ";
