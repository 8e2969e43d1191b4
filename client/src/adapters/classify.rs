//! Classifies HTTP and gRPC responses as outcomes.
//!
//! Server errors count as failures. 429 counts as throttled: the service is up but wants less load. Other client errors
//! are ignored, unless the policy lists their kind. A gRPC status takes precedence over the HTTP status. It arrives in
//! the headers if the call fails at once, and otherwise in the trailers.
//!
//! ```no_run
//! use breaker_client::Client;
//! use breaker_client::classify::http_answer;
//!
//! # async fn send() -> http::Response<()> { http::Response::new(()) }
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let payments = Client::connect_default().service("payments");
//! let permit = payments.acquire().await?;
//! let response = send().await;
//! permit.report(http_answer(response.status(), response.headers()));
//! # Ok(())
//! # }
//! ```

use std::borrow::Cow;
use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::header::{DATE, RETRY_AFTER};
use http::{HeaderMap, StatusCode};

use crate::wire::{CallReport, Outcome};

/// A function that returns the name of the service that a request is for, such as its host, its route or a header.
pub type KeyOf<R> = Arc<dyn for<'r> Fn(&'r R) -> Cow<'r, str> + Send + Sync>;

/// Returns the host and optional port of an authority, without the user name and password.
#[cfg(any(feature = "reqwest", feature = "tower", test))]
pub(crate) fn host_of(authority: &str) -> &str {
    match authority.rsplit_once('@').map_or(authority, |(_, host)| host) {
        "" => "localhost",
        host => host,
    }
}

/// Returns the request's host, or else its gRPC service: tonic clients leave the host to their channel.
#[cfg(feature = "tower")]
pub(crate) fn service_of<B>(request: &http::Request<B>) -> &str {
    let authority = request.uri().authority().map_or("", http::uri::Authority::as_str);
    // `/package.Service/Method`, possibly with a prefix.
    let grpc = || request.uri().path().rsplit('/').nth(1).filter(|service| !service.is_empty());
    match authority {
        "" if is_grpc(request.headers()) => grpc().unwrap_or(host_of(authority)),
        _ => host_of(authority),
    }
}

/// Returns whether the content type is gRPC.
#[cfg(any(feature = "reqwest", feature = "tower"))]
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(http::header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Returns the gRPC status, if present.
pub(crate) fn grpc_status(headers: &HeaderMap) -> Option<u16> {
    headers.get("grpc-status")?.to_str().ok()?.parse().ok()
}

/// Classifies a call's error. `How` keeps the implementations from overlapping; the compiler always infers it.
pub trait Judged<How> {
    /// Returns the outcome to report.
    fn judge(&self) -> CallReport;
}

/// Marks errors that are classified by their chain of sources.
#[derive(Debug)]
pub enum BySources {}

/// Marks error types that do not implement `Error`, such as strings and boxed errors.
#[derive(Debug)]
pub enum ByPresence {}

impl<E: Error + 'static> Judged<BySources> for E {
    fn judge(&self) -> CallReport {
        CallReport::of_error(self, CONNECT)
    }
}

/// The error type of tower's own layers.
impl Judged<ByPresence> for Box<dyn Error + Send + Sync> {
    fn judge(&self) -> CallReport {
        CallReport::of_error(&**self, CONNECT)
    }
}

impl Judged<ByPresence> for Box<dyn Error> {
    fn judge(&self) -> CallReport {
        CallReport::of_error(&**self, CONNECT)
    }
}

macro_rules! judged_by_presence {
    ($($error:ty),*) => {
        $(impl Judged<ByPresence> for $error {
            fn judge(&self) -> CallReport {
                CallReport::failure(CONNECT)
            }
        })*
    };
}

judged_by_presence!((), String, &'static str);

/// The failure kind of a call that got no response.
const CONNECT: &str = "connect";

/// Classifies an HTTP response. The report of a 429 or 503 includes the wait from its `Retry-After` header.
#[must_use]
pub fn http_answer(status: StatusCode, headers: &HeaderMap) -> CallReport {
    if let Some(code) = grpc_status(headers) {
        return grpc_answer(code);
    }
    let call = CallReport::of_status(status.as_u16());
    let may_ask_to_wait = matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE);
    may_ask_to_wait.then(|| retry_after(headers)).flatten().into_iter().fold(call, CallReport::retry_after)
}

