//! Decides from an error's sources whether this host or the service caused a failure.
//!
//! A DNS failure, a missing route or running out of sockets says nothing about the service: another host may reach it.
//! Such a failure trips this host's breaker but is never sent to peers. HTTP and gRPC libraries wrap the system's
//! error, so the whole chain of sources is searched.

use std::error::Error;
use std::io;

use rustix::io::Errno;

#[cfg(any(feature = "http", test))]
use crate::wire::{CallReport, Outcome};

/// Whether a call failed by this host's own fault: no such name, no route, no address, out of sockets. For an application's
/// own `classify`; see [`CallReport::own_fault`].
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

/// Classifies an error from an HTTP or gRPC library.
#[cfg(any(feature = "http", test))]
pub(crate) fn report(error: &(dyn Error + 'static), kind: &str) -> CallReport {
    let is_late = |cause: &(dyn Error + 'static)| match cause.downcast_ref::<io::Error>() {
        Some(said) => said.kind() == io::ErrorKind::TimedOut,
        None => LATE.contains(&cause.to_string().as_str()),
    };
    if is_own_fault(error) {
        CallReport::failure(kind).own_fault()
    } else if has_cause(error, &is_late) {
        CallReport::of(Outcome::Timeout)
    } else {
        CallReport::failure(kind)
    }
}

/// Returns whether `holds` is true of the error or any of its sources.
fn has_cause(error: &(dyn Error + 'static), holds: &dyn Fn(&(dyn Error + 'static)) -> bool) -> bool {
    let causes = std::iter::successors(Some(error), |&cause| {
        // `io::Error::source` skips the wrapped error, so unwrap it explicitly.
        let inner = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        inner.map(|inner| inner as &(dyn Error + 'static)).or_else(|| cause.source())
    });
    causes.take(CAUSES_MAX).any(holds)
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
#[cfg(any(feature = "http", test))]
const LATE: [&str; 5] =
    ["deadline has elapsed", "request timed out", "Timeout expired", "operation timed out", "keep-alive timed out"];

/// Bounds the search, in case an error is its own source.
const CAUSES_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Wrapped(&'static str, #[source] Option<Box<dyn Error + Send + Sync>>);

    fn system(errno: Errno) -> io::Error {
        io::Error::from_raw_os_error(errno.raw_os_error())
    }

    #[test]
    fn what_the_system_says_is_found_however_it_is_wrapped() {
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
    fn a_system_that_waited_in_vain_is_a_timeout() {
        let report = |errno| report(&Wrapped("connect", Some(system(errno).into())), "connect");
        assert_eq!(report(Errno::TIMEDOUT).outcome, Outcome::Timeout);
        assert_eq!(super::report(&Wrapped("request timed out", None), "connect").outcome, Outcome::Timeout);
        assert_eq!(report(Errno::CONNREFUSED), CallReport::failure("connect"));
        assert_eq!(report(Errno::NETUNREACH), CallReport::failure("connect").own_fault());
    }
}
