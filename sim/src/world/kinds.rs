//! The kinds of failure that callers report, besides timeouts and throttling. They are those of an HTTP client.

use breaker_agent::core::outcome::Kind;
use breaker_agent::core::policy::Policy;

/// The service is down, or the caller's host is unhealthy.
pub(crate) const REFUSED: &str = "connection_refused";

/// The service has failed the call, or a call of its own has failed.
pub(crate) const SERVER_ERROR: &str = "http_500";

/// The service's queue is full, or its balancer has no instance.
pub(crate) const UNAVAILABLE: &str = "http_503";

/// The kind of an ignored answer.
pub(crate) const NOT_FOUND: &str = "http_404";

pub(crate) const ERRORS: [&str; 3] = [REFUSED, SERVER_ERROR, UNAVAILABLE];

/// Returns the kinds of a service's errors, given its `failure_kind`.
pub(crate) fn errors_of(failure_kind: Option<&str>) -> Vec<&str> {
    failure_kind.map_or_else(|| ERRORS.to_vec(), |kind| vec![kind])
}

/// Returns whether a policy counts a call of this kind as a failure.
pub(crate) fn is_counted(policy: &Policy, kind: &str) -> bool {
    Kind::parse(kind).is_ok_and(|kind| {
        let is_in = |list: &[Kind]| list.iter().any(|listed| listed.covers(kind.cause()));
        (policy.exceptions.is_empty() || is_in(&policy.exceptions)) && !is_in(&policy.ignore)
    })
}
