//! The view of the past: figures over a period, the effect of enforcement and of shadow mode, and incidents.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Coverage;
use crate::wire::{Cost, Figures, IncidentReport, IncidentsPage, STRETCHES, Stretch};

/// Selects a history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HistoryQuery {
    /// Only this service and its endpoints.
    pub service: Option<String>,
    /// The length of the period, in milliseconds.
    pub since_ms: u64,
    /// Whether to cover all hosts instead of this one.
    pub cluster: bool,
    /// Whether to add the totals of each service with an incident.
    pub itemize: bool,
}

/// The history of one service, or of all.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct HistoryView {
    /// The hosts that it covers.
    pub coverage: Coverage,
    /// The number of departed hosts whose incidents it includes. The other figures leave out their calls.
    #[serde(default)]
    pub departed: u64,
    /// The number of live hosts that have lost some of their figures in a crash.
    #[serde(default)]
    pub restarted: u64,
    /// The length of a step, in milliseconds.
    pub step_ms: u64,
    /// The steps of the period, oldest first. The last one is not over.
    pub steps: Vec<Step>,
    /// The services with the largest impact in the period.
    pub services: Vec<ServiceImpact>,
    /// The latest incidents, newest first.
    pub incidents: Vec<IncidentSummary>,
    /// The figures of the last hour, day, week and five weeks, whatever the period.
    #[serde(default)]
    pub stretches: Vec<Stretch>,
    /// The totals of each service with an incident, if they were requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub itemized: Vec<ServiceTotals>,
}

/// One service and its endpoints over the period.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ServiceTotals {
    /// Its name.
    pub service: String,
    /// The sum of its steps.
    pub totals: Step,
}

/// One step of a period, or the sum of several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Step {
    /// Its calls.
    pub figures: Figures,
    /// What breakers changed in it, or would have.
    pub impact: Impact,
    /// The rejected calls that `spared_ppm` covers: those of an open breaker or a confirmed hang. What the others
    /// would have done is unknown. Earlier releases did not count this.
    #[serde(default)]
    pub estimated: u64,
}

/// How many rejected calls would have failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Avoided {
    /// The estimate covers at least nine tenths of the rejections.
    About(u64),
    /// It covers fewer.
    AtLeast(u64),
    /// Nothing indicates what the rejected calls would have done.
    Unknown,
}

/// What rejecting calls saved, and what it would have saved and cost in shadow mode.
// Peers exchange this by position, so it cannot grow.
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

/// The impact on one service, without its endpoints.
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
    /// Whether the service was overloaded, throttled calls, or in shadow mode answered the calls above a limit. Shadow
    /// mode then cannot show the effect of enforcing.
    #[serde(default)]
    pub is_overload: bool,
    /// Whether its hosts departed before it ended. `lasted_ms` is then a lower bound.
    #[serde(default)]
    pub is_end_unknown: bool,
    /// Calls that were made, and that a fully enforced policy would have rejected.
    pub would_reject: u64,
    /// What became of those calls. Absent if there were none, or if an earlier release recorded some of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shadow: Option<ShadowCalls>,
    /// The part in which calls failed. Only a view of a single host has it, unless an earlier release recorded it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage: Option<Outage>,
}

/// What enforcing would have changed in an incident.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct ShadowCalls {
    /// The calls of `would_reject` that failed. The others succeeded, and enforcing would have lost them.
    pub would_avoid: u64,
    /// The total duration of those that failed, in milliseconds.
    pub would_save_ms: u64,
    /// The calls for which a worker pool had no room. Their outcomes are unknown, and enforcing would have rejected
    /// fewer, because it frees workers.
    pub pool_full: u64,
}

/// One host's calls from the start of an incident to its last failures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "_schema", derive(schemars::JsonSchema))]
pub struct Outage {
    /// Its length, in milliseconds.
    pub lasted_ms: u64,
    /// Completed calls.
    pub calls: u64,
    /// Those of them that failed.
    pub failed: u64,
    /// Calls that were rejected.
    pub rejected: u64,
    /// The mean duration of the failed calls in milliseconds; `null` if they were not timed.
    pub failure_ms: Option<u64>,
    /// Whether the hosts of a cluster decided together.
    pub is_shared: bool,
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

