//! The limit on calls in flight while [overdue ones](crate::backlog) hang or fill an assumed pool.
//!
//! The registry records the calls, because each may schedule a review.

use std::time::Duration;

use super::enforcement::{DELAY, Enforcement, OVERDUE};
use super::limit::Limit;
use super::request::{Host, Request};
use crate::backlog::CallSource;
use crate::breaker::Refusal;
use crate::breaker::state::StateKind;
use crate::reason::Reason;
use crate::services::{PermitPurpose, Rejected, Service, SlotId};
use crate::time::MonoTime;

pub(super) struct Overdue;

impl Limit for Overdue {
    fn enforcement(&self) -> Enforcement {
        OVERDUE
    }

    #[inline]
    fn check(&self, host: Host<'_>, request: &Request, level: usize, service: &Service) -> Option<Refusal> {
        self.needs_permit(service, request.now)?;
        let Request { now, caller, path, source, .. } = *request;
        let is_tripped = |slot: &SlotId| {
            matches!(host.services.at(*slot).state(), StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen)
        };
        let source = if path.slots().iter().any(is_tripped) {
            CallSource { can_wait: false, rides_out: Duration::ZERO, ..source }
        } else {
            CallSource { can_wait: source.can_wait && service.breaker.switches.pool_wait, ..source }
        };
        let (reason, next) = service.backlogs.get(caller, level > 0)?.admits(now, source).err()?;
        let retry_after = next.map(|at| at.since(now).min(RETRY_MAX));
        (reason != Reason::PoolWait || DELAY.applies(host.services, path, level)).then(|| Refusal {
            state: service.state(),
            reason,
            retry_after,
        })
    }

    #[inline]
    fn needs_permit(&self, service: &Service, _now: MonoTime) -> Option<PermitPurpose> {
        (service.backlogs.is_limited_by_agent() && service.may_limit()).then_some(PermitPurpose::Limit)
    }
}

/// Returns the answer to a call that must wait and ask again. This is checked before all limits, because each attempt
/// would otherwise count as demand.
#[inline]
pub(crate) fn wait(host: Host<'_>, request: &Request) -> Option<Rejected> {
    let (service, refusal) = request.path.slots().iter().enumerate().find_map(|(level, slot)| {
        let service = host.services.at(*slot);
        let refusal = Overdue.check(host, request, level, service)?;
        OVERDUE.share(host.services, request.path, level).map(|_| (service, refusal))
    })?;
    (refusal.reason == Reason::PoolWait).then(|| Rejected { service: service.name.clone(), refusal })
}

/// The longest retry time while calls are overdue. The next trial may be minutes away, but the overdue calls can end at
/// any moment.
const RETRY_MAX: Duration = Duration::from_secs(1);
