//! An HTTP health check, which passes on a status from 200 to 299. The body is not read.

use std::pin::pin;

use axum::body::Body;
use hyper::Request;
use hyper::client::conn::http1;
use hyper::header::{HOST, USER_AGENT};
use hyper_util::rt::TokioIo;

use super::{AGENT, connect};

pub(super) async fn ping(address: &str, path: &str) -> Result<(), String> {
    let stream = TokioIo::new(connect(address).await?);
    let mut builder = http1::Builder::new();
    builder.max_buf_size(HEAD_MAX);
    let (mut sender, connection) = builder.handshake(stream).await.map_err(|error| error.to_string())?;
    let request = Request::get(path).header(HOST, address).header(USER_AGENT, AGENT).body(Body::empty());
    let request = request.map_err(|error| error.to_string())?;
    let mut answer = pin!(sender.send_request(request));
    let answer = tokio::select! {
        biased;
        answer = &mut answer => answer,
        // A connection error also shows up in `answer`.
        _ = connection => answer.await,
    };
    let answer = answer.map_err(|error| error.to_string())?;
    if answer.status().is_success() { Ok(()) } else { Err(format!("HTTP {}", answer.status())) }
}

/// Largest response head, in bytes.
const HEAD_MAX: usize = 16 * 1024;
