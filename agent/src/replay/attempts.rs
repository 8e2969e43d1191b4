//! Counts a proxy's attempts against the instances of a service, by the rules of `core/src/proxy/reports.rs`.
//!
//! One failing instance then opens its own breaker and leaves the service closed, as it does live.

use super::Replay;
use crate::core::breaker::state::StateKind;
use crate::core::outcome::{Call, Outcome};
use crate::core::registry::{Answer, Ask};
use crate::core::services::Service;
use crate::core::services::permits::{Holder, PermitId};
use crate::core::time::MonoTime;

impl Replay<'_> {
    /// Reports all attempts of a permitted call, each with its instance if that is known. While the service recovers,
    /// only the last attempt counts, and it counts against the service.
    pub(crate) fn end_attempts(&mut self, now: MonoTime, permit: PermitId, attempts: &[(Option<&str>, Call)]) {
        match attempts.last() {
            Some((_, last)) if self.state() != StateKind::Closed => self.end(now, permit, last),
            _ => {
                self.end(now, permit, &Call::of(Outcome::Cancelled));
                attempts.iter().for_each(|(instance, call)| self.report_attempt(*instance, call));
            }
        }
    }

    fn report_attempt(&mut self, instance: Option<&str>, call: &Call) {
        if self.state() != StateKind::Closed {
            return;
        }
        let answer = instance.and_then(|instance| {
            let name = format!("{}/{instance}", self.service);
            let ask =
                Ask { service: &name, holder: Holder::User(0), timeout: None, is_picked: false, source: self.source };
            self.with_context(|registry, context| registry.acquire(context, ask).ok())
        });
        match answer {
            Some(Answer::Granted(granted)) => self.report(Some(granted.permit), call),
            Some(Answer::Rejected(_)) if self.has_usable_instance() => {}
            Some(Answer::Rejected(_) | Answer::Untracked) | None => {
                let service = self.service.clone();
                self.with_context(|registry, context| registry.report_unasked(context, service.as_str(), call, 1).ok());
            }
        }
    }

    /// Whether an instance that is in use accepts calls.
    fn has_usable_instance(&self) -> bool {
        let is_usable = |instance: &Service| match instance.state() {
            StateKind::Closed => instance.breaker.tally(self.now).counts().total > 0,
            StateKind::Open | StateKind::ForcedOpen | StateKind::HalfOpen => false,
            StateKind::Ramping | StateKind::Disabled | StateKind::MetricsOnly => true,
        };
        self.registry.services().views_from(self.service.as_str()).skip(1).any(is_usable)
    }
}