    /// Adds up the stretches that are its steps.
    #[must_use]
    pub fn total(self, stretches: impl IntoIterator<Item = Stretch>) -> Figures {
        let steps = stretches.into_iter().filter(|stretch| self.contains(stretch));
        steps.fold(Figures::default(), |sum, stretch| sum.and(stretch.figures))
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

impl Step {
    /// Returns the sum of both.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let estimated = self.estimated.saturating_add(other.estimated);
        Self { figures: self.figures.and(other.figures), impact: self.impact.and(other.impact), estimated }
    }

    /// The rejected calls without an estimate. In the figures of earlier releases, only the avoided ones have one.
    #[must_use]
    pub fn unestimated(&self) -> u64 {
        self.figures.refused.saturating_sub(self.estimated.max(self.figures.spared_ppm / 1_000_000))
    }

    /// The failed calls that its rejections avoided.
    #[must_use]
    pub fn avoided(&self) -> Avoided {
        match self.figures.spared_ppm / 1_000_000 {
            calls if self.unestimated() <= self.figures.refused / 10 => Avoided::About(calls),
            0 => Avoided::Unknown,
            calls => Avoided::AtLeast(calls),
        }
    }
}

impl Avoided {
    /// For figures without a count of the estimated calls. A dead service has at least half of them as avoided.
    #[must_use]
    pub fn of(Cost { refused, spared_ppm, .. }: Cost) -> Self {
        let figures = Figures { refused, spared_ppm, ..Figures::default() };
        Step { figures, estimated: spared_ppm / 500_000, ..Step::default() }.avoided()
    }
}

impl IncidentSummary {
    /// The calls that shadow mode allowed although a worker pool had no room.
    #[must_use]
    pub fn pool_full(&self) -> u64 {
        self.shadow.map_or(0, |shadow| shadow.pool_full)
    }
}

impl HistoryQuery {
    /// Selects the stretches and the incidents, which do not depend on a period.
    #[must_use]
    pub fn new(service: Option<&str>, cluster: bool) -> Self {
        Self { service: service.map(str::to_owned), cluster, ..Self::default() }
    }
}

impl HistoryView {
    /// The services of its incidents, in order of name.
    #[must_use]
    pub fn services_with_incidents(&self) -> Vec<String> {
        let names: BTreeSet<_> = self.incidents.iter().map(|summary| &summary.report.incident.service).collect();
        names.into_iter().cloned().collect()
    }

    /// Whether a service, or any, was overloaded in shadow mode during the period.
    #[must_use]
    pub fn has_shadow_overload(&self, service: Option<&str>) -> bool {
        let mut overloads =
            self.incidents_in_period().filter(|summary| summary.is_overload && summary.would_reject > 0);
        overloads.any(|summary| service.is_none_or(|service| is_within(service, &summary.report.incident.service)))
    }

    /// The incidents that had not ended when the period began.
    pub fn incidents_in_period(&self) -> impl Iterator<Item = &IncidentSummary> {
        let period_ms = self.step_ms.saturating_mul(self.steps.len() as u64);
        self.incidents.iter().filter(move |summary| {
            let incident = &summary.report.incident;
            incident.lasted_ms.is_none_or(|lasted_ms| incident.ago_ms.saturating_sub(lasted_ms) < period_ms)
        })
    }

    /// Its incidents as the binary protocol has them.
    #[must_use]
    pub fn incidents_page(&self) -> IncidentsPage {
        let incidents = self.incidents.iter().map(|summary| summary.report.clone()).collect();
        IncidentsPage { hosts: self.coverage.hosts, answered: self.coverage.answered, incidents }
    }
}

fn is_within(name: &str, service: &str) -> bool {
    name.strip_prefix(service).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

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