/// Reads `Retry-After` as seconds or as a date. A date counts from the response's own, because clocks differ.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| Some(headers.get(name)?.to_str().ok()?.trim());
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    match text(RETRY_AFTER)?.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => date(RETRY_AFTER)?.duration_since(date(DATE).unwrap_or_else(SystemTime::now)).ok(),
    }
}

/// Classifies a gRPC status code.
#[must_use]
pub fn grpc_answer(code: u16) -> CallReport {
    match code {
        0 => CallReport::success(),
        // CANCELLED
        1 => CallReport::of(Outcome::Abandoned),
        // DEADLINE_EXCEEDED
        4 => CallReport::of(Outcome::Timeout),
        // RESOURCE_EXHAUSTED
        8 => CallReport { kind: Some("grpc_8".to_owned()), ..CallReport::of(Outcome::Throttled) },
        // UNKNOWN, INTERNAL, UNAVAILABLE, DATA_LOSS
        2 | 13 | 14 | 15 => CallReport::failure(format!("grpc_{code}")),
        _ => CallReport { kind: Some(format!("grpc_{code}")), ..CallReport::of(Outcome::Ignored) },
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn a_host_is_told_with_its_port_and_without_passwords() {
        let addresses = ["", "payments", "payments:3000", "me:p@ss@payments:3000", "[::1]:80"];
        assert_eq!(addresses.map(host_of), ["localhost", "payments", "payments:3000", "payments:3000", "[::1]:80"]);
    }

    #[cfg(feature = "tower")]
    #[test]
    fn a_grpc_call_without_a_host_is_for_the_service_in_its_path() {
        let service = |uri: &str, kind: &str| {
            let request = http::Request::post(uri).header(http::header::CONTENT_TYPE, kind).body(()).unwrap();
            service_of(&request).to_owned()
        };
        assert_eq!(service("/shop.Payments/Charge", "application/grpc"), "shop.Payments");
        assert_eq!(service("/v1/shop.Payments/Charge", "application/grpc+proto"), "shop.Payments");
        assert_eq!(service("http://payments:3000/shop.Payments/Charge", "application/grpc"), "payments:3000");
        assert_eq!(service("/", "application/grpc"), "localhost");
        assert_eq!(service("/shop/payments", "application/json"), "localhost");
    }

    #[test]
    fn server_errors_count_and_client_errors_are_ignored() {
        let outcome = |status| http_answer(StatusCode::from_u16(status).unwrap(), &HeaderMap::new()).outcome;
        for (status, expected) in [
            (200, Outcome::Success),
            (304, Outcome::Success),
            (400, Outcome::Ignored),
            (404, Outcome::Ignored),
            (429, Outcome::Throttled),
            (500, Outcome::Failure),
            (599, Outcome::Failure),
        ] {
            assert_eq!(outcome(status), expected, "{status}");
        }
    }

    #[test]
    fn retry_after_is_read_as_seconds_or_as_a_date() {
        let wait = |status: u16, value: &'static str| {
            let date = HeaderValue::from_static("Sun, 06 Nov 1994 08:49:37 GMT");
            let headers = HeaderMap::from_iter([(RETRY_AFTER, HeaderValue::from_static(value)), (DATE, date)]);
            let kind = http_answer(StatusCode::from_u16(status).unwrap(), &headers).kind.unwrap();
            crate::wire::split_retry_after(&kind).1.map(|wait| wait.as_millis())
        };
        assert_eq!([wait(429, "2"), wait(503, " 0.5 "), wait(500, "2")], [Some(2_000), Some(500), None]);
        assert_eq!(wait(429, "Sun, 06 Nov 1994 08:49:40 GMT"), Some(3_000));
        for invalid in ["", "soon", "-1", "NaN", "inf", "Sun, 06 Nov 1994 08:49:30 GMT"] {
            assert_eq!(wait(429, invalid), None, "{invalid}");
        }
    }

    #[test]
    fn a_grpc_status_goes_before_that_of_http() {
        let outcome = |code: &'static str| {
            let headers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), HeaderValue::from_static(code))]);
            http_answer(StatusCode::OK, &headers).outcome
        };
        let expected = [Outcome::Success, Outcome::Ignored, Outcome::Timeout, Outcome::Throttled, Outcome::Failure];
        assert_eq!(["0", "5", "4", "8", "14"].map(outcome), expected);
        assert_eq!(outcome("what"), Outcome::Success, "no status at all");
    }
}
