//! Messages in which a library reports on the instances that it chooses, and receives their weights.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use breaker_client::wire::instances::{ChoiceReport, ChosenCalls, Weights};
use tokio::sync::Notify;

use super::ReportFields;
use crate::core::outcome::Call;

/// A [`ChoiceReport`] of any protocol.
#[derive(Debug, PartialEq, Eq)]
pub struct Choices {
    pub service: String,
    pub offered: u32,
    pub calls: Vec<InstanceCalls>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct InstanceCalls {
    pub instance: String,
    pub calls: u32,
    pub was_overdue: bool,
    /// `None` for calls that have become overdue.
    pub end: Option<Call>,
}

impl From<ChoiceReport> for Choices {
    /// Leaves out invalid calls.
    fn from(ChoiceReport { service, offered, calls }: ChoiceReport) -> Self {
        let valid = |ChosenCalls { instance, calls, was_overdue, end }| {
            let end = end.map(|end| ReportFields::decode(&end).validate()).transpose().ok()?;
            Some(InstanceCalls { instance, calls, was_overdue, end })
        };
        Self { service, offered, calls: calls.into_iter().filter_map(valid).collect() }
    }
}

/// The weights that a connection has yet to send. Newer ones replace them, so a slow client has no queue.
#[derive(Clone, Debug, Default)]
pub struct PendingWeights {
    by_service: Arc<Mutex<BTreeMap<String, Arc<Weights>>>>,
    pub changed: Arc<Notify>,
}

impl PendingWeights {
    pub fn waking(changed: Arc<Notify>) -> Self {
        Self { by_service: Arc::default(), changed }
    }

    pub fn put(&self, weights: &Arc<Weights>) {
        let mut pending = self.by_service.lock().unwrap_or_else(PoisonError::into_inner);
        pending.insert(weights.service.clone(), Arc::clone(weights));
        self.changed.notify_one();
    }

    pub fn take(&self) -> impl Iterator<Item = Weights> + use<> {
        let mut pending = self.by_service.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::take(&mut *pending).into_values().map(Arc::unwrap_or_clone)
    }
}
