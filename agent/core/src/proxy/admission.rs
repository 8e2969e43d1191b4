//! Decides on one call of a proxy that asks before it forwards.
//!
//! For a healthy service the decision is a lookup. During probing, a ramp or a limit each call needs a permit, or every
//! host would send all its traffic. The calls of a proxy that logs no outcomes are rejected during probing, because an
//! unreported probe counts as failed.

use super::values::{Guidance, ProxyId, ProxyVerdict, WaitingCalls};
use super::{ProxyHandler, ShareApplied};
use crate::breaker::state::StateKind;
use crate::name::ServiceName;
use crate::outcome::{Call, Outcome};
use crate::policy::Rate;
use crate::time::MonoTime;

impl ProxyHandler<'_> {
    pub fn admit(&mut self, now: MonoTime, proxy: ProxyId, service: &ServiceName, is_logged: bool) -> ProxyVerdict {
        let allowed = ProxyVerdict::Allowed { permit: None };
        // Envoy logs a waiting call only at first, so its questions keep a stall current.
        self.take_waiting(now, proxy, service, WaitingCalls::default());
        let Some(Guidance { state, rejection, enforced, is_limited, .. }) = self.guide(now, proxy, service) else {
            return allowed;
        };
        match state {
            StateKind::Closed | StateKind::Disabled | StateKind::MetricsOnly if rejection.is_none() && !is_limited => {
                return allowed;
            }
            // The call would be a probe, so it is rejected, unless the policy is not fully enforced.
            StateKind::Open | StateKind::HalfOpen if !is_logged && rejection.is_none() => {
                return if enforced == Rate::ALL { ProxyVerdict::Rejected { retry_after: None } } else { allowed };
            }
            _ => {}
        }
        match self.breakers.acquire(now, proxy, service.as_str(), ShareApplied::ByAgent) {
            ProxyVerdict::Allowed { permit: Some(permit) } => {
                if is_logged && !(state == StateKind::Ramping && self.proxies.streams.are_frequent(service)) {
                    return ProxyVerdict::Allowed { permit: Some(permit) };
                }
                // The call has counted towards the ramp's share, which is all that applies to it.
                self.release(now, proxy, permit);
                allowed
            }
            rejected @ ProxyVerdict::Rejected { .. } => {
                if enforced == Rate::ALL && matches!(state, StateKind::Open | StateKind::ForcedOpen) {
                    self.proxies.compliance(proxy).rejected(now, service);
                }
                rejected
            }
            ProxyVerdict::Allowed { permit: None } => allowed,
        }
    }

    /// Returns a permit without an outcome.
    pub fn release(&mut self, now: MonoTime, proxy: ProxyId, permit: u64) {
        self.breakers.report(now, proxy, permit, &Call::of(Outcome::Cancelled));
    }
}
