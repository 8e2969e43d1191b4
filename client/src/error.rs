//! The errors of requests to the agent, and the rejection of a call.
//!
//! The two are kept apart because they mean opposite things: without an answer the call goes ahead (fail open), after a
//! rejection it must not.

pub(crate) mod as_error;
pub(crate) mod cold_box;
pub(crate) mod reasons;

use std::borrow::Cow;
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use self::cold_box::ColdBox;
use crate::wire::{DRILL, Evidence, Failure, Rejection, Retry, State, Word, page_nanos};

/// Why a request to the agent failed. After [`AskError::Late`] and [`AskError::NoAgent`] the agent may have processed
/// it; after the others nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AskError {
    /// No agent is listening, or the connection ended before the answer.
    #[error("cannot reach the agent: {0}")]
    NoAgent(Arc<str>),
    /// No answer within the deadline, connecting included.
    #[error("the agent did not respond within {}", humantime::format_duration(*.0))]
    Late(Duration),
    /// This client's request queue is full.
    #[error("too many requests to the agent are pending in this process")]
    QueueFull,
    /// The agent has as many connections as it allows.
    #[error("the agent has reached its connection limit")]
    AgentFull,
    /// The agent's response is malformed or does not match the request.
    #[error("protocol error: {0}")]
    Protocol(Arc<str>),
    /// The request does not fit in a frame.
    #[error("cannot complete the request: {0}")]
    TooLarge(Arc<str>),
    /// The agent did not carry out the request.
    #[error("{}", .0.text)]
    Failed(Failure),
}

/// The rejection of a call. It is small and built without a system call; details are computed on demand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejected {
    /// The page's decision.
    word: Word,
    /// In nanoseconds of the host's monotonic clock; 0 if unknown.
    until: u64,
    /// Empty if the page rejected a call without an adapter.
    details: ColdBox<Details>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Details {
    /// Whether the page requires a permit, and the agent did not answer in time.
    is_unconfirmed: bool,
    by: Option<RejectedBy>,
    source: Option<ClientError>,
}

/// The error with which an adapter's client says that it could not connect. It adds nothing to a comparison.
#[derive(Debug)]
struct ClientError(AssertUnwindSafe<Arc<dyn std::error::Error + Send + Sync>>);

impl Clone for ClientError {
    fn clone(&self) -> Self {
        Self(AssertUnwindSafe(Arc::clone(&self.0)))
    }
}

impl PartialEq for ClientError {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ClientError {}

/// The source of a rejection other than the page.
#[derive(Clone, Debug, PartialEq, Eq)]
enum RejectedBy {
    /// The agent itself, or the local breaker.
    Breaker(Rejection),
    /// This client, which is configured to reject calls while no agent answers.
    NoAgent(AskError),
    /// This client's bulkhead, which is at this limit.
    Saturated(u32),
}

/// Why a guarded call returned no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallError<E> {
    /// The call was rejected and not made.
    Rejected(Rejected),
    /// The call was dropped after the policy's or the caller's timeout.
    Timeout(Duration),
    /// The call returned an error.
    Failed(E),
}

/// An error of the guard rather than of the call: a rejection, or a timeout after which the guard dropped the call.
pub type GuardError = CallError<Infallible>;

impl<E> CallError<E> {
    /// Converts this into the caller's error type. The call's own error is converted as `?` would convert it without a
    /// guard. A rejection or a timeout is converted from a [`GuardError`].
    ///
    /// ```
    /// use breaker_client::CallError;
    ///
    /// let error: Box<dyn std::error::Error> = CallError::Failed(std::fmt::Error).into_error();
    /// assert!(error.is::<std::fmt::Error>());
    /// ```
    #[must_use]
    pub fn into_error<F: From<E> + From<GuardError>>(self) -> F {
        self.into_failed().map_or_else(F::from, F::from)
    }

    pub(crate) fn into_failed(self) -> Result<E, GuardError> {
        match self {
            Self::Rejected(rejected) => Err(CallError::Rejected(rejected)),
            Self::Timeout(limit) => Err(CallError::Timeout(limit)),
            Self::Failed(error) => Ok(error),
        }
    }
}

impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> CallError<E> {
    /// Boxes the call's own error unchanged, and a rejection or a timeout as a [`GuardError`].
    ///
    /// [`CallError::Failed`] has no `source()`, because `E` need not be an error. Use this for code that searches the
    /// sources.
    #[must_use]
    pub fn boxed(self) -> Box<dyn std::error::Error + Send + Sync> {
        self.into_failed().map_or_else(Into::into, Into::into)
    }
}

impl<E: std::fmt::Display> std::fmt::Display for CallError<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Rejected(rejected) => rejected.fmt(f),
            Self::Timeout(limit) => write!(f, "the call timed out after {}", humantime::format_duration(*limit)),
            Self::Failed(error) => write!(f, "{error}"),
        }
    }
}

