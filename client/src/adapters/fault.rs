//! Classifies an error by its chain of sources, so that it keeps its meaning when it is wrapped.
//!
//! A DNS failure, a missing route or running out of sockets says nothing about the service: another host may reach it.
//! Such a failure trips this host's breaker but is never sent to peers. HTTP and gRPC libraries wrap the system's
//! error, so the whole chain of sources is searched.

#[cfg(feature = "fallback")]
mod attribution;

use std::error::Error;
use std::io;

use rustix::io::Errno;

use super::database::{NO_CREDENTIALS, NO_ROWS, POOL_TIMEOUT, WRONG_TYPE, ignored, of_code};
use crate::error::as_error::AsError;
use crate::error::{CallTimedOut, Rejected};
use crate::wire::{CallReport, Outcome};

/// Returns whether this host caused an error: a name does not resolve, or the host has no route, no address or no free
/// sockets. Use it in an application's own `classify`, with [`CallReport::own_fault`].
///
/// ```
/// use breaker_client::{is_own_fault, wire::CallReport};
///
/// fn classify<T>(ended: &Result<T, std::io::Error>) -> CallReport {
///     match ended {
///         Ok(_) => CallReport::success(),
///         Err(error) if is_own_fault(error) => CallReport::failure("connect").own_fault(),
///         Err(_) => CallReport::failure("connect"),
///     }
/// }
/// ```
#[must_use]
pub fn is_own_fault(error: &(dyn Error + 'static)) -> bool {
    has_cause(error, &|cause| match cause.downcast_ref::<io::Error>() {
        Some(said) => match said.raw_os_error() {
            Some(code) => OWN_FAULTS.contains(&Errno::from_raw_os_error(code)),
            None => is_without_address(&said.to_string()),
        },
        None => is_without_address(&cause.to_string()),
    })
}

impl CallReport {
    /// Classifies an error by its chain of sources. Use it in an application's own `classify`.
    ///
    /// - Another breaker's rejection means that the call was not made, and so does an error of the caller's own request
    ///   body.
    /// - A request that hyper or reqwest refuses to send is ignored, as is a query of tokio-postgres or sqlx that finds
    ///   no row or uses a wrong type.
    /// - A request that meets a graceful HTTP/2 `GOAWAY` counts as abandoned, but retries and fallbacks still apply.
    /// - A timeout error counts as a timeout.
    /// - With the feature `reqwest`, an error for an HTTP status counts as that status. With the feature `tower`,
    ///   so does a gRPC status that tonic has received.
    /// - Any other error is a failure of this `kind`, marked as this host's fault if [`is_own_fault`] says so.
    ///
    /// A cache of responses does not answer such an error if `kind` is `connect` or `error`, unless it is a network
    /// error. Any other `kind` marks it as the service's failure, except for [`io::ErrorKind::PermissionDenied`].
    ///
    /// For a refused connection, the class `ECONNREFUSED` is appended to the kind `connect`, so that a dead service
    /// trips as soon as it reaches the policy's thresholds. Policies and views see only the kind.
    #[must_use]
    pub fn of_error(error: &(dyn Error + 'static), kind: &str) -> Self {
        #[cfg(feature = "fallback")]
        crate::call::inner_outcome::record_error(kind, || attribution::of_error(error, kind));
        if has_cause(error, &|cause| cause.is::<Rejected>() || begins_with(cause, &UPLOAD_FAILED)) {
            Self::of(Outcome::Cancelled)
        } else if has_cause(error, &|cause| begins_with(cause, &NOT_SENT)) {
            Self::of(Outcome::Ignored)
        } else if has_cause(error, &|cause| begins_with(cause, &[GOAWAY_RECEIVED])) {
            Self { kind: Some(GOAWAY.to_owned()), ..Self::of(Outcome::Abandoned) }
        } else if has_cause(error, &|cause| begins_with(cause, &NO_ROWS)) {
            ignored("no_rows".to_owned())
        } else if has_cause(error, &|cause| begins_with(cause, &WRONG_TYPE)) {
            ignored("misuse".to_owned())
        } else if has_cause(error, &|cause| begins_with(cause, &NO_CREDENTIALS)) {
            of_code("no_credentials".to_owned())
        } else if has_cause(error, &|cause| begins_with(cause, &POOL_TIMEOUT)) {
            of_code("pool_timeout".to_owned())
        } else if let Some(status) = causes(error).find_map(carried_status) {
            Self::of_status(status)
        } else if is_own_fault(error) {
            Self::failure(kind).own_fault()
        } else if has_cause(error, &is_timeout) {
            Self::of(Outcome::Timeout)
        } else if kind == "connect" && has_cause(error, &is_refusal) {
            Self::failure(kind).refused()
        } else {
            causes(error).find_map(grpc_reply).unwrap_or_else(|| Self::failure(kind))
        }
    }

    /// Classifies any `Ok` as a success, and an error as [`CallReport::of_error`] does. The kind of a failure is `connect`
    /// for a refused or lost connection, and otherwise `error`. Pass it wherever a method takes `classify`.
    #[must_use]
    pub fn of_result<T, E: AsError<How>, How>(result: &Result<T, E>) -> Self {
        let Err(error) = result.as_ref().map_err(E::as_error) else { return Self::success() };
        Self::of_error(error, if is_connection_error(error) { "connect" } else { "error" })
    }

    /// Whether the caller has got no usable answer, so that a retry or a fallback applies.
    pub(crate) fn is_unserved(&self) -> bool {
        matches!(self.outcome, Outcome::Failure | Outcome::Timeout | Outcome::Throttled)
            || self.outcome == Outcome::Abandoned && self.kind.as_deref() == Some(GOAWAY)
    }

    /// Whether it is an answer such as "forbidden" or "not found", which outdates a cached response.
    #[cfg(feature = "fallback")]
    pub(crate) fn is_negative(&self) -> bool {
        self.outcome == Outcome::Ignored && !matches!(self.kind.as_deref(), Some("http_408" | "timeout"))
    }

    /// Classifies an HTTP status.
    pub(crate) fn of_status(status: u16) -> Self {
        match status {
            429 => Self { kind: Some("http_429".to_owned()), ..Self::of(Outcome::Throttled) },
            500.. => Self::failure(format!("http_{status}")),
            400..=499 => ignored(format!("http_{status}")),
            _ => Self::success(),
        }
    }
}

/// Returns whether a connection could not be made, or was lost.
fn is_connection_error(error: &(dyn Error + 'static)) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionRefused, ConnectionReset};
    let mut kinds = causes(error).filter_map(|cause| Some(cause.downcast_ref::<io::Error>()?.kind()));
    kinds.any(|kind| matches!(kind, BrokenPipe | ConnectionAborted | ConnectionRefused | ConnectionReset))
        || is_own_fault(error)
}

/// The system's error has no message of its own. One with a message may stand for a rejection, whose type a transparent
/// wrapper or a conversion has hidden.
fn is_refusal(cause: &(dyn Error + 'static)) -> bool {
    cause
        .downcast_ref::<io::Error>()
        .is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused && error.get_ref().is_none())
}

/// Returns whether the peer has ended a whole connection. The reset of one HTTP/2 stream is an answer.
#[cfg(feature = "reqwest")]
pub(super) fn is_reset_or_close(error: &(dyn Error + 'static)) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    has_cause(error, &|cause| match cause.downcast_ref::<io::Error>() {
        Some(error) => matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof),
        None => begins_with(cause, &CLOSED),
    })
}

/// A status that tonic has derived from another error has that as its source.
#[cfg(feature = "tower")]
fn grpc_reply(cause: &(dyn Error + 'static)) -> Option<CallReport> {
    let status = cause.downcast_ref::<tonic::Status>().filter(|status| status.source().is_none())?;
    Some(super::classify::grpc_answer(status.code() as u16))
}

#[cfg(not(feature = "tower"))]
fn grpc_reply(_: &(dyn Error + 'static)) -> Option<CallReport> {
    None
}

/// Returns whether an error stems from sending a request, or from a breaker in front of it.
#[cfg(feature = "reqwest")]
pub(crate) fn is_of_a_request(error: &(dyn Error + 'static)) -> bool {
    is_connection_error(error)
        || has_cause(error, &|cause| {
            // A transparent wrapper hides reqwest's error, but shows its message.
            reqwest_error(cause)
                .map_or_else(|| cause.to_string().starts_with("error sending request"), |error| !error.is_builder())
                || cause.is::<Rejected>()
                || is_timeout(cause)
        })
}

#[cfg(feature = "reqwest")]
fn reqwest_error<'e>(cause: &'e (dyn Error + 'static)) -> Option<&'e reqwest::Error> {
    match cause.downcast_ref() {
        Some(reqwest_middleware::Error::Reqwest(error)) => Some(error),
        _ => cause.downcast_ref(),
    }
}

#[cfg(feature = "reqwest")]
fn carried_status(cause: &(dyn Error + 'static)) -> Option<u16> {
    Some(reqwest_error(cause)?.status()?.as_u16())
}

#[cfg(not(feature = "reqwest"))]
fn carried_status(_: &(dyn Error + 'static)) -> Option<u16> {
    None
}

fn is_timeout(cause: &(dyn Error + 'static)) -> bool {
    match cause.downcast_ref::<io::Error>() {
        Some(error) => error.kind() == io::ErrorKind::TimedOut,
        None => cause.is::<CallTimedOut>() || LATE.contains(&cause.to_string().as_str()),
    }
}

fn begins_with(cause: &dyn Error, messages: &[&str]) -> bool {
    let text = cause.to_string();
    messages.iter().any(|message| text.starts_with(message))
}

/// Returns whether `holds` is true of the error or any of its sources.
fn has_cause(error: &(dyn Error + 'static), holds: &dyn Fn(&(dyn Error + 'static)) -> bool) -> bool {
    causes(error).any(holds)
}

pub(super) fn causes<'e>(error: &'e (dyn Error + 'static)) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    let causes = std::iter::successors(Some(error), |&cause| {
        // `io::Error::source` skips the wrapped error, so unwrap it explicitly.
        let inner = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        inner.map(|inner| inner as &(dyn Error + 'static)).or_else(|| cause.source())
    });
    causes.take(CAUSES_MAX)
}

/// Recognizes DNS failures by the messages of std and hyper, since they have no error kind.
fn is_without_address(text: &str) -> bool {
    ["failed to lookup address information", "could not resolve to any address", "dns error"]
        .iter()
        .any(|beginning| text.starts_with(beginning))
}

/// The errors that mean this host cannot even start a call.
const OWN_FAULTS: [Errno; 7] = [
    Errno::MFILE,
    Errno::NFILE,
    Errno::ADDRNOTAVAIL,
    Errno::NETDOWN,
    Errno::NETUNREACH,
    Errno::HOSTUNREACH,
    Errno::NOBUFS,
];

/// The timeout messages of tokio, tower, tonic, hyper and reqwest, whose error types are not available here.
const LATE: [&str; 5] =
    ["deadline has elapsed", "request timed out", "Timeout expired", "operation timed out", "keep-alive timed out"];

/// The messages of hyper and h2 for a request body that fails or is shorter than declared.
const UPLOAD_FAILED: [&str; 3] =
    ["error from user's Body stream", "user body write aborted", "stream error sent by user"];

/// The messages of hyper and reqwest for an invalid request, and for a redirect that the caller's policy forbids.
const NOT_SENT: [&str; 4] = ["client error (User", "invalid URL, ", "builder error", "error following redirect"];

/// The messages of hyper for a connection that has closed under a request.
#[cfg(feature = "reqwest")]
const CLOSED: [&str; 2] = ["connection closed", "channel closed"];

/// The message of h2 for a request that was sent while a healthy server retired the connection, and its kind.
const GOAWAY_RECEIVED: &str = "connection error received: not a result of an error";
const GOAWAY: &str = "goaway";

/// Bounds the search, in case an error is its own source.
const CAUSES_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::CallError;

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Wrapped(&'static str, #[source] Option<Box<dyn Error + Send + Sync>>);

    fn system(errno: Errno) -> io::Error {
        io::Error::from_raw_os_error(errno.raw_os_error())
    }

    #[test]
    fn own_fault_is_detected_in_wrapped_system_errors() {
        for (errno, is_ours) in [
            (Errno::NETUNREACH, true),
            (Errno::MFILE, true),
            (Errno::ADDRNOTAVAIL, true),
            (Errno::CONNREFUSED, false),
            (Errno::CONNRESET, false),
            (Errno::TIMEDOUT, false),
        ] {
            assert_eq!(is_own_fault(&system(errno)), is_ours, "{errno:?}");
            let twice = Wrapped("request", Some(Box::new(Wrapped("connect", Some(system(errno).into())))));
            assert_eq!(is_own_fault(&twice), is_ours, "{errno:?} in an error of a library");
            let other = io::Error::other(Wrapped("connect", Some(Box::new(io::Error::other(system(errno))))));
            assert_eq!(is_own_fault(&other), is_ours, "{errno:?} in I/O errors");
        }
        assert!(is_own_fault(&Wrapped("dns error", None)));
        assert!(!is_own_fault(&Wrapped("no dns error", None)));
    }

    /// A label has at most 63 characters, so no DNS query is sent for this name.
    #[test]
    fn a_name_that_does_not_resolve_is_our_fault() {
        let name = format!("{}.invalid", "a".repeat(64));
        let error = std::net::ToSocketAddrs::to_socket_addrs(&(name.as_str(), 80)).map(drop).unwrap_err();
        assert!(is_own_fault(&error), "{error:?}");
    }

    #[test]
    fn a_wrapped_rejection_or_timeout_of_another_guard_keeps_its_meaning() {
        let outcome = |error: CallError<&'static str>| {
            let wrapped = Wrapped("lookup", Some(Box::new(io::Error::other(error))));
            CallReport::of_error(&wrapped, "connect").outcome
        };
        assert_eq!(outcome(CallError::Rejected(Rejected::saturated(1))), Outcome::Cancelled);
        assert_eq!(outcome(CallError::Timeout(std::time::Duration::from_secs(1))), Outcome::Timeout);
        assert_eq!(outcome(CallError::Failed("reset")), Outcome::Failure);
    }

    #[cfg(feature = "reqwest")]
    #[test]
    fn a_wrapped_status_counts_as_that_status() {
        for (status, expected) in [(404, Outcome::Ignored), (429, Outcome::Throttled), (503, Outcome::Failure)] {
            let response = http::Response::builder().status(status).body("").unwrap();
            let error = reqwest::Response::from(response).error_for_status().unwrap_err();
            let wrapped = Wrapped("retries exhausted", Some(Box::new(reqwest_middleware::Error::Reqwest(error))));
            assert_eq!(CallReport::of_error(&wrapped, "connect").outcome, expected);
            assert!(is_of_a_request(&wrapped));
        }
        assert!(!is_of_a_request(&Wrapped("cache", Some(system(Errno::NOENT).into()))));
    }

    #[test]
    fn only_a_graceful_goaway_is_abandoned_and_any_is_retried() {
        for (message, expected) in [
            ("connection error received: not a result of an error", Outcome::Abandoned),
            ("connection error received: unexpected internal error encountered", Outcome::Failure),
        ] {
            let report = CallReport::of_error(&Wrapped("http2 error", Some(message.into())), "connect");
            assert_eq!((report.outcome, report.is_unserved()), (expected, true));
        }
        assert!(!CallReport::of(Outcome::Abandoned).is_unserved());
    }

    #[test]
    fn a_refused_connection_has_its_class_however_it_is_wrapped() {
        let refused = || system(Errno::CONNREFUSED);
        let errors: [Box<dyn Error>; 4] = [
            refused().into(),
            io::Error::from(io::ErrorKind::ConnectionRefused).into(),
            Wrapped("request", Some(refused().into())).into(),
            io::Error::new(io::ErrorKind::ConnectionRefused, Wrapped("connect", Some(refused().into()))).into(),
        ];
        for error in errors {
            assert_eq!(CallReport::of_result(&Err::<(), _>(error)), CallReport::failure("connect\u{1f}ECONNREFUSED"));
        }
        assert_eq!(CallReport::of_error(&refused(), "smtp"), CallReport::failure("smtp"));
    }

    #[cfg(feature = "tower")]
    #[test]
    fn rejection_is_not_classified_as_a_refused_connection() {
        #[derive(Debug, thiserror::Error)]
        #[error(transparent)]
        struct Transparent(Rejected);

        let refused = io::ErrorKind::ConnectionRefused;
        let rejected = || Rejected::saturated(1).with_source(io::Error::new(refused, "the request was not sent"));
        let report = |error: &(dyn Error + 'static)| CallReport::of_error(error, "connect");
        assert_eq!(report(&io::Error::new(refused, rejected())), CallReport::of(Outcome::Cancelled));
        assert_eq!(report(&tonic::Status::from_error(rejected().into())), CallReport::of(Outcome::Cancelled));
        assert_eq!(report(&Transparent(rejected())), CallReport::failure("connect"));
        assert_eq!(report(&io::Error::new(refused, rejected().to_string())), CallReport::failure("connect"));
    }

    #[tokio::test]
    async fn fake_agent_records_a_refused_connection_as_connect() {
        let agent = crate::testing::FakeAgent::new();
        let client = agent.client();
        client.run("pay", async { Err::<(), _>(system(Errno::CONNREFUSED)) }).await.unwrap().unwrap_err();
        client.flush().await.unwrap();
        assert_eq!(agent.outcomes("pay")[0].kind.as_deref(), Some("connect"));
    }

    #[test]
    fn a_pool_timeout_has_its_own_kind_and_gets_the_fallback() {
        let report = CallReport::of_error(&Wrapped("lookup", Some("Timed out in bb8".into())), "connect");
        assert_eq!((report.kind.as_deref(), report.is_unserved()), (Some("pool_timeout"), true));
    }

    #[test]
    fn a_query_without_a_row_is_ignored() {
        let error = Wrapped("lookup", Some("query returned an unexpected number of rows".into()));
        assert_eq!(CallReport::of_error(&error, "connect"), ignored("no_rows".to_owned()));
    }

    #[test]
    fn a_system_that_waited_in_vain_is_a_timeout() {
        let report = |errno| CallReport::of_error(&Wrapped("connect", Some(system(errno).into())), "connect");
        assert_eq!(report(Errno::TIMEDOUT).outcome, Outcome::Timeout);
        assert_eq!(CallReport::of_error(&Wrapped("request timed out", None), "connect").outcome, Outcome::Timeout);
        assert_eq!(report(Errno::CONNRESET), CallReport::failure("connect"));
        assert_eq!(report(Errno::NETUNREACH), CallReport::failure("connect").own_fault());
    }
}
