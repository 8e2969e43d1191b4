//! A health check by the standard gRPC health service (`grpc.health.v1.Health/Check`). It passes on `SERVING`.
//!
//! `prost` codes the two messages. The framing of a single call is five bytes, so it needs no gRPC library.

use std::future::poll_fn;
use std::pin::{Pin, pin};

use axum::body::Body;
use http::header::{CONTENT_TYPE, TE, USER_AGENT};
use http::uri::Scheme;
use http::{HeaderMap, Request, Response, StatusCode, Uri};
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;

use super::connection::Connection;
use super::{AGENT, exchange_failed, failed};
use crate::config::{RequestHead, Server};
use crate::mail::PingError;

#[derive(Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Message)]
struct HealthCheckResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

pub(super) async fn ping(stream: Box<dyn Connection>, request: Request<Body>) -> Result<(), PingError> {
    let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| exchange_failed(&error))?;
    let mut result = pin!(async {
        let response = sender.send_request(request).await.map_err(|error| exchange_failed(&error))?;
        let (metadata, body) = read(response).await?;
        verdict(&metadata, &body)
    });
    tokio::select! {
        biased;
        result = &mut result => result,
        // A connection error also shows up in `result`.
        _ = connection => result.await,
    }
}

/// Builds the call that asks about `service`.
pub(super) fn request(server: &Server, head: &RequestHead, service: &str) -> Request<Body> {
    let message = HealthCheckRequest { service: service.to_owned() }.encode_to_vec();
    let length = u32::try_from(message.len()).expect("a configuration is far smaller than 4 GiB");
    let body = [&[UNCOMPRESSED][..], &length.to_be_bytes(), &message].concat();
    let scheme = if server.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP };
    let uri = Uri::builder().scheme(scheme).authority(head.authority.clone()).path_and_query(METHOD).build();
    let mut request = Request::post(uri.expect("all parts are valid"))
        .header(CONTENT_TYPE, "application/grpc")
        .header(TE, "trailers")
        .header(USER_AGENT, AGENT)
        .body(Body::from(body))
        .expect("all parts are valid");
    request.headers_mut().extend(head.headers.clone());
    request
}

/// Returns the headers together with the trailers, and the body.
async fn read(response: Response<Incoming>) -> Result<(HeaderMap, Vec<u8>), PingError> {
    let (mut head, mut frames) = response.into_parts();
    if head.status != StatusCode::OK {
        return Err(failed(format!("HTTP {}", head.status)));
    }
    let mut body = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut frames).poll_frame(context)).await {
        match frame.map_err(|error| exchange_failed(&error))?.into_data() {
            Ok(data) if body.len() + data.len() > BODY_MAX => return Err(failed("the gRPC response is too large")),
            Ok(data) => body.extend(data),
            Err(frame) => head.headers.extend(frame.into_trailers().unwrap_or_default()),
        }
    }
    Ok((head.headers, body))
}

/// The server's `grpc-message` is left out, because it may repeat a secret header.
fn verdict(metadata: &HeaderMap, body: &[u8]) -> Result<(), PingError> {
    match metadata.get("grpc-status").map(|status| String::from_utf8_lossy(status.as_bytes())).as_deref() {
        None | Some("0") => {}
        Some("5") => return Err(failed("gRPC status 5: the server does not know this service name")),
        Some("12") => return Err(failed("gRPC status 12: the server has no health service")),
        Some(status) => return Err(failed(format!("gRPC status {status}"))),
    }
    match decode(body).ok_or_else(|| failed("the response is not a gRPC health message"))?.status {
        SERVING => Ok(()),
        _ => Err(failed("not serving")),
    }
}

fn decode(body: &[u8]) -> Option<HealthCheckResponse> {
    let (length, message) = body.strip_prefix(&[UNCOMPRESSED])?.split_first_chunk()?;
    HealthCheckResponse::decode(message.get(..usize::try_from(u32::from_be_bytes(*length)).ok()?)?).ok()
}

const METHOD: &str = "/grpc.health.v1.Health/Check";

/// The first byte of a message. A server may not compress, because the request accepts no encoding.
const UNCOMPRESSED: u8 = 0;

const SERVING: i32 = 1;

/// Longest body that is read, in bytes: a status, and room for fields that a server adds.
const BODY_MAX: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serving_passes_whatever_else_the_message_holds() {
        for (message, passes) in [
            (&b"\x08\x01"[..], true),
            (b"\x08\x01\x12\x02ok", true),
            (b"\x12\x02ok\x08\x81\x00", true),
            (b"\x08\x02\x12\x02\x08\x01", false),
            (b"\x08\x01\x08\x02", false),
            (b"\x08\x01\x12\x09cut", false),
            (b"", false),
        ] {
            let body = [&[0, 0, 0, 0, u8::try_from(message.len()).unwrap()], message].concat();
            assert_eq!(verdict(&HeaderMap::new(), &body).is_ok(), passes, "{message:?}");
        }
        for body in [&b""[..], b"\0\0\0\0\x03\x08\x01", b"\x01\0\0\0\x02\x08\x01"] {
            assert!(verdict(&HeaderMap::new(), body).is_err(), "{body:?}");
        }
    }
}