/// The source identifies a rejection or a timeout in a chain of errors, because downcasting cannot find a generic type.
impl<E: std::fmt::Debug + std::fmt::Display> std::error::Error for CallError<E> {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Rejected(rejected) => Some(rejected),
            Self::Timeout(_) => Some(&CallTimedOut),
            Self::Failed(_) => None,
        }
    }
}

/// The source of [`CallError::Timeout`].
#[derive(Debug)]
pub(crate) struct CallTimedOut;

impl std::fmt::Display for CallTimedOut {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the call timed out")
    }
}

impl std::error::Error for CallTimedOut {
    /// tonic then reports it like a timeout of its own.
    #[cfg(feature = "tower")]
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&tonic::TimeoutExpired(()))
    }
}

impl AskError {
    pub(crate) fn no_agent(why: &std::io::Error) -> Self {
        if why.kind() == std::io::ErrorKind::PermissionDenied {
            return Self::NoAgent(format!("{MAY_NOT_CONNECT}{why}").into());
        }
        Self::NoAgent(why.to_string().into())
    }

    /// `lack` says how the agent has shown its age.
    pub(crate) fn too_old(lack: &str) -> Self {
        Self::protocol(format!("{TOO_OLD}{lack}"))
    }

    pub(crate) fn not_an_answer() -> Self {
        Self::protocol("the response does not match the request")
    }

    /// Returns whether the agent is too old for this client or request, and must be upgraded. The request had no effect.
    #[must_use]
    pub fn is_too_old(&self) -> bool {
        matches!(self, Self::Protocol(why) if why.starts_with(TOO_OLD))
    }

    /// Returns whether a socket exists that this process may not open. A group in the agent's `socket.owner`, or
    /// `socket.mode`, grants access. Any other [`AskError::NoAgent`] means that no agent is listening.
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
        Self { word, until, details: ColdBox::NOTHING }
    }

    pub(crate) fn with_reason(rejection: Rejection) -> Self {
        Self::by(RejectedBy::Breaker(rejection))
    }

    pub(crate) fn without_agent(why: AskError) -> Self {
        Self::by(RejectedBy::NoAgent(why))
    }

    pub(crate) fn saturated(most: u32) -> Self {
        Self::by(RejectedBy::Saturated(most))
    }

    /// Marks a rejection from the page as due to a late answer.
    pub(crate) fn unconfirmed(self) -> Self {
        Self { details: ColdBox::new(Details { is_unconfirmed: true, ..Details::default() }), ..self }
    }

    /// Returns this rejection for a later call, with the wait that is left.
    pub(crate) fn repeated_after(&self, age: Duration) -> Self {
        let Some(rejection) = self.rejection() else { return self.clone() };
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        let retry_after_ms = rejection.retry_after_ms.map(|wait| wait.saturating_sub(age_ms));
        Self::with_reason(Rejection { retry_after_ms, ..rejection.clone() })
    }

    fn by(by: RejectedBy) -> Self {
        Self { word: Word::NOBODY, until: 0, details: ColdBox::new(Details { by: Some(by), ..Details::default() }) }
    }

    /// Adds the client's own error for a failure to connect, so that its handlers and retry rules apply.
    #[cfg(feature = "tower")]
    pub(crate) fn with_source(self, source: impl std::error::Error + Send + Sync + 'static) -> Self {
        let source = Some(ClientError(AssertUnwindSafe(Arc::new(source))));
        Self { details: ColdBox::new(Details { source, ..self.details.get().cloned().unwrap_or_default() }), ..self }
    }

    fn rejected_by(&self) -> Option<&RejectedBy> {
        self.details.get()?.by.as_ref()
    }

    fn is_unconfirmed(&self) -> bool {
        self.details.get().is_some_and(|details| details.is_unconfirmed)
    }

    /// Returns the reason's code, such as `failure_rate`, `max_concurrent` or `rate_limited`. The client fetches the
    /// cause of a trip in the background, and until it arrives the code is `breaker_open`.
    #[must_use]
    pub fn code(&self) -> Cow<'_, str> {
        Cow::Borrowed(match self.rejected_by() {
            Some(RejectedBy::Breaker(rejection)) => &rejection.reason.code,
            Some(RejectedBy::NoAgent(_)) => "no_agent",
            Some(RejectedBy::Saturated(_)) => "max_concurrent",
            None if self.is_unconfirmed() => "unconfirmed",
            None => match (self.state(), reasons::of(self.word)) {
                (State::Ramping, _) => "ramping",
                (State::ForcedOpen, _) => "operator",
                (_, Some(known)) => return Cow::Owned(known.reason.code.clone()),
                (State::HalfOpen, None) => "not_our_probe",
                (_, None) => "breaker_open",
            },
        })
    }

    /// Returns whether a concurrency limit of this process or host rejected the call. Such a rejection says nothing
    /// about the service's health. It is false for the codes `calls_overdue` and `rate_limited`.
    #[must_use]
    pub fn is_saturated(&self) -> bool {
        match self.rejected_by() {
            Some(RejectedBy::Saturated(_)) => true,
            Some(RejectedBy::Breaker(rejection)) => rejection.reason.code == "max_concurrent",
            Some(RejectedBy::NoAgent(_)) => false,
            // The page rejects a closed service's calls only for a limit. The limit on overdue calls also forbids
            // retries.
            None => self.word.decision().is_some_and(|of| of.state == State::Closed && of.retry == Retry::Yes),
        }
    }

    /// Returns whether a drill rejected or failed the call, to test how this program reacts.
    #[must_use]
    pub fn is_drill(&self) -> bool {
        matches!(self.rejected_by(), Some(RejectedBy::Breaker(rejection)) if rejection.reason.code == DRILL)
    }

    /// Returns how long to wait before trying again, if known.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        match self.rejected_by() {
            Some(RejectedBy::Breaker(rejection)) => rejection.retry_after_ms.map(Duration::from_millis),
            Some(RejectedBy::NoAgent(_) | RejectedBy::Saturated(_)) => None,
            None if self.until == 0 => None,
            None => Some(Duration::from_nanos(self.until.saturating_sub(page_nanos()))),
        }
    }

    /// Returns the state of the breaker that rejected the call, which is the service's or an ancestor's. It is
    /// [`State::Closed`] if no breaker rejected the call.
    #[must_use]
    pub fn state(&self) -> State {
        match self.rejected_by() {
            Some(RejectedBy::Breaker(rejection)) => rejection.state,
            Some(RejectedBy::NoAgent(_) | RejectedBy::Saturated(_)) => State::Closed,
            None => self.word.decision().map_or(State::Open, |decision| decision.state),
        }
    }

    /// Returns the source of the evidence for the rejection.
    #[must_use]
    pub fn evidence(&self) -> Evidence {
        match self.rejected_by() {
            Some(RejectedBy::Breaker(rejection)) => rejection.evidence,
            Some(RejectedBy::NoAgent(_) | RejectedBy::Saturated(_)) => Evidence::Own,
            None => self.word.decision().map_or(Evidence::Own, |decision| decision.evidence),
        }
    }

    /// Returns the full rejection if it came from a request to the agent or from the in-process breaker. Returns `None`
    /// otherwise, as when the decision was read from shared memory. In that case use [`crate::Client::query`]; the
    /// reason is also in the `Display` text.
    #[must_use]
    pub fn rejection(&self) -> Option<&Rejection> {
        match self.rejected_by() {
            Some(RejectedBy::Breaker(rejection)) => Some(rejection),
            Some(RejectedBy::NoAgent(_) | RejectedBy::Saturated(_)) | None => None,
        }
    }
}

