//! Checks a service's incidents: each is real and has its true start and end, and together they have all failures.

use std::ops::Range;

use breaker_client::wire::IncidentReport;

use super::score::{Edge, Score, Severity, TOLERANCE};
use super::{Context, Subject, seconds};
use crate::world::roster::{PathId, Roster};

/// What a view says of an incident.
pub(super) struct ShownIncident {
    path: PathId,
    pub(super) start: f64,
    end: Option<f64>,
    failed: u64,
}

impl ShownIncident {
    pub(super) fn of(report: &IncidentReport, roster: &Roster, at: f64) -> Option<Self> {
        let incident = &report.incident;
        let start = at - seconds(incident.ago_ms);
        let end = incident.lasted_ms.map(|lasted| start + seconds(lasted));
        Some(Self { path: roster.find(&incident.service)?, start, end, failed: report.cost.failed })
    }

    fn period(&self, now: f64) -> Range<f64> {
        self.start - TOLERANCE..self.end.unwrap_or(now) + TOLERANCE
    }
}

pub(super) fn check(subject: Subject<'_>, views: &[(Context, Vec<ShownIncident>)], score: &mut Score) {
    let mut views = views.iter().filter(|(context, _)| !subject.is_operated(context.at));
    for (context, shown) in views.clone() {
        for incident in shown.iter().filter(|incident| incident.path == subject.path) {
            check_times(subject, context, incident, score);
        }
    }
    // An incident of an instance may be listed under its parent, or the reverse.
    let roster = &subject.facts.roster;
    if let Some((context, shown)) = views.next_back().filter(|_| roster.is_top(subject.path)) {
        let shown: Vec<_> =
            shown.iter().filter(|incident| roster.levels(incident.path).contains(&subject.path)).collect();
        check_failures(subject, context, &shown, score);
    }
}

fn check_times(subject: Subject<'_>, context: &Context, incident: &ShownIncident, score: &mut Score) {
    let (course, period) = (subject.course, incident.period(context.at));
    let troubles = || course.during(period.clone());
    let (Some(first), Some(last)) = (troubles().next(), troubles().last()) else {
        let text = format!("incident from {:.1} s; truth: the service was healthy", incident.start);
        let has_failures = course.calls(period.clone()).failures > 0.0;
        return score.note(subject, context, if has_failures { Severity::Minor } else { Severity::Clear }, &text);
    };
    if first.start.start < context.remembers_from {
        return;
    }
    score.time(subject, context, Edge::Start, incident.start, troubles());
    match incident.end {
        Some(end) => score.time(subject, context, Edge::End, end, troubles()),
        None if course.is_healthy(context.at) && last.end.end < context.at => {
            score.time(subject, context, Edge::Ongoing, context.at, [last]);
        }
        None => {}
    }
}

fn check_failures(subject: Subject<'_>, context: &Context, shown: &[&ShownIncident], score: &mut Score) {
    let troubles = subject.course.troubles.iter().filter(|trouble| trouble.start.start >= context.remembers_from);
    for trouble in troubles.filter(|trouble| trouble.evident_for > 0 && trouble.start.end + LISTED_WITHIN < context.at)
    {
        let clear = trouble.start.end - 1.0..(trouble.end.start + 1.0).min(context.at - TOLERANCE);
        let overlaps = |period: Range<f64>| period.start <= clear.end && period.end >= clear.start;
        let incidents: Vec<_> = shown.iter().filter(|incident| overlaps(incident.period(context.at))).collect();
        let listed = incidents.iter().map(|incident| incident.failed).sum::<u64>() as f64;
        let failed = f64::from(subject.course.calls(clear.clone()).failures);
        let missing = (failed - listed).max(0.0);
        score.failures.all += failed;
        score.failures.wrong += missing;
        let truth = format!("truth: trouble from {} s to {:.0} s, with {failed} failed calls", clear.start, clear.end);
        if incidents.is_empty() {
            let severity = Severity::of_seconds((clear.end - clear.start).min(trouble.evident_for as f64));
            score.note(subject, context, severity, &format!("no incident; {truth}"));
        } else if missing > failed * MISSING_TOLERATED {
            let severity = if missing > listed.max(MISSING_CLEAR) { Severity::Clear } else { Severity::Minor };
            score.note(subject, context, severity, &format!("failures in incidents: {listed}; {truth}"));
        }
    }
}

/// The seconds that a trouble may take to be listed.
const LISTED_WITHIN: f64 = 10.0;

/// Troubles are measured in whole seconds, so their edges can include a few unrelated failures.
const MISSING_TOLERATED: f64 = 0.05;

/// An incident is clearly untrue if it lacks most of its failures, and this many.
const MISSING_CLEAR: f64 = 100.0;
