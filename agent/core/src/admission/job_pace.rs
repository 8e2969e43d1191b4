//! Delays the calls of jobs to the pace that `services/job_pace.rs` sets for the called name.

use super::enforcement::{DELAY, Enforcement};
use super::limit::Limit;
use super::request::{Host, Request};
use super::turn::delay;
use crate::breaker::Refusal;
use crate::breaker::state::StateKind;
use crate::calls::wait::WaitClass;
use crate::outcome::Call;
use crate::services::{PermitPurpose, Service, Services};
use crate::time::MonoTime;

pub(super) struct JobPace;

impl Limit for JobPace {
    fn enforcement(&self) -> Enforcement {
        DELAY
    }

    #[inline]
    fn check(&self, _host: Host<'_>, request: &Request, level: usize, service: &Service) -> Option<Refusal> {
        let (now, wait) = (request.now, request.source.wait);
        let waiters = service.waiters.as_ref().filter(|_| level == 0 && wait.class == WaitClass::Job)?;
        delay(service, waiters.pace.delay(now)?).filter(|_| !waiters.is_owed(now, wait))
    }

    fn needs_permit(&self, service: &Service, _now: MonoTime) -> Option<PermitPurpose> {
        (service.state() == StateKind::Closed && service.paces_jobs()).then_some(PermitPurpose::Tracking)
    }

    #[inline]
    fn granted(&self, services: &mut Services, request: &Request) {
        if let Some(waiters) = &mut services.at_mut(request.path.slots()[0]).waiters {
            waiters.pace.granted(request.now, request.source.wait.class == WaitClass::Job);
        }
    }

    #[inline]
    fn ended(&self, called: &mut Service, now: MonoTime, call: &Call, calls: u32) {
        if let Some(waiters) = &mut called.waiters {
            waiters.pace.ended(now, called.breaker.policy().classify(call), call, calls);
        }
    }
}
