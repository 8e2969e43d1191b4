//! Connects `core/src/warnings` to reported calls, and announces its changes.

use std::collections::BTreeMap;

use breaker_client::wire::waiting::SERVED_MAX;
use breaker_client::wire::{Event, Failure, LimitExceeded, Quantile as WireQuantile, Response};

use super::convert::answers;
use super::{Asker, Connection, Driver};
use crate::core::latency::Exceeded;
use crate::core::name::top_of;
use crate::core::outcome::Call;
use crate::core::policy::{LatencyLimit, Quantile};
use crate::core::time::MonoTime;
use crate::core::warnings::{Server, Warning, WarningChange};
use crate::encoding::micros;
use crate::mail::ConnectionId;

impl Driver {
    /// Feeds identical calls into the baseline, and announces any change of warnings.
    pub(super) fn watch_latency(&mut self, now: MonoTime, asker: Asker<'_>, service: &str, call: &Call, calls: u32) {
        let caller = calling_service(&self.connections, asker);
        let changes = self.warnings.observe(self.engine.services(), now, caller, service, call, calls);
        if !changes.is_empty() {
            self.announce_warnings(now, &changes);
        }
    }

    /// Records that the asker's service loses calls to a dependency.
    pub(super) fn watch_rejections(&mut self, now: MonoTime, asker: Asker<'_>, service: &str, calls: u32) {
        self.warnings.observe_rejections(now, calling_service(&self.connections, asker), service, calls);
    }

    /// Ends the warnings of services that are no longer called or are back within their latency limits.
    pub(super) fn end_warnings(&mut self, now: MonoTime) {
        let servers = self
            .connections
            .values()
            .filter_map(|of| Some(Server { caller: of.service.as_deref()?, services: &of.served }));
        let changes = self.warnings.review(self.engine.services(), self.engine.registry.peers(), servers, now);
        if !changes.is_empty() {
            self.announce_warnings(now, &changes);
        }
    }

    fn announce_warnings(&mut self, now: MonoTime, changes: &[WarningChange]) {
        let mut events = Vec::new();
        for WarningChange { service, over, warning: Warning { failing, first_cause, exceeded, .. } } in changes {
            let exceeded = exceeded.filter(|_| !over).map(limit_exceeded);
            if *over {
                tracing::info!(%service, "back to baseline");
            } else {
                self.engine.counters.warnings.one();
                let what = if *failing { "failure rate above baseline" } else { "latency above baseline" };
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

    /// Records a service that a client handles. An unnamed client takes the name of its first one, because the calls of
    /// all unnamed clients are counted together.
    pub(super) fn add_served(&mut self, connection: ConnectionId, service: &str) {
        let (Some(connection), Ok(service)) = (self.connections.get_mut(&connection), answers::name(service)) else {
            return;
        };
        let service: Box<str> = service.top().into();
        if connection.served.len() < SERVED_MAX && !connection.served.contains(&service) {
            connection.service.get_or_insert_with(|| service.clone());
            connection.served.push(service);
        }
    }
}

/// The name that a client has given itself; empty if it has none.
fn calling_service<'a>(connections: &'a BTreeMap<ConnectionId, Connection>, asker: Asker<'a>) -> &'a str {
    let introduced = || connections.get(&asker.connection?)?.service.as_deref();
    asker.service.or_else(introduced).unwrap_or_default()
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
