//! Connects a service's weights to its limit on overdue calls, and to its overload control.
//!
//! With a long timeout, many calls can hang before their instance loses its weight, and they start that limit. It ends
//! once a healthy instance has answered a probe, if most overdue calls are at instances with a low weight. If most
//! instances hang, a quiet host without peers can need 15 s to find a healthy one with its probes.

use super::{Instances, is_weighted};
use crate::name::ServiceName;
use crate::registry::Registry;
use crate::services::Context;

impl Instances {
    /// Applies the latest review of a service's instances to its breaker.
    pub fn review_overload(&mut self, context: &mut Context<'_>, registry: &mut Registry, service: &ServiceName) {
        let (now, name) = (context.now, service.as_str());
        let Some(siblings) = self.services.get_mut(service) else { return };
        if !is_weighted(service, registry.services(), context.policies) {
            return;
        }
        // While overdue calls limit a service, its weights steer calls away from the instances that hold them. Once
        // callers avoid those instances, the limit ends.
        if registry.services().view(name).is_some_and(|of| of.backlog_reason().is_some()) {
            siblings.record_limit();
            registry.excuse_overdue_calls(context, name, siblings.avoided_calls());
        }
        // The overload control rejects the calls that the healthy instances cannot carry, until the others are back.
        if siblings.may_be_overloaded() {
            registry.expect_overload(now, name);
        }
        if let Some(growth) = siblings.unrelieved_growth(now) {
            registry.confirm_queue(now, name, growth);
        }
        if siblings.has_capacity_returned() {
            registry.end_overload(context, name);
        }
    }
}
