//! Delays a call so that another waiting call gets the next permit. `services/waiters.rs` defines their order.

use super::enforcement::{Enforcement, TURN};
use super::limit::Limit;
use super::request::{Host, Request};
use crate::breaker::Refusal;
use crate::breaker::state::StateKind;
use crate::reason::Reason;
use crate::services::{PermitPurpose, Service, Services};
use crate::time::MonoTime;

pub(super) struct Turn;

impl Limit for Turn {
    fn enforcement(&self) -> Enforcement {
        TURN
    }

    #[inline]
    fn check(&self, _host: Host<'_>, request: &Request, level: usize, service: &Service) -> Option<Refusal> {
        let waiters =
            service.waiters.as_ref().filter(|_| service.breaker.switches.turns && request.needs_slot(level))?;
        let most = service.breaker.policy().max_concurrent;
        delay(service, Reason::WaitingTurn)
            .filter(|_| most.is_some() || !request.continues(level, service))
            .filter(|_| waiters.yields(request.now, request.source.wait, service.in_flight_total, most))
    }

    /// Turns matter only while another limit makes permits scarce.
    fn needs_permit(&self, _service: &Service, _now: MonoTime) -> Option<PermitPurpose> {
        None
    }

    #[inline]
    fn granted(&self, services: &mut Services, request: &Request) {
        for slot in request.path.slots() {
            if let Some(waiters) = &mut services.at_mut(*slot).waiters {
                waiters.granted(request.now, request.source.wait);
            }
        }
    }
}

/// The refusal of a call that is not due yet. A probe is never held back.
pub(super) fn delay(service: &Service, reason: Reason) -> Option<Refusal> {
    let state = Some(service.state()).filter(|state| matches!(state, StateKind::Closed | StateKind::Ramping))?;
    Some(Refusal { state, reason, retry_after: None })
}
