//! Fetches a cluster view on a connection of its own: one line of JSON each way.

use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::transport::{AgentStream, Connector};
use crate::error::AskError;
use crate::views::{VIEWS_VERSION, ViewRequest};
use crate::wire::{Failure, VersionRange};

/// Returns the view, or `None` if the agent's release has no views.
pub(crate) async fn fetch<T: DeserializeOwned>(
    connector: &Connector,
    request: &ViewRequest,
    deadline: Duration,
) -> Result<Option<T>, AskError> {
    let opening = connector.open_for(VersionRange { min: VIEWS_VERSION, max: VIEWS_VERSION }, AskError::too_old);
    let stream = match timeout(deadline, opening).await.unwrap_or(Err(AskError::Late(deadline))) {
        Err(error) if error.is_too_old() => return Ok(None),
        opened => opened?.line,
    };
    let deadline = deadline.saturating_add(PEERS_WAIT);
    let answer = timeout(deadline, exchange(stream, request)).await.map_err(|_late| AskError::Late(deadline))?;
    let answer = answer.map_err(|error| AskError::no_agent(&error))?;
    let answer: Result<T, Failure> =
        serde_json::from_slice(&answer).map_err(|error| AskError::protocol(format!("malformed view: {error}")))?;
    answer.map(Some).map_err(AskError::Failed)
}

async fn exchange(mut stream: AgentStream, request: &ViewRequest) -> std::io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    stream.write_all(&line).await?;
    let mut answer = Vec::new();
    stream.take(ANSWER_MAX).read_to_end(&mut answer).await?;
    if answer.is_empty() { Err(std::io::ErrorKind::UnexpectedEof.into()) } else { Ok(answer) }
}

/// Added to the deadline, because the agent waits up to four seconds for its peers.
const PEERS_WAIT: Duration = Duration::from_secs(5);

/// Several times the view of 10,000 services with the longest names.
const ANSWER_MAX: u64 = 128 << 20;
