//! Reads a breaker's state without making a call.

use std::sync::Arc;

use super::service::Service;
use crate::agent_loss::is_loss;
use crate::client::Client;
use crate::error::AskError;
use crate::fast_path::entry::ServiceEntry;
use crate::wire::{Request, Response, State, Verdict, WithPeers};

impl Service {
    /// Returns the state that decides this service's calls, which may be a parent's. It takes no permit and counts no
    /// call. Usually it only reads shared memory; the first time, it waits for the agent as a first call does.
    ///
    /// While no agent answers, it is the state of the in-process breaker, or `None` without one.
    pub async fn state(&self) -> Option<State> {
        self.client().read_state(self.entry()).await.unwrap_or_else(|AgentLost(local)| local)
    }
}

/// No agent has answered. It has the state of the local breaker, if that is on.
pub(crate) struct AgentLost(Option<State>);

impl Client {
    /// Reads the state, and tells the listener of a change. Returns `Ok(None)` if the agent refuses the name.
    pub(crate) async fn read_state(&self, entry: &Arc<ServiceEntry>) -> Result<Option<State>, AgentLost> {
        let state = match self.page_state(entry) {
            Some(state) => Some(state),
            None => match self.ask_state(entry).await {
                Err(why) if is_loss(&why) => {
                    self.observe(entry, || self.local_state(entry));
                    return Err(AgentLost(self.local_state(entry)));
                }
                answer => answer.ok(),
            },
        };
        self.observe(entry, || state);
        Ok(state)
    }

    /// Returns the state on the page of a live agent.
    pub(crate) fn page_state(&self, entry: &ServiceEntry) -> Option<State> {
        let decision = entry.last_word()?.decision()?;
        self.liveness().is_live().then_some(decision.state)
    }

    async fn ask_state(&self, entry: &Arc<ServiceEntry>) -> Result<State, AskError> {
        let query = || self.exchange_patiently(entry, Request::Query { service: entry.path().to_owned() });
        let mut answer = query().await?;
        if entry.wants_slot(answer.connection.0) {
            self.locate(entry, Some(answer.connection));
            // Answers come in order, so this waits for the slot.
            answer = query().await?;
        }
        match (self.page_state(entry), answer.response) {
            (Some(state), _) => Ok(state),
            (None, Response::Verdict(Verdict::Refused(rejection))) => Ok(rejection.state),
            (None, _) => self.ask_status(entry).await,
        }
    }

    /// Returns the state of a service that would allow a call: that of the highest recovering level, or else its own.
    async fn ask_status(&self, entry: &ServiceEntry) -> Result<State, AskError> {
        let (path, mut state) = (entry.path(), State::Closed);
        for end in (0..=path.len()).filter(|end| path.as_bytes().get(*end).is_none_or(|byte| *byte == b'/')) {
            let request =
                Request::Status { service: Some(path[..end].to_owned()), after: None, limit: 1, peers: WithPeers::No };
            state = match self.exchange_patiently(entry, request).await.map(|answer| answer.response) {
                Ok(Response::Status(page)) => page.services.first().ok_or_else(AskError::not_an_answer)?.state,
                // Neither the test double nor an unlisted parent has a status.
                Err(why) if !is_loss(&why) => State::Closed,
                other => return Err(other.err().unwrap_or_else(AskError::not_an_answer)),
            };
            if matches!(state, State::Open | State::HalfOpen | State::Ramping) {
                break;
            }
        }
        Ok(state)
    }
}
