//! The connections that follow the weights of each service.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use breaker_client::wire::instances::Weights;

use crate::core::name::ServiceName;
use crate::core::time::MonoTime;
use crate::mail::{ConnectionId, PendingWeights};

#[derive(Debug, Default)]
pub(super) struct Choosers {
    pub(super) connections: BTreeMap<ConnectionId, PendingWeights>,
    services: BTreeMap<ServiceName, Followers>,
}

#[derive(Debug, Default)]
struct Followers {
    sent: Arc<Weights>,
    until: BTreeMap<ConnectionId, MonoTime>,
}

impl Choosers {
    pub(super) fn is_followed(&self, service: &ServiceName) -> bool {
        self.services.contains_key(service)
    }

    pub(super) fn follow(&mut self, now: MonoTime, connection: ConnectionId, service: &ServiceName) {
        self.services.entry(service.clone()).or_default().until.insert(connection, now + FOLLOWED_FOR);
    }

    pub(super) fn send(&self, connection: ConnectionId, weights: &Arc<Weights>) {
        if let Some(pending) = self.connections.get(&connection) {
            pending.put(weights);
        }
    }

    /// Sends a service's weights to its followers, if they have changed.
    pub(super) fn update(&mut self, now: MonoTime, service: &ServiceName, weights: &Arc<Weights>) {
        let Some(followers) = self.services.get_mut(service) else { return };
        followers.until.retain(|connection, until| now < *until && self.connections.contains_key(connection));
        if followers.until.is_empty() {
            self.services.remove(service);
        } else if followers.sent != *weights {
            followers.sent = Arc::clone(weights);
            followers.until.keys().for_each(|connection| self.connections[connection].put(weights));
        }
    }
}

const FOLLOWED_FOR: Duration = Duration::from_secs(60);
