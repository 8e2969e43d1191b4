//! Follows the connections of hyper-util's client, which reqwest uses, by the addresses in its responses and errors.
//!
//! One table serves the process, because several middlewares may share a pool. A connection that shows no addresses, as
//! over a Unix socket or with another major version of hyper-util, is never idle.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use http::header::CONNECTION;
use http::{Extensions, HeaderMap, Response, Version};
use hyper_util::client::legacy::connect::HttpInfo;
use tokio::time::Instant;

use super::fault;
use super::idleness::Idleness;

/// Keeps the connection of a response busy until it is dropped.
#[derive(Debug)]
pub(super) struct BusyConnection(Addresses);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Addresses {
    local: SocketAddr,
    remote: SocketAddr,
}

impl BusyConnection {
    /// Returns `None` if the connection is unknown, or will not be used again.
    pub(super) fn of<B>(response: &Response<B>) -> Option<Self> {
        let is_last = is_last(response.version(), response.headers());
        let addresses = Addresses::of(response.extensions()).filter(|_| !is_last)?;
        idleness().begin_response(Instant::now(), addresses);
        Some(Self(addresses))
    }
}

impl Drop for BusyConnection {
    fn drop(&mut self) {
        idleness().end_response(Instant::now(), &self.0);
    }
}

/// Returns whether a response ends its connection.
pub(super) fn is_last(version: Version, headers: &HeaderMap) -> bool {
    let says = |word: &[u8]| headers.get(CONNECTION).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(word));
    if version == Version::HTTP_10 { !says(b"keep-alive") } else { says(b"close") }
}

/// Records the error of a call without a response. Returns whether it lost a connection that was idle when it `began`.
pub(super) fn record_error(error: &(dyn Error + 'static), began: Instant) -> bool {
    let lost = Addresses::of_error(error).filter(|_| fault::is_reset_or_close(error));
    lost.is_some_and(|addresses| idleness().record_loss(Instant::now(), &addresses, began))
}

impl Addresses {
    fn of(extensions: &Extensions) -> Option<Self> {
        extensions.get::<HttpInfo>().map(|info| Self { local: info.local_addr(), remote: info.remote_addr() })
    }

    fn of_error(error: &(dyn Error + 'static)) -> Option<Self> {
        let error: &hyper_util::client::legacy::Error = fault::causes(error).find_map(<dyn Error>::downcast_ref)?;
        let mut extensions = Extensions::new();
        error.connect_info()?.get_extras(&mut extensions);
        Self::of(&extensions)
    }
}

fn idleness() -> MutexGuard<'static, Idleness<Addresses>> {
    static IDLENESS: Mutex<Idleness<Addresses>> = Mutex::new(Idleness::new());
    IDLENESS.lock().unwrap_or_else(PoisonError::into_inner)
}
