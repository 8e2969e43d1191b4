//! Error responses in the format of RFC 9457 (`application/problem+json`), with a machine-readable `code`.

use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use breaker_client::AskError;
use breaker_client::text::visible_json;
use breaker_client::wire::{Failure, FailureCode};
use serde::Serialize;

/// The reason why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub(super) struct Problem {
    /// The name of the HTTP status.
    title: &'static str,
    /// The HTTP status.
    status: u16,
    /// What was wrong with this request, and what to do.
    detail: String,
    /// A stable error code.
    code: &'static str,
}

impl Problem {
    pub(super) fn new(status: StatusCode, code: &'static str, detail: impl Into<String>) -> Self {
        let title = status.canonical_reason().unwrap_or("Error");
        Self { title, status: status.as_u16(), detail: detail.into(), code }
    }

    /// The request is invalid.
    pub(super) fn invalid(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid_argument", detail)
    }

    /// The agent is overloaded or stopping.
    pub(super) fn busy() -> Self {
        stopping().into()
    }

    /// Too many requests of one kind are running.
    pub(super) fn overloaded() -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "busy", "too many requests of this kind are running; retry later")
    }

    /// The driver's response does not match the request.
    pub(super) fn bug() -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "bug", "the agent returned an unexpected response")
    }
}

/// The failure of a request that the driver does not take.
pub(super) fn stopping() -> Failure {
    Failure { code: FailureCode::Busy, text: "the agent is overloaded or stopping; retry later".to_owned() }
}

impl From<AskError> for Problem {
    fn from(error: AskError) -> Self {
        match error {
            AskError::Failed(failure) => failure.into(),
            // Inside the agent there is no connection that could fail.
            _ => Self::bug(),
        }
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        let (status, code) = match failure.code {
            FailureCode::InvalidName => (StatusCode::BAD_REQUEST, "invalid_name"),
            FailureCode::InvalidArgument => (StatusCode::BAD_REQUEST, "invalid_argument"),
            FailureCode::UnknownService => (StatusCode::NOT_FOUND, "unknown_service"),
            FailureCode::UnknownPermit => (StatusCode::NOT_FOUND, "unknown_permit"),
            FailureCode::NotPermitted => (StatusCode::FORBIDDEN, "not_permitted"),
            FailureCode::Busy => (StatusCode::SERVICE_UNAVAILABLE, "busy"),
        };
        Self::new(status, code, failure.text)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = serde_json::to_string(&self).unwrap_or_default();
        let mut response = (status, visible_json(&body).into_owned() + "\n").into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        match status {
            StatusCode::UNAUTHORIZED => headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer")),
            StatusCode::SERVICE_UNAVAILABLE => headers.insert(RETRY_AFTER, HeaderValue::from_static("1")),
            _ => None,
        };
        response
    }
}
