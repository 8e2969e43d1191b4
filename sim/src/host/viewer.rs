//! Fetches cluster views from a host's agent, with the requests that `breakerctl` sends.

use breaker_client::Client;
use breaker_client::views::{HistoryQuery, ViewRequest};

use super::Host;
use crate::fabric::Ended;

/// A view to fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ViewKind {
    Services,
    Incidents,
}

impl Host {
    /// Requests a view. The world receives it when the agent answers.
    pub fn request_view(&self, kind: ViewKind) {
        self.lock().pending_view = Some(kind);
        self.view.notify_one();
    }

    /// Whether a requested view is still unanswered.
    pub fn is_viewing(&self) -> bool {
        self.lock().pending_view.is_some()
    }

    /// Fetches views on request. An agent that is stopping gives none.
    pub(super) async fn viewer(&self, client: &Client) -> Ended {
        let world = &self.around.world;
        loop {
            self.view.notified().await;
            let (kind, asked) = (self.lock().pending_view, self.around.clock.now());
            match kind {
                Some(ViewKind::Services) => {
                    let request = ViewRequest::Services { limit: breaker_agent::views::LIMIT_MAX };
                    if let Ok(view) = client.view(&request).await {
                        world.viewed_services(self.number, asked, &view);
                    }
                }
                Some(ViewKind::Incidents) => {
                    let request = ViewRequest::FullHistory(HistoryQuery::new(None, true));
                    if let Ok(view) = client.view(&request).await {
                        world.viewed_incidents(self.number, asked, &view);
                    }
                }
                None => {}
            }
            self.lock().pending_view = None;
        }
    }
}
