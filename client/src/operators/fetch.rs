//! Fetches a view or sends a command, on a connection of its own: one line of JSON each way.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::connection::transport::{AgentStream, Connector};
use crate::error::AskError;
use crate::operators::commands::UNKNOWN_REQUEST;
use crate::operators::views::{VIEW_REQUEST_MAX, VIEWS_VERSION};
use crate::wire::{Failure, FailureCode, VersionRange};

pub(crate) async fn fetch<T: DeserializeOwned>(
    connector: &Connector,
    request: &impl Serialize,
    deadline: Duration,
) -> Result<T, AskError> {
    let mut line = serde_json::to_vec(request).map_err(|error| AskError::protocol(error.to_string()))?;
    line.push(b'\n');
    if line.len() as u64 > VIEW_REQUEST_MAX {
        let text = format!("the request is longer than {VIEW_REQUEST_MAX} bytes");
        return Err(AskError::Failed(Failure { code: FailureCode::InvalidArgument, text }));
    }
    let opening = connector.open_for(VersionRange { min: VIEWS_VERSION, max: VIEWS_VERSION });
    let stream = timeout(deadline, opening).await.unwrap_or(Err(AskError::Late(deadline)))?.line;
    let deadline = deadline.saturating_add(PEERS_WAIT);
    let answer = timeout(deadline, exchange(stream, &line)).await.map_err(|_late| AskError::Late(deadline))?;
    let answer = answer.map_err(|error| AskError::no_agent(&error))?;
    let answer: Result<T, Failure> =
        serde_json::from_slice(&answer).map_err(|error| AskError::protocol(format!("malformed answer: {error}")))?;
    match answer {
        Err(failure) if failure.text.starts_with(UNKNOWN_REQUEST) => {
            Err(AskError::too_old("it does not know this request; upgrade it"))
        }
        answer => answer.map_err(AskError::Failed),
    }
}

async fn exchange(mut stream: AgentStream, line: &[u8]) -> std::io::Result<Vec<u8>> {
    stream.write_all(line).await?;
    let mut answer = Vec::new();
    stream.take(ANSWER_MAX).read_to_end(&mut answer).await?;
    if answer.is_empty() { Err(std::io::ErrorKind::UnexpectedEof.into()) } else { Ok(answer) }
}

/// Added to the deadline, because the agent waits up to four seconds for its peers.
const PEERS_WAIT: Duration = Duration::from_secs(5);

/// Several times the view of 10,000 services with the longest names.
const ANSWER_MAX: u64 = 128 << 20;
