//! `max_concurrent`: each call with a permit takes a slot on every level of its path.
//!
//! After a client reconnects, its earlier calls are not counted, so the limit can be exceeded until they end.

use super::enforcement::{CONCURRENCY, Enforcement};
use super::limit::Limit;
use super::request::{Host, Request};
use crate::breaker::Refusal;
use crate::calls::wait::WaitClass;
use crate::reason::Reason;
use crate::services::{Path, PermitPurpose, Service, Services, SlotId};
use crate::time::MonoTime;

pub(super) struct Concurrency;

impl Limit for Concurrency {
    fn enforcement(&self) -> Enforcement {
        CONCURRENCY
    }

    fn prefers_ancestors(&self) -> bool {
        true
    }

    #[inline]
    fn check(&self, _host: Host<'_>, request: &Request, level: usize, service: &Service) -> Option<Refusal> {
        let most = service.saturated().filter(|_| request.needs_slot(level))?;
        Some(Refusal { state: service.state(), reason: Reason::Saturated { most }, retry_after: None })
    }

    fn needs_permit(&self, service: &Service, _now: MonoTime) -> Option<PermitPurpose> {
        service.breaker.policy().max_concurrent.map(|_| PermitPurpose::Limit)
    }

    #[inline]
    fn granted(&self, services: &mut Services, request: &Request) {
        take_slot(services, request.path.slots()[0], request.source.wait.class);
    }
}

/// The lowest limit that is enforced on a path.
pub fn max_concurrent(services: &Services, path: Path) -> Option<u64> {
    let enforced = path.slots().iter().enumerate().filter(|(level, _)| CONCURRENCY.applies(services, path, *level));
    enforced.filter_map(|(_, slot)| services.at(*slot).breaker.policy().max_concurrent).min()
}

/// Counts a call as in flight on every level.
pub(crate) fn take_slot(services: &mut Services, called: SlotId, class: WaitClass) {
    services.at_mut(called).in_flight += 1;
    for slot in services.path(called).slots() {
        let service = services.at_mut(*slot);
        service.in_flight_total += 1;
        service.waiters.iter_mut().for_each(|waiters| waiters.began(class));
    }
}

/// Reverses [`take_slot`] when the call ends.
pub(crate) fn free_slot(services: &mut Services, called: SlotId, class: WaitClass) {
    services.at_mut(called).in_flight -= 1;
    for slot in services.path(called).slots() {
        let service = services.at_mut(*slot);
        service.in_flight_total -= 1;
        service.waiters.iter_mut().for_each(|waiters| waiters.ended(class));
    }
}
