//! Reads the policy that the running agent applies to a service, including automatic tuning.
//!
//! The socket protocol has no request for it, so it comes from `GET /v1/config` on the agent's HTTP socket.

use std::path::Path;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use breaker_agent::config::{Config, HttpSocket};
use breaker_agent::core::name::ServiceName;
use hyper::Request;
use hyper::client::conn::http1;
use hyper::header::HOST;
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::BoxError;
use crate::start::http::path_beside;

/// Returns a configuration whose defaults are the service's policy. The HTTP socket is the one beside `socket`, or else
/// the one that `file` names.
pub(super) fn policy(service: &ServiceName, socket: &Path, file: Option<&Config>) -> Result<Config, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let read = |path: &Path| {
        let answer = runtime.block_on(async { timeout(DEADLINE, fetch(path, service)).await? });
        answer.map_err(|error| format!("{}: {error}", path.display()))
    };
    let beside = read(&path_beside(socket));
    match file.map(|file| &file.http.socket.value) {
        Some(HttpSocket::At(path)) => beside.or_else(|_| read(path)),
        Some(HttpSocket::Beside | HttpSocket::Off) | None => beside,
    }
}

async fn fetch(path: &Path, service: &ServiceName) -> Result<Config, BoxError> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(UnixStream::connect(path).await?)).await?;
    // A connection error also shows up in the response.
    tokio::spawn(connection);
    let escaped: String = service.as_str().bytes().map(|byte| format!("%{byte:02X}")).collect();
    let request = Request::get(format!("/v1/config?service={escaped}")).header(HOST, "agent").body(Body::empty())?;
    let response = sender.send_request(request).await?;
    if !response.status().is_success() {
        return Err(format!("HTTP {}", response.status()).into());
    }
    let listing = serde_json::from_slice(&to_bytes(Body::new(response.into_body()), BODY_MAX).await?)?;
    Ok(Config::of_shown_policy(&listing).ok_or("the policy has settings that this release does not know")?)
}

const DEADLINE: Duration = Duration::from_secs(5);

/// Far more than the listing of one policy, with the largest fallback.
const BODY_MAX: usize = 1 << 20;
