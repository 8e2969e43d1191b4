//! An HTTP health check, which passes on an expected status. The body is not read.

use std::pin::pin;

use axum::body::Body;
use http::Request;
use http::header::{HOST, USER_AGENT};
use http::uri::PathAndQuery;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;

use super::connection::Connection;
use super::{AGENT, exchange_failed, failed};
use crate::config::{RequestHead, Statuses};
use crate::mail::PingError;

pub(super) async fn ping(
    stream: Box<dyn Connection>,
    head: &RequestHead,
    path: &PathAndQuery,
    expected: &Statuses,
) -> Result<(), PingError> {
    let request = Request::get(path.clone()).header(HOST, head.authority.as_str()).header(USER_AGENT, AGENT);
    let mut request = request.body(Body::empty()).expect("an authority is a valid header value");
    request.headers_mut().extend(head.headers.clone());
    let status = send(stream, request).await.map_err(|error| exchange_failed(&error))?;
    if expected.contains(status.as_u16()) { Ok(()) } else { Err(failed(format!("HTTP {status}"))) }
}

async fn send(stream: Box<dyn Connection>, request: Request<Body>) -> hyper::Result<http::StatusCode> {
    let mut builder = http1::Builder::new();
    builder.max_buf_size(HEAD_MAX);
    let (mut sender, connection) = builder.handshake(TokioIo::new(stream)).await?;
    let mut response = pin!(sender.send_request(request));
    let response = tokio::select! {
        biased;
        response = &mut response => response,
        // A connection error also shows up in `response`.
        _ = connection => response.await,
    };
    Ok(response?.status())
}

/// Largest response head, in bytes.
const HEAD_MAX: usize = 16 * 1024;
