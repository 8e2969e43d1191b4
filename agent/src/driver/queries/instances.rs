//! Describes the instances that balancers choose from.

use breaker_client::views::{CalledInstances, ReducedInstance};
use breaker_client::wire::Failure;

use super::Queries;
use crate::core::breaker::state::StateKind;
use crate::core::instances::{Instance, is_weighted};
use crate::core::name::ServiceName;
use crate::core::outage::FirstFailure;
use crate::core::services::Service;
use crate::core::time::MonoTime;
use crate::driver::convert::answers;
use crate::history::called;
use crate::history::host_report::{Balance, Timestamp};
use crate::history::reductions::REDUCED_LISTED;

impl Queries<'_> {
    /// A service's instances with the lowest weights, each after the start of its reduction.
    pub(crate) fn reduced_instances(&self, now: MonoTime, service: &ServiceName) -> Vec<(MonoTime, ReducedInstance)> {
        let listed = self.reduced_names(service).into_iter().take(REDUCED_LISTED);
        listed.filter_map(|instance| self.reduced_instance(now, service, instance)).collect()
    }

    pub(crate) fn reduced_instance(
        &self,
        now: MonoTime,
        service: &ServiceName,
        instance: &str,
    ) -> Option<(MonoTime, ReducedInstance)> {
        let is_weighed = self.engine.config.policy_of(service).instance_weights;
        let siblings = self.instances.of(service.as_str()).filter(|_| is_weighed)?;
        self.reductions.describe(now, service.as_str(), instance, siblings, self.applies_weight(service, instance))
    }

    pub(crate) fn called_instances(&self, now: MonoTime, service: &str) -> Result<CalledInstances, Failure> {
        let service = answers::name(service)?;
        let Some(siblings) = self.instances.of(service.as_str()) else { return Ok(CalledInstances::default()) };
        let reduced = self.reduced_names(&service).into_iter().take(called::LISTED);
        let reduced = reduced.filter_map(|instance| Some(self.reduced_instance(now, &service, instance)?.1));
        let is_applied = |instance: &str| self.applies_weight(&service, instance);
        let is_forced_open = |instance: &str| {
            self.engine
                .services()
                .view(&format!("{service}/{instance}"))
                .is_some_and(|of| of.state() == StateKind::ForcedOpen)
        };
        Ok(called::list(now, siblings, &reduced.collect::<Vec<_>>(), is_applied, is_forced_open))
    }

    fn applies_weight(&self, service: &ServiceName, instance: &str) -> bool {
        let services = self.engine.services();
        let is_lifted = services.view(&format!("{service}/{instance}")).is_some_and(Service::never_rejects);
        is_weighted(service, services, &*self.engine.config) && !is_lifted
    }

    pub(crate) fn balance(&self, now: MonoTime, service: &ServiceName, since: Option<Timestamp>) -> Option<Balance> {
        let (siblings, reduced) = (self.instances.of(service.as_str())?, self.reduced_names(service).len());
        let is_confined = reduced > 0
            && siblings.has_alternative()
            && is_weighted(service, self.engine.services(), &*self.engine.config);
        Some(Balance { in_use: siblings.in_use(now) as u64, reduced: reduced as u64, is_confined, since })
    }

    /// Whether a name is that of an instance that this host calls, or avoids.
    pub(super) fn is_instance(&self, name: &ServiceName) -> bool {
        name.as_str().rsplit_once('/').is_some_and(|(service, instance)| {
            self.instances.of(service).is_some_and(|of| {
                of.has_called(instance) || of.weights().contains_key(instance) || of.outliers.contains(instance)
            })
        })
    }

    /// The first failure of a service's outliers.
    pub(super) fn first_instance_failure(&self, now: MonoTime, service: &ServiceName) -> Option<FirstFailure> {
        self.reductions.first_failure(now, service.as_str(), &self.reduced_names(service))
    }

    fn reduced_names(&self, service: &ServiceName) -> Vec<&Instance> {
        let siblings = self.instances.of(service.as_str());
        siblings.map(|siblings| self.reductions.current(service.as_str(), siblings)).unwrap_or_default()
    }
}
