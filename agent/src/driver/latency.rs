//! Latency warnings: which services are slower than their baseline, and which of them is the first cause.

use breaker_client::wire::{Event, Failure, LimitExceeded, Quantile as WireQuantile, Response};

use super::convert::answers;
use super::convert::encoding::micros;
use super::engine::Engine;
use super::{Asker, Driver};
use crate::core::latency::Exceeded;
use crate::core::name::top_of;
use crate::core::outcome::{Call, Outcome};
use crate::core::policy::{LatencyLimit, Quantile};
use crate::core::time::MonoTime;
use crate::core::warnings::{Observation, Warning, WarningChange};

impl Driver {
    /// Feeds identical calls into the baseline, and announces any change of warnings.
    pub(super) fn watch_latency(&mut self, now: MonoTime, asker: Asker<'_>, service: &str, call: &Call, calls: u32) {
        let failed = match classified(&self.engine, service, call) {
            Outcome::Success | Outcome::Ignored => false,
            Outcome::Failure | Outcome::Timeout => true,
            Outcome::Throttled | Outcome::Cancelled | Outcome::Abandoned => return,
        };
        let Self { connections, warnings, .. } = self;
        let connection = asker.connection.and_then(|connection| connections.get(&connection));
        let introduced = connection.and_then(|connection| connection.service.as_deref());
        let caller = asker.service.or(introduced).unwrap_or_default();
        let ended = Observation { caller, service: top_of(service), took: call.duration, failed, calls };
        let mut changes = Vec::from_iter(warnings.ended(now, &ended));
        if let Some(took) = call.duration
            && let Some(view) = self.engine.services().view(top_of(service))
            && view.breaker.policy().is_long(took)
        {
            let exceeded = self.engine.services().exceeded(now, &view.name);
            changes.extend(self.warnings.limit(now, view.name.as_str(), exceeded));
        }
        if !changes.is_empty() {
            self.announce_warnings(now, &changes);
        }
    }

    /// Ends the warnings of services that are no longer called or are back within their latency limits.
    pub(super) fn end_warnings(&mut self, now: MonoTime) {
        let mut changes = self.warnings.silenced(now);
        for name in self.warnings.limited() {
            let view = self.engine.services().view(&name);
            let exceeded = view.and_then(|view| self.engine.services().exceeded(now, &view.name));
            changes.extend(self.warnings.limit(now, &name, exceeded));
        }
        if !changes.is_empty() {
            self.announce_warnings(now, &changes);
        }
    }

    fn announce_warnings(&mut self, now: MonoTime, changes: &[WarningChange]) {
        let mut events = Vec::new();
        for WarningChange { service, over, warning: Warning { failing, first_cause, exceeded, .. } } in changes {
            let exceeded = exceeded.filter(|_| !over).map(limit_exceeded);
            if *over {
                tracing::info!(%service, "as usual again");
            } else {
                self.engine.counters.warnings.one();
                let what = if *failing { "fails more than usual" } else { "slower than usual" };
                let what = exceeded.as_ref().map_or(what.to_owned(), ToString::to_string);
                tracing::warn!(%service, %first_cause, "{what}");
            }
            // A warning changes whether calls may be retried.
            self.engine.registry.invalidate_decision(service);
            let (service, first_cause) = (service.to_string(), first_cause.to_string());
            events.push(match exceeded {
                Some(exceeded) => Event::TooSlow { service, first_cause, exceeded },
                None => Event::Warning { service, first_cause, failing: *failing, over: *over },
            });
        }
        self.engine.publish_soon();
        self.announce(now, &events);
    }

    /// Records which service a connection belongs to.
    pub(super) fn introduce(&mut self, asker: Asker<'_>, service: &str) -> Result<Response, Failure> {
        let service = answers::name(service)?;
        let connection = self.connections.get_mut(&asker.connection()?);
        if let Some(connection) = connection {
            connection.service = Some(top_of(service.as_str()).into());
        }
        Ok(Response::Done)
    }
}

/// The call's outcome as the service's policy classifies it.
fn classified(engine: &Engine, service: &str, call: &Call) -> Outcome {
    if call.outcome == Outcome::Success {
        return Outcome::Success;
    }
    let view = engine.services().view(service);
    view.map_or(call.outcome, |view| view.breaker.policy().classify(call))
}

pub(super) fn limit_exceeded(exceeded: Exceeded) -> LimitExceeded {
    let Exceeded { limit: LatencyLimit { quantile, at_most }, is_critical, found } = exceeded;
    LimitExceeded {
        quantile: match quantile {
            Quantile::P50 => WireQuantile::P50,
            Quantile::P95 => WireQuantile::P95,
            Quantile::P99 => WireQuantile::P99,
        },
        limit_us: micros(at_most),
        took_us: micros(found),
        is_critical,
    }
}
