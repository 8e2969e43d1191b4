//! Serves HAProxy's agent checks: reads a name, writes one line and closes the connection.
//!
//! One port serves all services, because HAProxy sends the `agent-send` string. Stray connections cost little: their
//! duration and number are limited, and so is logging about them. If the agent cannot answer, it closes the connection
//! and HAProxy keeps the last answer.

use std::str::Utf8Error;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::line::line;
use super::weights::Weights;
use crate::core::name::{NAME_MAX, NameError, ServiceName};
use crate::mail::{Guidance, ProxyKind};
use crate::proxies::driver_handle::{Busy, DriverHandle};

/// Answers agent checks until it is dropped.
pub(crate) async fn answer_checks(listener: TcpListener, driver: DriverHandle) {
    let responder = Arc::new(Responder { driver, weights: Mutex::default(), complained: Mutex::default() });
    let mut checks = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some(ended) = checks.join_next() => {
                if let Err(error) = ended {
                    tracing::error!(%error, "an agent check died of a bug; the agent goes on");
                }
            }
            accepted = listener.accept(), if checks.len() < CHECKS_MAX => match accepted {
                Ok((stream, _from)) => {
                    checks.spawn(Arc::clone(&responder).converse(stream));
                }
                Err(error) => {
                    responder.complain(&format!("agent checks cannot be accepted: {error}"));
                    sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
}

/// The state shared by all connections.
struct Responder {
    driver: DriverHandle,
    weights: Mutex<Weights>,
    /// When an unanswerable check was last logged.
    complained: Mutex<Option<Instant>>,
}

/// Why a question has no answer.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error("it names no service; agent-send is missing")]
    Silent,
    #[error("its name is longer than {NAME_MAX} bytes")]
    TooLong,
    #[error("its name is no text")]
    NoText(#[from] Utf8Error),
    #[error(transparent)]
    NoName(#[from] NameError),
}

impl Responder {
    async fn converse(self: Arc<Self>, mut stream: TcpStream) {
        let answered = timeout(CHECK_MAX, async {
            let Some(asked) = question(&mut stream).await else { return };
            match service(&asked) {
                Ok(service) => {
                    if let Ok(line) = self.line(&service).await {
                        // A client that has disconnected needs no answer.
                        stream.write_all(line.as_bytes()).await.ok();
                    }
                }
                Err(error) => self.complain(&format!("an agent check of HAProxy cannot be answered: {error}")),
            }
        });
        answered.await.ok();
    }

    async fn line(&self, service: &ServiceName) -> Result<String, Busy> {
        let guidance = self.guidance(service).await?;
        let mut weights = self.weights.lock().unwrap_or_else(PoisonError::into_inner);
        let weight = weights.next(Instant::now(), service.as_str(), guidance.as_ref());
        Ok(line(weight, guidance.as_ref()))
    }

    /// An instance without calls so far gets its service's guidance.
    async fn guidance(&self, service: &ServiceName) -> Result<Option<Guidance>, Busy> {
        let mut asked = Some(service.clone());
        while let Some(name) = asked {
            if let Some(guidance) = self.driver.guide(ProxyKind::HaProxy, name.as_str()).await? {
                return Ok(Some(guidance));
            }
            asked = name.parent();
        }
        Ok(None)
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

/// The service that was asked for.
pub fn service(asked: &[u8]) -> Result<ServiceName, CheckError> {
    let line = asked.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    if asked.is_empty() {
        return Err(CheckError::Silent);
    }
    if line.len() > NAME_MAX {
        return Err(CheckError::TooLong);
    }
    Ok(ServiceName::parse(std::str::from_utf8(line)?)?)
}

/// Most bytes of a question: the longest name, its newline, and one by which a longer one is known.
const QUESTION_MAX: usize = NAME_MAX + 3;

/// How long a connection may say nothing. HAProxy sends the name as soon as it is connected.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// How long a name without a newline may have a pause. HAProxy sends it in one piece.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// How long a check may take in all: HAProxy's default interval, when it asks again.
const CHECK_MAX: Duration = Duration::from_secs(2);

/// Most checks at a time. Each takes well under a millisecond, so that more are waiting only behind connections that say nothing.
const CHECKS_MAX: usize = 64;

/// Between a failed attempt to accept and the next.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Limits logging, because HAProxy repeats an unanswerable check every two seconds.
const COMPLAINT_EVERY: Duration = Duration::from_secs(10 * 60);

#[cfg(test)]
mod tests;
