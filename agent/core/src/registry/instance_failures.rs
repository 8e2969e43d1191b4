//! Keeps the failures and hangs of a few instances from tripping or limiting their service.
//!
//! A call for which a balancer has chosen the instance is guarded under its service's name, and its instance is
//! reported just before its outcome. If callers have another instance to turn to, that outcome counts in the totals and
//! views, and not towards a trip.

use std::time::Duration;

use super::{Context, Registry};
use crate::backlog::Growth;
use crate::time::MonoTime;

impl Registry {
    /// Announces failures that are confined to an instance.
    pub fn expect_instance_failures(&mut self, now: MonoTime, service: &str, calls: u32) {
        let Some(slot) = self.services.find(service) else { return };
        let (expected, until) = &mut self.services.at_mut(slot).instance_failures;
        (*expected, *until) = (calls.saturating_add(if now < *until { *expected } else { 0 }), now + REPORTED_WITHIN);
    }

    /// Lets the overload control start early, because the calls of dead instances have moved to the others.
    pub fn confirm_queue(&mut self, now: MonoTime, service: &str, growth: Growth) {
        let Some(slot) = self.services.find(service) else { return };
        self.services.at_mut(slot).backlogs.all_mut().for_each(|backlog| backlog.confirm_queue(now, growth));
        self.schedule_review(slot, now);
    }

    /// See [`Breaker::expect_overload`](crate::breaker::Breaker::expect_overload).
    pub fn expect_overload(&mut self, now: MonoTime, service: &str) {
        let Some(slot) = self.services.find(service) else { return };
        self.services.at_mut(slot).breaker.expect_overload(now);
    }

    /// Ends the overload control, because the dead instances answer again.
    pub fn end_overload(&mut self, context: &mut Context<'_>, service: &str) {
        let Some(slot) = self.services.find(service) else { return };
        if let Some(notice) = self.services.at_mut(slot).breaker.end_overload(context.now) {
            self.own_change(context, slot, Some(notice));
        }
    }

    /// Lifts the limit on overdue calls if most of them are among the `avoided` ones, because further calls go
    /// elsewhere.
    pub fn excuse_overdue_calls(&mut self, context: &mut Context<'_>, service: &str, avoided: u64) {
        let Some(slot) = self.services.find(service) else { return };
        let backlogs = &self.services.at(slot).backlogs;
        if backlogs.is_limited_by_agent() && (1..avoided * 2).contains(&backlogs.overdue()) {
            self.write_off_backlogs(context, slot);
        }
    }
}

const REPORTED_WITHIN: Duration = Duration::from_secs(1);
