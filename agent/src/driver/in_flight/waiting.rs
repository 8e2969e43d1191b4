//! Long-running calls without a permit, as each connection last reported them. They count as abandoned if the
//! connection closes first, because a killed worker cannot report that itself.

use std::collections::BTreeMap;
use std::time::Duration;

use breaker_client::wire::{BATCH_MAX, CALLS_IN_FLIGHT_MAX, Failure, FailureCode, Response, Waiting};

use crate::core::backlog::InFlightChange;
use crate::core::name::ServiceName;
use crate::core::time::{Moment, MonoTime};
use crate::driver::convert::answers;
use crate::driver::{Asker, Driver};
use crate::mail::ConnectionId;

/// The last report for each connection and service.
#[derive(Debug, Default)]
pub(crate) struct WaitingCalls {
    reported: BTreeMap<(ConnectionId, ServiceName), WaitingSince>,
}

/// A number of calls that all began at or before `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WaitingSince {
    pub(crate) calls: u32,
    pub(crate) at: Moment,
}

impl Driver {
    /// Records a client's report of its long-running calls, which also shows that it is not paused.
    pub(in crate::driver) fn take_waiting(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        services: &[Waiting],
    ) -> Result<Response, Failure> {
        let response = self.waiting.update(now, asker.connection()?, services)?;
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        for waiting in services {
            registry.track_in_flight(&mut context, &waiting.service, InFlightChange::default());
        }
        Ok(response)
    }
}

impl WaitingCalls {
    fn set(&mut self, connection: ConnectionId, service: ServiceName, since: WaitingSince) {
        let key = (connection, service);
        if since.calls == 0 {
            self.reported.remove(&key);
        } else if self.reported.len() < ENTRIES_MAX || self.reported.contains_key(&key) {
            self.reported.insert(key, since);
        }
    }

    /// The waiting calls of all connections.
    pub(crate) fn by_service(&self) -> BTreeMap<&ServiceName, u64> {
        let mut calls = BTreeMap::new();
        for ((_, service), since) in &self.reported {
            *calls.entry(service).or_default() += u64::from(since.calls);
        }
        calls
    }

    pub(crate) fn is_full(&self) -> bool {
        self.reported.len() >= ENTRIES_MAX
    }

    pub(crate) fn end(&mut self, connection: ConnectionId) -> Vec<(ServiceName, WaitingSince)> {
        let theirs: Vec<(ConnectionId, ServiceName)> =
            self.reported.keys().filter(|(whose, _)| *whose == connection).cloned().collect();
        theirs.into_iter().filter_map(|key| self.reported.remove(&key).map(|since| (key.1, since))).collect()
    }

    /// Records a client's report of its unfinished calls.
    pub(crate) fn update(
        &mut self,
        now: MonoTime,
        connection: ConnectionId,
        services: &[Waiting],
    ) -> Result<Response, Failure> {
        if services.len() > BATCH_MAX || services.iter().any(|waiting| waiting.calls > CALLS_IN_FLIGHT_MAX) {
            let text = format!("a request is limited to {BATCH_MAX} services, with {CALLS_IN_FLIGHT_MAX} calls each");
            return Err(answers::failure(FailureCode::InvalidArgument, text));
        }
        let names: Vec<ServiceName> =
            services.iter().map(|waiting| answers::name(&waiting.service)).collect::<Result<_, _>>()?;
        for (name, waiting) in names.into_iter().zip(services) {
            let at = Moment::before(now, Duration::from_millis(waiting.for_ms));
            self.set(connection, name, WaitingSince { calls: waiting.calls, at });
        }
        Ok(Response::Done)
    }
}

/// Most entries stored: a little more than a thousand processes with a dozen hanging services each.
const ENTRIES_MAX: usize = 16_384;
