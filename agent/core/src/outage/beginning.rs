//! Distinguishes an overload from the recovery after an outage. Both hold a ramp back, but only an overload is the
//! cause of its incident.

use std::time::Duration;

use super::finding::Symptom;
use crate::services::Service;
use crate::time::MonoTime;

/// Which of the two an incident showed first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Beginning {
    #[default]
    Neither,
    Overload,
    /// The breaker tripped, or calls stopped succeeding.
    Outage {
        overloaded_since: Option<MonoTime>,
    },
}

impl Beginning {
    pub(super) fn record_outage(&mut self) {
        if *self == Self::Neither {
            *self = Self::Outage { overloaded_since: None };
        }
    }

    /// Records the most serious symptom.
    pub(super) fn record(&mut self, now: MonoTime, view: &Service, symptom: Option<Symptom>) {
        let is_silent_for = |period| !view.answer_times.has_succeeded_within(now, period);
        match (&mut *self, symptom) {
            (Self::Neither, Some(Symptom::Overloaded)) => *self = Self::Overload,
            (Self::Neither, Some(Symptom::Hanging | Symptom::Failing)) if is_silent_for(DOWN_AFTER) => {
                self.record_outage();
            }
            (Self::Outage { overloaded_since: since @ None }, Some(Symptom::Overloaded)) => *since = Some(now),
            (Self::Outage { overloaded_since }, _) if is_silent_for(RELAPSED_AFTER) => *overloaded_since = None,
            _ => {}
        }
    }

    /// Whether a held ramp is still a consequence of an outage.
    pub(super) fn explains_hold(self, now: MonoTime) -> bool {
        let Self::Outage { overloaded_since } = self else { return false };
        overloaded_since.is_none_or(|since| now.since(since) < LASTING_OVERLOAD)
    }
}

/// An overload that lasts this long is no longer attributed to the outage. A cold service may hold a ramp for a shorter
/// time.
pub(super) const LASTING_OVERLOAD: Duration = Duration::from_secs(30);

/// A service without a success for this long is down. An overloaded one keeps answering, however late.
const DOWN_AFTER: Duration = Duration::from_millis(1_500);

/// A service without a success for this long is down again. A trip during an overload is shorter.
const RELAPSED_AFTER: Duration = Duration::from_secs(10);
