//! Describes the instances that balancers choose from.

use breaker_client::views::ReducedInstance;

use super::Queries;
use crate::core::instances::{Instance, is_weighted};
use crate::core::name::ServiceName;
use crate::core::services::Service;
use crate::core::time::MonoTime;
use crate::history::host_report::Balance;
use crate::history::reductions::REDUCED_LISTED;

impl Queries<'_> {
    /// A service's instances with the lowest weights, each after the start of its reduction.
    pub(crate) fn reduced_instances(&self, service: &ServiceName) -> Vec<(MonoTime, ReducedInstance)> {
        let listed = self.reduced_names(service).into_iter().take(REDUCED_LISTED);
        listed.filter_map(|instance| self.reduced_instance(service, instance)).collect()
    }

    pub(crate) fn reduced_instance(
        &self,
        service: &ServiceName,
        instance: &str,
    ) -> Option<(MonoTime, ReducedInstance)> {
        let (services, config) = (self.engine.services(), &*self.engine.config);
        let siblings = self.instances.of(service.as_str()).filter(|_| config.policy_of(service).instance_weights)?;
        let is_lifted = services.view(&format!("{service}/{instance}")).is_some_and(Service::never_refuses);
        self.reductions.describe(
            service.as_str(),
            instance,
            siblings,
            is_weighted(service, services, config) && !is_lifted,
        )
    }

    pub(crate) fn balance(&self, now: MonoTime, service: &ServiceName) -> Option<Balance> {
        let (siblings, reduced) = (self.instances.of(service.as_str())?, self.reduced_names(service).len());
        let is_confined = reduced > 0
            && siblings.has_alternative()
            && is_weighted(service, self.engine.services(), &*self.engine.config);
        Some(Balance { in_use: siblings.in_use(now) as u64, reduced: reduced as u64, is_confined })
    }

    /// Whether a name is that of an instance that this host calls, or avoids.
    pub(super) fn is_instance(&self, name: &ServiceName) -> bool {
        name.as_str().rsplit_once('/').is_some_and(|(service, instance)| {
            self.instances.of(service).is_some_and(|of| of.has_called(instance) || of.weights().contains_key(instance))
        })
    }

    fn reduced_names(&self, service: &ServiceName) -> Vec<&Instance> {
        let siblings = self.instances.of(service.as_str());
        siblings.map(|siblings| self.reductions.current(service.as_str(), siblings)).unwrap_or_default()
    }
}
