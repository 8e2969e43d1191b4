//! `rate_limit`: each call is charged to every limited level of its path. [`crate::rate_limit`] keeps the state.

use super::enforcement::{Enforcement, RATE};
use super::limit::Limit;
use super::request::{Host, Request};
use crate::breaker::Refusal;
use crate::calls::wait::WaitClass;
use crate::rate_limit::CallEvent;
use crate::reason::Reason;
use crate::services::{Path, PermitPurpose, Rejected, Service, Services};
use crate::time::MonoTime;

pub(super) struct Rate;

impl Limit for Rate {
    fn enforcement(&self) -> Enforcement {
        RATE
    }

    #[inline]
    fn check(&self, host: Host<'_>, request: &Request, _level: usize, service: &Service) -> Option<Refusal> {
        let limit = service.rate_limit().filter(|_| !request.source.is_proxied)?;
        let delay = host.services.rate_limits.delay(request.now, &service.name, limit, request.source.wait.class)?;
        Some(Refusal { state: service.state(), reason: Reason::RateLimited(limit), retry_after: Some(delay) })
    }

    fn needs_permit(&self, service: &Service, _now: MonoTime) -> Option<PermitPurpose> {
        service.rate_limit().map(|_| PermitPurpose::Limit)
    }

    #[inline]
    fn granted(&self, services: &mut Services, request: &Request) {
        let event = if request.source.is_proxied { CallEvent::Reported(1) } else { CallEvent::Allowed };
        record(services, request.now, request.path, request.source.wait.class, event);
    }

    /// Only the refusing level learns of the demand, because the others could not have served it.
    fn rejected(&self, services: &mut Services, request: &Request, by: &Rejected) {
        if let Reason::RateLimited(limit) = by.refusal.reason {
            services.rate_limits.record(request.now, &by.service, limit, request.source.wait.class, CallEvent::Refused);
        }
    }
}

/// Whether a limit on this path rejects calls without a wait.
pub(super) fn is_exhausted(services: &Services, path: Path) -> bool {
    path.slots()
        .iter()
        .map(|slot| services.at(*slot))
        .enumerate()
        .any(|(level, service)| services.rate_limits.is_exhausted(&service.name) && RATE.applies(services, path, level))
}

/// Records an event on every limited level of a path.
#[inline]
pub(crate) fn record(services: &mut Services, now: MonoTime, path: Path, class: WaitClass, event: CallEvent) {
    for slot in path.slots() {
        if let Some(limit) = services.at(*slot).rate_limit() {
            let name = services.at(*slot).name.clone();
            services.rate_limits.record(now, &name, limit, class, event);
        }
    }
}
