//! Counts the second attempts that libraries have made. An overtaken attempt returns its permit, but a rate limit must
//! still count it.

use breaker_client::views::SecondAttempts;
use breaker_client::wire::instances::SecondAttempt;

use super::Driver;
use crate::core::time::MonoTime;

impl Driver {
    pub(super) fn count_second_attempt(&mut self, now: MonoTime, attempt: &SecondAttempt) {
        if attempt.is_late {
            self.engine.registry.charge_overtaken(now, &attempt.service);
        }
        let services = self.engine.services();
        if let Some(view) = services.view(&attempt.service) {
            self.recorder.record_second_attempt(services, &view.name, attempt.is_late, attempt.has_saved);
        }
    }

    /// Returns `None` if there were none.
    pub(super) fn second_attempts(&self, service: &str) -> Option<SecondAttempts> {
        let stats = self.recorder.ledger().outage_stats_of(&self.engine.services().view(service)?.name)?;
        let mut all = SecondAttempts::default();
        [[all.after_failure, all.saved_after_failure], [all.when_late, all.saved_when_late]] = stats.second_attempts;
        (all != SecondAttempts::default()).then_some(all)
    }
}
