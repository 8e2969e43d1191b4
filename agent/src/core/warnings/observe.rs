//! Which calls count towards a warning, and when a latency limit is checked.

use super::{Observation, WarningChange, Warnings};
use crate::core::name::top_of;
use crate::core::outcome::{Call, Outcome};
use crate::core::services::Services;
use crate::core::time::MonoTime;

impl Warnings {
    /// Records identical calls from the service `caller`, and returns the warnings that changed.
    pub fn observe(
        &mut self,
        services: &Services,
        now: MonoTime,
        caller: &str,
        service: &str,
        call: &Call,
        calls: u32,
    ) -> Vec<WarningChange> {
        let failed = match classified(services, service, call) {
            Outcome::Success | Outcome::Ignored => false,
            Outcome::Failure | Outcome::Timeout => true,
            Outcome::Throttled | Outcome::Cancelled | Outcome::Abandoned => return Vec::new(),
        };
        let ended = Observation { caller, service: top_of(service), took: call.duration, failed, calls };
        let mut changes = Vec::from_iter(self.ended(now, &ended));
        if let Some(took) = call.duration
            && let Some(view) = services.view(top_of(service))
            && view.breaker.policy().is_long(took)
        {
            changes.extend(self.limit(now, view.name.as_str(), services.exceeded(now, &view.name)));
        }
        changes
    }

    /// Whether calls may be retried, given that the breakers allow it. A warning forbids it, because retries can bring
    /// down a slow service.
    pub fn allows_retries(&self, service: &str) -> bool {
        !self.is_warned(top_of(service))
    }

    /// Ends the warnings of services that are no longer called or are back within their latency limits.
    pub fn review(&mut self, services: &Services, now: MonoTime) -> Vec<WarningChange> {
        let mut changes = self.silenced(now);
        for name in self.limited() {
            let exceeded = services.view(&name).and_then(|view| services.exceeded(now, &view.name));
            changes.extend(self.limit(now, &name, exceeded));
        }
        changes
    }
}

/// The call's outcome as the service's policy classifies it.
fn classified(services: &Services, service: &str, call: &Call) -> Outcome {
    if call.outcome == Outcome::Success {
        return Outcome::Success;
    }
    services.view(service).map_or(call.outcome, |view| view.breaker.policy().classify(call))
}
