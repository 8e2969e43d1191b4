//! Logs the clients whose library is too old. They reconnect every few seconds, so each is logged only now and then.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use breaker_client::wire::OLDEST_RELEASE;
use tokio::time::Instant;

/// The users and protocol versions that were logged recently, and when.
#[derive(Debug, Default)]
pub struct OldClients(Mutex<Vec<(Option<u32>, u16, Instant)>>);

impl OldClients {
    /// `version` is the highest that the client has offered.
    pub(super) fn log(&self, uid: Option<u32>, version: u16) {
        let (now, mut logged) = (Instant::now(), self.0.lock().unwrap_or_else(PoisonError::into_inner));
        logged.retain(|(_, _, at)| now - *at < LOGGED_EVERY);
        if logged.len() < LOGGED_MAX && !logged.iter().any(|of| (of.0, of.1) == (uid, version)) {
            logged.push((uid, version, now));
            tracing::warn!(
                uid,
                version,
                "refused a client that is too old, so its calls are not guarded; upgrade its library to {OLDEST_RELEASE} or later"
            );
        }
    }
}

const LOGGED_EVERY: Duration = Duration::from_mins(10);

/// The most messages in that time, whatever the clients offer.
const LOGGED_MAX: usize = 32;