impl std::fmt::Display for Rejected {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.rejected_by() {
            Some(RejectedBy::Breaker(rejection)) => return write!(f, "{rejection}"),
            Some(RejectedBy::NoAgent(why)) => {
                return write!(f, "the call is rejected because the agent is unavailable: {why}");
            }
            Some(RejectedBy::Saturated(most)) => {
                return write!(f, "the call is rejected: the limit on calls in flight ({most}) is reached");
            }
            None if self.is_unconfirmed() => {
                return f.write_str("the call is rejected: the agent did not confirm a slot for the call in time");
            }
            None => {
                if let Some(why) = reasons::of(self.word) {
                    return write!(f, "{why}");
                }
            }
        }
        let state = match self.state() {
            State::Open => "open",
            State::ForcedOpen => "forced open",
            State::HalfOpen => "half-open",
            State::Ramping => "ramping up, and only a share of calls is allowed",
            State::Closed | State::Disabled | State::MetricsOnly => "not accepting calls",
        };
        let whose = match self.evidence() {
            Evidence::Own => "calls on this host",
            Evidence::Operator => "an operator",
            Evidence::Cluster => "calls on this host and its peers",
            Evidence::Hearsay => "calls on other hosts",
        };
        write!(f, "the call is rejected: the breaker is {state} (source: {whose})")
    }
}

impl std::error::Error for Rejected {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&**self.details.get()?.source.as_ref()?.0)
    }
}

/// The message prefix for a denied connection. It is not a variant, so that applications' matches keep working.
const MAY_NOT_CONNECT: &str = "this process cannot open the socket: ";

/// Marks an [`AskError::Protocol`] for an agent that must be upgraded. The enum cannot gain a variant.
const TOO_OLD: &str = "the agent is too old: ";
