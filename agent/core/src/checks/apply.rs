//! Applies the results of pings to the breakers. A real call that succeeds outweighs failed pings.

use super::{Checks, Pings};
use crate::breaker::state::StateKind;
use crate::name::{HostId, ServiceName};
use crate::proxy::reported_calls;
use crate::registry::Registry;
use crate::services::{Context, Service};

impl Checks {
    /// Applies the result of a ping from this host.
    pub fn apply_own(
        &mut self,
        context: &mut Context<'_>,
        registry: &mut Registry,
        service: &ServiceName,
        is_good: bool,
    ) {
        let is_unhealthy = is_unhealthy(registry, service);
        self.ended(service, is_good, is_unhealthy);
        if is_good && is_unhealthy {
            registry.ping_succeeded(context, service);
        }
        self.judge(context, registry);
    }

    /// Applies a peer's ping results. `None` withdraws them.
    pub fn apply_peer(
        &mut self,
        context: &mut Context<'_>,
        registry: &mut Registry,
        host: HostId,
        service: &ServiceName,
        pings: Option<Pings>,
    ) {
        if self.receive(host, service.clone(), pings) {
            registry.ping_succeeded(context, service);
        }
        self.judge(context, registry);
    }

    /// Reports services with failing pings to the registry, unless a real call has succeeded since they began to fail.
    pub fn judge(&mut self, context: &mut Context<'_>, registry: &mut Registry) {
        let failing = self.complained_of(registry.peers());
        self.successes_before.retain(|service, _| failing.contains(service));
        for service in failing {
            let successes = reported_calls(registry.services(), &service).good;
            let before = *self.successes_before.entry(service.clone()).or_insert(successes);
            if let Some(reason) = self.illness(context.now, registry.peers(), &service)
                && successes == before
            {
                registry.pings_fail(context, &service, reason);
            }
        }
    }
}

/// Whether the service is recovering here or reported by peers, so that a successful ping matters.
fn is_unhealthy(registry: &Registry, service: &ServiceName) -> bool {
    let is_tripped =
        |view: &Service| view.state() != StateKind::Closed && view.breaker.state().local_override().is_none();
    registry.services().view(service.as_str()).is_some_and(is_tripped) || registry.peers().report_on(service)
}
