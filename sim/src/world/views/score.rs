//! Counts how true the views were, and lists the wrong ones.

use std::ops::Range;

use super::course::Trouble;
use super::{Context, Subject};
use crate::fabric::host_name;
use crate::outcome::{InvariantOutcome, Moment};

#[derive(Default)]
pub(crate) struct Score {
    /// The verdicts on services in trouble, and on healthy ones.
    pub(super) in_trouble: Tally,
    pub(super) in_health: Tally,
    pub(super) trends: Tally,
    /// The failed calls of all troubles, and those that no incident has.
    pub(super) failures: Tally,
    pub(super) moved_starts: f64,
    /// The largest errors, in seconds.
    start_error: Option<f64>,
    end_error: Option<f64>,
    wrong: Vec<Moment>,
    first_untruth: Option<Moment>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Tally {
    pub(super) all: f64,
    pub(super) wrong: f64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Severity {
    Minor,
    /// It fails the run.
    Clear,
}

/// What a time in a view stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Edge {
    Start,
    End,
    /// The incident has not ended by then.
    Ongoing,
}

impl Score {
    pub(crate) fn metrics(&self) -> impl Iterator<Item = (String, Option<f64>)> {
        let millis = |error: Option<f64>| error.map(|seconds| (seconds * 1e3).round());
        let positive = |count: f64| (count > 0.0).then_some(count);
        [
            ("verdicts_in_trouble", positive(self.in_trouble.all)),
            ("right_verdicts", self.in_trouble.wrong_share().map(|wrong| 1.0 - wrong)),
            ("verdicts_in_health", positive(self.in_health.all)),
            ("false_alarms", self.in_health.wrong_share()),
            ("start_error_ms", millis(self.start_error)),
            ("end_error_ms", millis(self.end_error)),
            ("moved_starts", self.start_error.map(|_| self.moved_starts)),
            ("wrong_trends", self.trends.wrong_share()),
            ("missing_failures", self.failures.wrong_share()),
        ]
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
    }

    pub(crate) fn invariant(&self) -> InvariantOutcome {
        let has_judged = self.in_trouble.all + self.in_health.all + self.failures.all > 0.0;
        let violation = self.first_untruth.as_ref().map(|first| format!("at {:.3} s: {}", first.at_s, first.text));
        InvariantOutcome::new("V1", "no view or incident is clearly untrue", has_judged, violation)
    }

    /// Returns the wrong views in order of time.
    pub(crate) fn into_wrong_views(mut self) -> Vec<Moment> {
        self.wrong.sort_by(|one, other| one.at_s.total_cmp(&other.at_s));
        self.wrong
    }

    /// Compares a time that a view shows with the nearest true one of these troubles.
    pub(super) fn time<'t>(
        &mut self,
        subject: Subject<'_>,
        context: &Context,
        edge: Edge,
        shown: f64,
        troubles: impl IntoIterator<Item = &'t Trouble>,
    ) {
        if edge != Edge::Start && subject.dates_repair(shown) {
            return;
        }
        // A view cannot know for how long a trouble will go on.
        let distance = |range: &Range<f64>| (range.start.min(context.at) - shown).max(shown - range.end).max(0.0);
        let ranges =
            troubles.into_iter().map(|trouble| if edge == Edge::Start { &trouble.start } else { &trouble.end });
        let Some(truth) = ranges.min_by(|one, other| distance(one).total_cmp(&distance(other))) else { return };
        let (largest, claim, verb) = match edge {
            Edge::Start => (&mut self.start_error, "start", "began"),
            Edge::End => (&mut self.end_error, "end", "ended"),
            Edge::Ongoing => (&mut self.end_error, "ongoing incident", "ended"),
        };
        let error = distance(truth);
        *largest = Some(largest.unwrap_or_default().max(error));
        if error > TOLERANCE {
            let latest = if truth.end.is_finite() { format!("to {} s", truth.end) } else { "s or later".to_owned() };
            let text = format!("{claim} at {shown:.1} s; truth: it {verb} at {} {latest}", truth.start);
            self.note(subject, context, Severity::of_seconds(error), &text);
        }
    }

    pub(super) fn note(&mut self, subject: Subject<'_>, context: &Context, severity: Severity, text: &str) {
        let text = format!("{} on {}: {text}", subject.facts.roster.name(subject.path), host_name(context.host));
        let moment = Moment { at_s: context.at, text };
        if severity == Severity::Clear && self.first_untruth.as_ref().is_none_or(|first| first.at_s > moment.at_s) {
            self.first_untruth = Some(moment.clone());
        }
        if self.wrong.len() < LISTED_MAX {
            self.wrong.push(moment);
        }
    }
}

impl Tally {
    fn wrong_share(self) -> Option<f64> {
        (self.all > 0.0).then(|| self.wrong / self.all)
    }
}

impl Severity {
    /// For a view that is wrong for, or by, this many seconds.
    pub(super) fn of_seconds(seconds: f64) -> Self {
        if seconds > UNTRUE_AFTER { Self::Clear } else { Self::Minor }
    }
}

/// The seconds by which a time may be off: the truth has whole seconds, and a report may be a second old.
pub(super) const TOLERANCE: f64 = 2.0;

/// Long enough for an operator to act on a view, and too long for a lag.
const UNTRUE_AFTER: f64 = 20.0;

/// Bounds the memory of a run with thousands of services.
const LISTED_MAX: usize = 10_000;
