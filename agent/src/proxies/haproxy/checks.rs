//! Serves HAProxy's agent checks: reads a name, writes one line and closes the connection.
//!
//! One port serves all services, because HAProxy sends the `agent-send` string. Stray connections cost little: their
//! duration and number are limited, and so is logging about them. If the agent cannot answer, it closes the connection
//! and HAProxy keeps the last answer.

use std::collections::VecDeque;
use std::str::Utf8Error;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinError, JoinSet, yield_now};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::line::line;
use super::weights::{Weights, percent};
use crate::core::breaker::state::StateKind;
use crate::core::name::{NAME_MAX, NameError, ServiceName};
use crate::core::policy::Rate;
use crate::core::proxy::ProxyId;
use crate::proxies::driver_handle::{DriverHandle, Stopped};

/// Answers agent checks, up to `checks_max` at a time, until it is dropped.
pub(crate) async fn answer_checks(listener: TcpListener, checks_max: usize, proxy: ProxyId, driver: DriverHandle) {
    let responder = Arc::new(Responder { proxy, driver, weights: Mutex::default(), complained: Mutex::default() });
    let mut checks = JoinSet::new();
    // The latest connections, oldest first. All earlier ones are closed.
    let mut latest: VecDeque<(Instant, AbortHandle)> = VecDeque::new();
    loop {
        tokio::select! {
            biased;
            Some(ended) = checks.join_next() => {
                if let Some(error) = ended.err().filter(JoinError::is_panic) {
                    tracing::error!(%error, "an agent check panicked; the agent keeps running");
                }
            }
            accepted = listener.accept() => match accepted {
                Ok((stream, _from)) => {
                    latest.push_back((Instant::now(), checks.spawn(Arc::clone(&responder).converse(stream))));
                    if latest.len() > checks_max && let Some((accepted, oldest)) = latest.pop_front() {
                        responder.evict(accepted, &oldest).await;
                    }
                }
                Err(error) => {
                    responder.driver.counters.haproxy_unanswered.one();
                    responder.complain(&format!("cannot accept agent checks: {error}"));
                    sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
}

/// The state shared by all connections.
struct Responder {
    proxy: ProxyId,
    driver: DriverHandle,
    weights: Mutex<Weights>,
    /// When an unanswerable check was last logged.
    complained: Mutex<Option<Instant>>,
}

/// How an instance is ejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckMode {
    /// It is marked down while calls to it or to its service are rejected.
    Hard,
    /// It keeps a weight of 1 % unless an operator has forced it open, and its service's state does not apply. So the
    /// last replies of an agent that has died cannot leave a backend without servers.
    Soft,
}

/// Why a question has no answer.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error("it names no service; agent-send is missing")]
    Silent,
    #[error("its name is longer than {NAME_MAX} bytes")]
    TooLong,
    #[error("its name is not valid UTF-8")]
    NoText(#[from] Utf8Error),
    #[error(transparent)]
    NoName(#[from] NameError),
}

impl Responder {
    async fn converse(self: Arc<Self>, mut stream: TcpStream) {
        let answered = timeout(CHECK_MAX, async {
            let Some(asked) = question(&mut stream).await else { return };
            match service(&asked) {
                Ok((service, mode)) => {
                    if let Ok(line) = self.line(&service, mode).await {
                        // A client that has disconnected needs no answer.
                        stream.write_all(line.as_bytes()).await.ok();
                    }
                }
                Err(error) => {
                    self.driver.counters.haproxy_unanswered.one();
                    self.complain(&format!("cannot answer an HAProxy agent check: {error}"));
                }
            }
        });
        self.driver.counters.haproxy_unanswered.add(answered.await.is_err().into());
    }

    async fn line(&self, service: &ServiceName, mode: CheckMode) -> Result<String, Stopped> {
        let is_soft = mode == CheckMode::Soft;
        let guidance = self.driver.guide(self.proxy, service).await?;
        // `Weights` must not see this one, or it would cap the service.
        let balanced = percent(guidance.as_ref().map_or(Rate::ALL, |guidance| guidance.weight));
        let spread = guidance.as_ref().map_or(0, |guidance| percent(guidance.spread));
        let guidance = guidance.filter(|guidance| !is_soft || guidance.own_state != StateKind::Closed);
        let mut weights = self.weights.lock().unwrap_or_else(PoisonError::into_inner);
        let next = if is_soft { Weights::next_soft } else { Weights::next };
        let weight = next(&mut weights, Instant::now(), service.as_str(), guidance.as_ref());
        let is_forced = guidance.as_ref().is_some_and(|guidance| guidance.own_state == StateKind::ForcedOpen);
        let weight = if is_soft && !is_forced { weight.max(spread).max(1) } else { weight };
        // Only a rejection marks the server down. With the weight zero, it keeps its sticky sessions.
        Ok(line(weight.min(balanced), guidance.as_ref().filter(|_| weight == 0)))
    }

    /// Closes a connection that is still open after [`GRACE`], so that silent clients cannot starve HAProxy.
    async fn evict(&self, accepted: Instant, check: &AbortHandle) {
        if !check.is_finished() && accepted.elapsed() < GRACE {
            sleep_until(accepted + GRACE).await;
        }
        if !check.is_finished() {
            check.abort();
            self.driver.counters.haproxy_unanswered.one();
            // Lets it close before the next connection takes a descriptor.
            yield_now().await;
        }
    }

    fn complain(&self, what: &str) {
        let mut complained = self.complained.lock().unwrap_or_else(PoisonError::into_inner);
        if complained.is_none_or(|at| at.elapsed() >= COMPLAINT_EVERY) {
            *complained = Some(Instant::now());
            tracing::warn!("{what}");
        }
    }
}

/// Reads up to a newline or a pause. Returns `None` if the client only tested that the port is open.
async fn question(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut asked = Vec::with_capacity(QUESTION_MAX);
    while asked.len() < QUESTION_MAX && !asked.contains(&b'\n') {
        let patience = if asked.is_empty() { SILENCE_MAX } else { PAUSE_MAX };
        match timeout(patience, stream.read_buf(&mut asked)).await {
            Ok(Ok(0) | Err(_)) if asked.is_empty() => return None,
            Ok(Ok(0) | Err(_)) | Err(_) => break,
            Ok(Ok(_)) => {}
        }
    }
    Some(asked)
}

/// Parses a question: a service, optionally followed by ` soft`.
pub fn service(asked: &[u8]) -> Result<(ServiceName, CheckMode), CheckError> {
    let line = asked.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let (line, mode) = line.strip_suffix(SOFT).map_or((line, CheckMode::Hard), |name| (name, CheckMode::Soft));
    if asked.is_empty() {
        return Err(CheckError::Silent);
    }
    if line.len() > NAME_MAX {
        return Err(CheckError::TooLong);
    }
    Ok((ServiceName::parse_plain(std::str::from_utf8(line)?)?, mode))
}

const SOFT: &[u8] = b" soft";

/// Most bytes of a question: the longest name, its mode, its newline, and one by which a longer one is known.
const QUESTION_MAX: usize = NAME_MAX + SOFT.len() + 3;

/// How long a connection may say nothing. HAProxy sends the name as soon as it is connected.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// How long a name without a newline may have a pause. HAProxy sends it in one piece.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// How long a check may take in all: HAProxy's default interval, when it asks again.
const CHECK_MAX: Duration = Duration::from_secs(2);

/// How long a connection is safe from eviction.
const GRACE: Duration = Duration::from_millis(50);

/// Between a failed attempt to accept and the next.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Limits logging, because HAProxy repeats an unanswerable check every two seconds.
const COMPLAINT_EVERY: Duration = Duration::from_secs(10 * 60);

#[cfg(test)]
mod tests;
