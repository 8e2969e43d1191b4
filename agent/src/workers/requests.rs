//! Counts the requests of one shared pool. Each holds one worker, however many calls it makes.

use std::collections::{BTreeMap, BTreeSet};

use breaker_client::reserve::{Usage, service_of};

use crate::core::time::MonoTime;
use crate::mail::ConnectionId;

/// A process, and its number for a request.
pub(super) type RequestId = (ConnectionId, u64);

#[derive(Debug, Default)]
pub(super) struct Requests {
    calls: BTreeMap<RequestId, Vec<HeldCall>>,
    /// The requests that wait for each service, and for each name.
    by_service: BTreeMap<String, u32>,
    by_name: BTreeMap<String, u32>,
}

#[derive(Clone, Debug)]
pub(super) struct HeldCall {
    /// `None` while the call waits unsent, or if its process has allowed it.
    pub(super) permit: Option<u64>,
    pub(super) name: String,
    pub(super) depth: u32,
    pub(super) began: MonoTime,
}

impl Requests {
    /// Changes the calls of a request, and the counts with them.
    pub(super) fn update<T>(&mut self, request: RequestId, change: impl FnOnce(&mut Vec<HeldCall>) -> T) -> T {
        let mut calls = self.calls.remove(&request).unwrap_or_default();
        self.count(&calls, -1);
        let result = change(&mut calls);
        self.count(&calls, 1);
        if !calls.is_empty() {
            self.calls.insert(request, calls);
        }
        result
    }

    /// Returns the use of the pool by all other requests.
    pub(super) fn usage(&self, workers: u32, request: RequestId, name: &str) -> Usage {
        let (calls, service) = (self.of(request), service_of(name));
        let has_service = awaited(calls).any(|call| service_of(&call.name) == service);
        Usage {
            workers,
            total: self.calls.len() as u32 - u32::from(!calls.is_empty()),
            own: self.by_service.get(service).map_or(0, |held| held - u32::from(has_service)),
            endpoint: self.held(name) - u32::from(self.awaits(request, name)),
            ..Usage::default()
        }
    }

    pub(super) fn held(&self, name: &str) -> u32 {
        self.by_name.get(name).copied().unwrap_or(0)
    }

    pub(super) fn awaits(&self, request: RequestId, name: &str) -> bool {
        awaited(self.of(request)).any(|call| call.name == name)
    }

    pub(super) fn of(&self, request: RequestId) -> &[HeldCall] {
        self.calls.get(&request).map_or(&[], Vec::as_slice)
    }

    pub(super) fn of_process(&self, connection: ConnectionId) -> impl Iterator<Item = RequestId> {
        self.calls.range((connection, 0)..=(connection, u64::MAX)).map(|(request, _)| *request)
    }

    /// Returns one call of each request that waits for a service.
    pub(super) fn calls_to<'a>(&'a self, service: &'a str) -> impl Iterator<Item = (RequestId, &'a HeldCall)> {
        self.calls.iter().filter_map(move |(request, calls)| {
            Some((*request, awaited(calls).find(|call| service_of(&call.name) == service)?))
        })
    }

    fn count(&mut self, calls: &[HeldCall], change: i32) {
        let names: BTreeSet<&str> = awaited(calls).map(|call| call.name.as_str()).collect();
        let services = names.iter().copied().map(service_of).collect();
        for (counts, keys) in [(&mut self.by_service, services), (&mut self.by_name, names)] {
            for key in keys {
                match counts.get(key).unwrap_or(&0).saturating_add_signed(change) {
                    0 => counts.remove(key),
                    held => counts.insert(key.to_owned(), held),
                };
            }
        }
    }
}

/// The calls that a request waits for. Inner calls stand for those around them.
fn awaited(calls: &[HeldCall]) -> impl Iterator<Item = &HeldCall> {
    let deepest = calls.iter().map(|call| call.depth).max();
    calls.iter().filter(move |call| Some(call.depth) == deepest)
}
