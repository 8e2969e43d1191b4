//! Ends the calls of a closed connection. A killed process cannot report them, so they count as abandoned, unless it
//! has left for reasons that say nothing about the service.

use breaker_client::wire::REPEAT_MAX;

use super::Driver;
use crate::core::admission::discount::Discount;
use crate::core::name::ServiceName;
use crate::core::outcome::{Call, Outcome};
use crate::core::services::Services;
use crate::core::services::permits::Holder;
use crate::core::time::MonoTime;
use crate::mail::ConnectionId;

impl Driver {
    pub(super) fn disconnect(&mut self, now: MonoTime, connection: ConnectionId, by_shutdown: bool) {
        let asker = self.asker(connection);
        self.subscriptions.disconnect(connection);
        self.choosers.connections.remove(&connection);
        self.claims.disconnect(connection);
        self.workers.disconnect(now, connection);
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        for (service, calls) in self.in_flight.end(connection) {
            registry.drop_in_flight(&mut context, service.as_str(), calls);
        }
        let succeeded_at = self.connections.get_mut(&connection).and_then(|gone| {
            gone.watch = None;
            gone.succeeded_at
        });
        // Libraries leave an agent that has stalled, while their calls continue.
        let is_by_agent = by_shutdown || now < self.stalled_until;
        let is_excused = |services: &Services, service: &ServiceName, began| {
            is_by_agent
                || services
                    .view(service.as_str())
                    .and_then(|view| Discount::of_exit(view, now, began, succeeded_at))
                    .is_some()
        };
        let mut left = REPEAT_MAX;
        for (service, waiting) in self.waiting.end(connection) {
            if !is_excused(self.engine.services(), &service, now.before(waiting.at.age(now))) {
                let calls = waiting.calls.min(left);
                left -= calls;
                let call = Call { duration: Some(waiting.at.age(now)), ..Call::of(Outcome::Abandoned) };
                // The service may no longer be admitted.
                self.report_unasked(now, asker, service.as_str(), &call, calls).ok();
            }
        }
        while let Some(permit) = self.engine.registry.permits().any_of(Holder::Connection(connection.0)) {
            let registry = &mut self.engine.registry;
            let outcome = match registry.service_of(permit).cloned().zip(registry.permits().peek(permit).copied()) {
                Some((service, held)) if is_excused(registry.services(), &service, held.since) => {
                    registry.forgo_refund(now, permit);
                    Outcome::Cancelled
                }
                _ => Outcome::Abandoned,
            };
            self.end_call(now, asker, permit, &Call::of(outcome)).ok();
        }
        self.engine.registry.release_slots(Holder::Connection(connection.0));
        self.connections.remove(&connection);
    }
}
