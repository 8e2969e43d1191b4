//! What is usual of services, which are slower than their policies say, and which are being deployed.

use breaker_client::wire::{Failure, Response, ServiceUsual, UsualPage};

use super::listed::Selection;
use super::{Driver, latency, orders};
use crate::core::name::ServiceName;
use crate::core::time::MonoTime;

impl Driver {
    pub(super) fn usual(&self, now: MonoTime, which: Selection<'_>) -> Result<Response, Failure> {
        let (services, next) = self.known_of(which, |name| self.usual_of(now, name), |usual| &usual.service)?;
        Ok(Response::Usual(UsualPage { services, next }))
    }

    /// What there is to say of a service, if there is anything.
    fn usual_of(&self, now: MonoTime, name: &ServiceName) -> Option<ServiceUsual> {
        let breaker = &self.registry.services().view(name.as_str())?.breaker;
        let failing_ppm = breaker.usual.as_ref().and_then(|usual| usual.failing(now)).map(|rate| rate.ppm());
        let exceeded =
            self.warnings.warning(now, name.as_str()).and_then(|warning| warning.exceeded).map(latency::told);
        let deploy = breaker.deployed(now).and_then(|hold| orders::told(now, hold));
        let is_known = failing_ppm.is_some() || exceeded.is_some() || deploy.is_some();
        is_known.then(|| ServiceUsual { service: name.to_string(), failing_ppm, exceeded, deploy })
    }
}
