//! A health check by the standard gRPC health service (`grpc.health.v1.Health/Check`). It passes on `SERVING`.
//!
//! Request and response have one field each and are coded by hand. A gRPC library would add fifteen packages.

use std::pin::pin;

use axum::body::{Body, to_bytes};
use hyper::Request;
use hyper::client::conn::http2;
use hyper::header::{CONTENT_TYPE, TE, USER_AGENT};
use hyper_util::rt::{TokioExecutor, TokioIo};

use super::{AGENT, connect};

pub(super) async fn ping(address: &str, service: &str) -> Result<(), String> {
    let stream = TokioIo::new(connect(address).await?);
    let handshake = http2::handshake(TokioExecutor::new(), stream).await;
    let (mut sender, connection) = handshake.map_err(|error| error.to_string())?;
    let request = Request::post(format!("http://{address}/grpc.health.v1.Health/Check"))
        .header(CONTENT_TYPE, "application/grpc")
        .header(TE, "trailers")
        .header(USER_AGENT, AGENT)
        .body(Body::from(question(service)))
        .map_err(|error| error.to_string())?;
    let mut answer = pin!(async {
        let answer = sender.send_request(request).await.map_err(|error| error.to_string())?;
        let status = answer.headers().get("grpc-status").and_then(|status| status.to_str().ok()).map(str::to_owned);
        let body = to_bytes(Body::new(answer.into_body()), ANSWER_MAX).await.map_err(|error| error.to_string())?;
        match (&body[..], status) {
            (SERVING, _) => Ok(()),
            (_, Some(status)) if status != "0" => Err(format!("gRPC status {status}")),
            _ => Err("not serving".to_owned()),
        }
    });
    tokio::select! {
        biased;
        answer = &mut answer => answer,
        // A connection error also shows up in `answer`.
        _ = connection => answer.await,
    }
}

/// Encodes `HealthCheckRequest {service}`: the flag for "uncompressed", the length, and field 1 unless it is empty.
fn question(service: &str) -> Vec<u8> {
    let mut message = Vec::new();
    if !service.is_empty() {
        message.push(0x0a);
        let mut length = service.len();
        while length >= 0x80 {
            message.push(u8::try_from(length & 0x7f).unwrap_or_default() | 0x80);
            length >>= 7;
        }
        message.push(u8::try_from(length).unwrap_or_default());
        message.extend(service.as_bytes());
    }
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
    [&[0], &length[..], &message].concat()
}

/// `HealthCheckResponse {status: SERVING}`.
const SERVING: &[u8] = &[0, 0, 0, 0, 2, 0x08, 0x01];

/// Longest answer that is read: a status and what later versions may add.
const ANSWER_MAX: usize = 1_024;
