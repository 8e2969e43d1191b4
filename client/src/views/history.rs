//! The view of the past: figures over a period, the effect of enforcement and of shadow mode, and incidents.

use serde::{Deserialize, Serialize};

use super::Coverage;
use crate::wire::{Figures, IncidentReport, STRETCHES, Stretch};

/// The history of one service, or of all.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct HistoryView {
    /// The hosts that it covers.
    pub coverage: Coverage,
    /// The length of a step, in milliseconds.
    pub step_ms: u64,
    /// The steps of the period, oldest first. The last one is not over.
    pub steps: Vec<Step>,
    /// The services with the largest impact in the period.
    pub services: Vec<ServiceImpact>,
    /// The latest incidents, newest first.
    pub incidents: Vec<IncidentSummary>,
}

/// One step of a period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Step {
    /// Its calls.
    pub figures: Figures,
    /// What breakers changed in it, or would have.
    pub impact: Impact,
}

/// What rejecting calls saved, and what it would have saved and cost in shadow mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Impact {
    /// Calls that were made, and that a fully enforced policy would have rejected.
    pub would_reject: u64,
    /// Those of them that failed. The others succeeded, and enforcing would have lost them.
    pub would_avoid: u64,
    /// The total duration of those that failed, in microseconds.
    pub would_save_us: u64,
    /// Avoided failures in outages whose failed calls were timed, in millionths of a call.
    pub timed_avoided_ppm: u64,
    /// How long those would have taken at the mean duration of the outage's failed calls, in microseconds.
    pub saved_us: u64,
}

/// The impact on one service, without its instances.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ServiceImpact {
    /// Its name.
    pub service: String,
    /// The sum over the period.
    pub impact: Impact,
}

/// An incident with its cause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct IncidentSummary {
    /// Its time, extent and cost.
    #[serde(flatten)]
    pub report: IncidentReport,
    /// Why it began, such as `HTTP 503`. Unknown if an earlier release recorded it.
    pub cause: Option<String>,
    /// Whether an override began it.
    pub is_override: bool,
    /// Calls that were made, and that a fully enforced policy would have rejected.
    pub would_reject: u64,
}

/// The most recent steps of one row of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Period {
    /// The length of a step, in milliseconds.
    pub step_ms: u64,
    /// The number of steps, including the current one.
    pub steps: u64,
}

impl Period {
    /// Picks the finest resolution that agents keep for the last `since_ms` milliseconds.
    #[must_use]
    pub fn of(since_ms: u64) -> Self {
        let is_enough = |(step_ms, most): &(u64, u64)| step_ms * most >= since_ms;
        let (step_ms, most) = STRETCHES.into_iter().find(is_enough).unwrap_or(STRETCHES[3]);
        Self { step_ms, steps: since_ms.div_ceil(step_ms).saturating_add(1).min(most) }
    }

    /// Whether a stretch is one of its steps.
    #[must_use]
    pub fn contains(self, stretch: &Stretch) -> bool {
        stretch.lasting_ms == self.step_ms && stretch.ago < self.steps
    }

    /// When its first step began. Both times are in milliseconds since 1970.
    #[must_use]
    pub fn start_ms(self, now_ms: u64) -> u64 {
        (now_ms / self.step_ms + 1).saturating_sub(self.steps) * self.step_ms
    }
}

impl Impact {
    /// Returns the sum of both.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            would_reject: self.would_reject.saturating_add(other.would_reject),
            would_avoid: self.would_avoid.saturating_add(other.would_avoid),
            would_save_us: self.would_save_us.saturating_add(other.would_save_us),
            timed_avoided_ppm: self.timed_avoided_ppm.saturating_add(other.timed_avoided_ppm),
            saved_us: self.saved_us.saturating_add(other.saved_us),
        }
    }
}

impl HistoryView {
    /// Finds the incident that `report` describes, which another query has returned at about the same time.
    #[must_use]
    pub fn find(&self, report: &IncidentReport) -> Option<&IncidentSummary> {
        let apart = |summary: &IncidentSummary| summary.report.incident.ago_ms.abs_diff(report.incident.ago_ms);
        let of_service = self.incidents.iter().filter(|of| of.report.incident.service == report.incident.service);
        // An incident has the same duration in both, unless a host is missing from one.
        let unlike = |summary: &IncidentSummary| summary.report.incident.lasted_ms != report.incident.lasted_ms;
        of_service.filter(|summary| apart(summary) <= APART_MAX_MS).min_by_key(|of| (unlike(of), apart(of)))
    }
}

/// The most time between two queries of one command.
const APART_MAX_MS: u64 = 5_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_has_the_finest_steps_that_are_kept() {
        let [minute, hour, day] = [60_000, 3_600_000, 86_400_000];
        let found = [minute, hour, hour + minute, day, 2 * day, 7 * day, 30 * day, 35 * day].map(|since_ms| {
            let Period { step_ms, steps } = Period::of(since_ms);
            (step_ms, steps)
        });
        let (minutes, week) = (5 * minute, 7 * day);
        let expected = [(minutes, 2), (minutes, 12), (hour, 3), (hour, 24), (day, 3), (day, 7), (week, 5), (week, 5)];
        assert_eq!(found, expected);
        assert_eq!(Period::of(2 * day).start_ms(day * 20_000 + hour), day * 19_998, "today and two days");
    }
}
