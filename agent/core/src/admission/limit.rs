//! The trait that every limit on calls implements.

use super::enforcement::{Enforcement, Refusals};
use super::request::{Host, Request};
use crate::breaker::Refusal;
use crate::outcome::Call;
use crate::services::{PermitPurpose, Rejected, Service, Services};
use crate::time::MonoTime;

pub(super) trait Limit {
    fn enforcement(&self) -> Enforcement;

    /// Whether the highest refusing level of a path gives the reason, instead of the deepest.
    fn prefers_ancestors(&self) -> bool {
        false
    }

    /// Returns the refusal of `service`, which is this level of the request's path.
    fn check(&self, host: Host<'_>, request: &Request, level: usize, service: &Service) -> Option<Refusal>;

    /// Why clients must ask the agent for each call, if they must.
    fn needs_permit(&self, service: &Service, now: MonoTime) -> Option<PermitPurpose>;

    fn granted(&self, _services: &mut Services, _request: &Request) {}

    fn rejected(&self, _services: &mut Services, _request: &Request, _by: &Rejected) {}

    fn ended(&self, _called: &mut Service, _now: MonoTime, _call: &Call, _calls: u32) {}

    /// Returns the first refusal along the path that is enforced.
    #[inline]
    fn check_path(&self, host: Host<'_>, request: &Request, refusals: &mut Refusals) -> Option<Rejected> {
        let slots = request.path.slots();
        for step in 0..slots.len() {
            let level = if self.prefers_ancestors() { slots.len() - 1 - step } else { step };
            let service = host.services.at(slots[level]);
            if let Some(refusal) = self.check(host, request, level, service)
                && refusals.add(self.enforcement(), host.services, request, level)
            {
                return Some(Rejected { service: service.name.clone(), refusal });
            }
        }
        None
    }
}
