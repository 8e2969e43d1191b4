//! Logs when an instance becomes an outlier, and when that is over.

use breaker_client::text::brief;

use super::Driver;
use crate::core::name::ServiceName;
use crate::core::time::MonoTime;
use crate::encoding::millis;

impl Driver {
    pub(super) fn update_reductions(&mut self, now: MonoTime, service: &ServiceName) {
        let Some(siblings) = self.instances.of(service.as_str()) else { return };
        if siblings.weights().is_empty() || !self.engine.config.policy_of(service).instance_weights {
            return;
        }
        for instance in self.reductions.update(now, service, siblings) {
            if let Some((_, reduced)) = self.queries().reduced_instance(now, service, &instance) {
                tracing::warn!(%service, %instance, "outlier instance: {reduced}");
            }
        }
    }

    pub(super) fn end_reductions(&mut self, now: MonoTime) {
        for (service, instance, lasted) in self.reductions.end(now) {
            tracing::info!(%service, %instance, "instance is no longer an outlier, after {}", brief(millis(lasted)));
        }
    }
}
