//! Weekly drills. One of the hosts that call a service starts its drill, after the service's quietest hour of the day.

use std::time::Duration;

use super::DrillStage;
use super::plan::{DrillRequest, LocalHost};
use super::run::Drills;
use crate::cluster::carriers::is_carrier;
use crate::name::ServiceName;
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default)]
pub struct WeeklySchedule {
    checked_at: MonoTime,
}

/// This host's calls to a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecentCalls {
    /// The calls in each full hour of the last day, newest first.
    pub hours: Vec<u64>,
    pub previous_day: u64,
}

impl WeeklySchedule {
    /// Returns the drill that this host should start now, of the first of `services` that is due.
    pub fn due(
        &mut self,
        now: MonoTime,
        host: &LocalHost<'_>,
        drills: &Drills,
        mut services: impl Iterator<Item = ServiceName>,
        recent_calls: impl Fn(&ServiceName) -> RecentCalls,
    ) -> Option<DrillRequest> {
        if drills.current().is_some() || now < self.checked_at + CHECK_EVERY {
            return None;
        }
        self.checked_at = now;
        let service = services.find(|service| {
            is_due(now, drills, service)
                && recent_calls(service).was_last_hour_quietest()
                && is_carrier(1, service.as_str(), &host.settings.me, &host.participants(now, service))
        })?;
        Some(DrillRequest {
            service,
            fail_ppm: 1_000_000,
            delay: Duration::ZERO,
            hosts_ppm: DRILLED_HOSTS_PPM,
            lasting: DRILL_DURATION,
        })
    }
}

impl RecentCalls {
    /// Whether the last full hour was the quietest of the day. Hours without calls are skipped, because a drill would
    /// test nothing in them.
    fn was_last_hour_quietest(&self) -> bool {
        let Some((last, earlier)) = self.hours.split_first() else { return false };
        *last > 0 && self.previous_day > 0 && earlier.iter().all(|calls| *calls == 0 || calls >= last)
    }
}

/// Whether a service has had no drill for a week. An aborted drill is repeated the next day.
fn is_due(now: MonoTime, drills: &Drills, service: &ServiceName) -> bool {
    drills.archived().find(|drill| drill.service == service.as_str()).is_none_or(|last| match last.stage {
        DrillStage::Broken(_) => last.began.age(now) >= DAY / 2,
        DrillStage::Failing | DrillStage::Recovering | DrillStage::Over => last.began.age(now) >= DAY * 13 / 2,
    })
}

/// A weekly drill fails all calls of a tenth of the hosts for half a minute.
const DRILLED_HOSTS_PPM: u32 = 100_000;
const DRILL_DURATION: Duration = Duration::from_secs(30);

/// How often to check whether a weekly drill is due.
const CHECK_EVERY: Duration = Duration::from_secs(60);

const DAY: Duration = Duration::from_secs(24 * 3_600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quiet_hour_needs_calls_a_previous_day_and_no_quieter_hour() {
        let was_last_hour_quietest =
            |hours: &[u64], previous_day| RecentCalls { hours: hours.to_vec(), previous_day }.was_last_hour_quietest();
        assert!(was_last_hour_quietest(&[5, 0, 5, 90], 100));
        assert!(!was_last_hour_quietest(&[5, 4, 90], 100));
        assert!(!was_last_hour_quietest(&[0, 90], 100));
        assert!(!was_last_hour_quietest(&[5, 90], 0));
        assert!(!was_last_hour_quietest(&[], 100));
    }
}
