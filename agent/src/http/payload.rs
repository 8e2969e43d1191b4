//! Payloads: extracts query parameters and JSON bodies, turns their errors into problems, and writes JSON responses.

use axum::Json;
use axum::extract::Query;
use axum::extract::rejection::{JsonRejection, QueryRejection};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response as Answer};
use breaker_client::text::visible_json;
use serde::Serialize;

use super::problem::Problem;

/// Serializes a document as JSON that is safe to print in a terminal.
pub(super) fn json(document: &impl Serialize) -> Result<Answer, Problem> {
    let text = serde_json::to_string(document).map_err(|_not_json| Problem::bug())?;
    Ok(([(CONTENT_TYPE, "application/json")], visible_json(&text).into_owned() + "\n").into_response())
}

/// Builds a response on another thread. Thousands of services take milliseconds, which would delay calls.
pub(super) async fn off_thread(
    answer: impl FnOnce() -> Result<Answer, Problem> + Send + 'static,
) -> Result<Answer, Problem> {
    tokio::task::spawn_blocking(answer).await.map_err(|_died| Problem::bug())?
}

/// Extracts the query parameters.
pub(super) fn query<T>(given: Result<Query<T>, QueryRejection>) -> Result<T, Problem> {
    given.map(|Query(given)| given).map_err(|wrong| Problem::invalid(wrong.body_text()))
}

/// Extracts the JSON body.
pub(super) fn body<T>(given: Result<Json<T>, JsonRejection>) -> Result<T, Problem> {
    let wrong = match given {
        Ok(Json(given)) => return Ok(given),
        Err(wrong) => wrong,
    };
    Err(match wrong.status() {
        status @ (StatusCode::PAYLOAD_TOO_LARGE | StatusCode::UNSUPPORTED_MEDIA_TYPE) => {
            Problem::new(status, "invalid_argument", wrong.body_text())
        }
        _ => Problem::invalid(wrong.body_text()),
    })
}
