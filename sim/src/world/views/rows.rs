//! Checks a service's row in successive views: its verdict, its start and its trend.

use std::time::Duration;

use breaker_client::views::{ServiceSummary, Verdict};

use super::course::{Course, Trend};
use super::score::{Edge, Score, Severity, TOLERANCE};
use super::{Context, Subject, seconds};
use crate::outcome::choice::repair_time;
use crate::plan::Fault;
use crate::world::facts::Facts;
use crate::world::truth::Window;

/// What a view says of a service.
#[derive(Default)]
pub(super) struct Row {
    verdict: Verdict,
    /// The start of the trouble, or the end of the last one.
    since: Option<f64>,
    /// The cause and the progress.
    why: String,
    /// The start of the first fault of the instances that it names, if each has really had one.
    sick_since: Option<f64>,
}

pub(super) struct RowCheck<'a> {
    subject: Subject<'a>,
    /// The time of the first of the wrong verdicts in a row, and their number.
    wrong: Option<(f64, usize)>,
    /// The time of the last view with a start, and that start.
    last_start: Option<(f64, f64)>,
}

impl Row {
    pub(super) fn of(summary: &ServiceSummary, facts: &Facts, now: Duration) -> Self {
        let (at, reduced) = (now.as_secs_f64(), &summary.reduced_instances);
        let starts: Option<Vec<_>> = reduced.iter().map(|of| fault_start(facts, &of.name(), now)).collect();
        let why: Vec<_> = summary.cause.iter().chain(&summary.progress).map(String::as_str).collect();
        Self {
            verdict: summary.verdict,
            since: summary.lasted_ms.filter(|_| !summary.is_since_estimated).map(|lasted| at - seconds(lasted)),
            why: why.join("; "),
            sick_since: starts.and_then(|all| all.into_iter().min()).map(|start| start.as_secs_f64()),
        }
    }

    fn trend(&self) -> Option<Trend> {
        let words = [(", worsening", Trend::Worsening), (", improving", Trend::Improving), (", steady", Trend::Steady)];
        words.into_iter().find(|(word, _)| self.why.contains(word)).map(|(_, trend)| trend)
    }
}

impl<'a> RowCheck<'a> {
    pub(super) fn new(subject: Subject<'a>) -> Self {
        Self { subject, wrong: None, last_start: None }
    }

    /// `side` is the truth of the hosts that the view covers, if it does not cover all.
    pub(super) fn see(&mut self, context: &Context, row: &Row, side: Option<&Course>, score: &mut Score) {
        self.check_verdict(context, row, side, score);
        let troubles = self.subject.course.with_relapses(context.at);
        let is_remembered = troubles.first().is_some_and(|first| first.start.start >= context.remembers_from);
        if side.is_some() || !is_remembered || self.subject.is_operated(context.at) {
            return;
        }
        self.check_trend(context, row, score);
        let Some(since) = row.since else { return };
        if row.verdict == Verdict::Healthy {
            score.time(self.subject, context, Edge::End, since, &self.subject.course.troubles);
        } else if !self.subject.course.is_healthy(context.at) {
            // Callers that avoid a sick instance suffer only now and then, but its fault has no break.
            let dates_instance = row.sick_since.is_some_and(|sick| (sick..troubles[0].start.start).contains(&since));
            if !dates_instance {
                score.time(self.subject, context, Edge::Start, since, troubles);
            }
            self.check_start_stays(context, since, score);
        }
    }

    fn check_verdict(&mut self, context: &Context, row: &Row, side: Option<&Course>, score: &mut Score) {
        let (at, course) = (context.at, side.unwrap_or(self.subject.course));
        let earlier = self.wrong.take();
        let Some(mut right) = course.verdicts(at) else { return };
        if row.verdict == Verdict::Overridden && self.subject.is_operated(at) {
            return;
        }
        // Callers that avoid a sick instance suffer nothing, but it is still sick.
        if row.sick_since.is_some() && right.contains(&Verdict::Healthy) {
            right.insert(Verdict::Degraded);
        }
        // Digests can tell a host about peers that do not answer.
        let is_right = right.contains(&row.verdict)
            || side.is_some() && self.subject.course.verdicts(at).is_some_and(|right| right.contains(&row.verdict));
        let tally = if right.contains(&Verdict::Healthy) { &mut score.in_health } else { &mut score.in_trouble };
        tally.all += 1.0;
        if is_right {
            return;
        }
        tally.wrong += 1.0;
        let (since, views) = *self.wrong.insert(earlier.map_or((at, 1), |(since, views)| (since, views + 1)));
        let severity = if views >= WRONG_VIEWS_MIN { Severity::of_seconds(at - since) } else { Severity::Minor };
        let right = right.iter().map(|verdict| verdict.as_str()).collect::<Vec<_>>().join(" or ");
        let why = if row.why.is_empty() { String::new() } else { format!(" ({})", row.why) };
        let text = format!("verdict {}{why}; truth: {right}: {}", row.verdict.as_str(), course.describe(at));
        score.note(self.subject, context, severity, &text);
    }

    fn check_trend(&self, context: &Context, row: &Row, score: &mut Score) {
        let (Some(trend), course) = (row.trend(), self.subject.course) else { return };
        score.trends.all += 1.0;
        if !course.has_trend(context.at, trend) {
            score.trends.wrong += 1.0;
            let harm = |ago: f64| course.calls(context.at - ago - 5.0..context.at - ago).harm() * 100.0;
            let [minute, recently, now] = [60.0, 15.0, 0.0].map(harm);
            let truth = format!("{now:.0} % are lost or slow, {recently:.0} % 15 s ago, {minute:.0} % 60 s ago");
            score.note(self.subject, context, Severity::Minor, &format!("trend ({}); truth: {truth}", row.why));
        }
    }

    fn check_start_stays(&mut self, context: &Context, start: f64, score: &mut Score) {
        let Some((seen_at, before)) = self.last_start.replace((context.at, start)) else { return };
        let mut troubles = self.subject.course.troubles.iter();
        let is_same = troubles.any(|trouble| trouble.start.end <= seen_at && context.at <= trouble.end.start);
        let moved = (start - before).abs();
        if is_same && moved > TOLERANCE {
            score.moved_starts += 1.0;
            let text = format!("moved start, from {before:.1} s to {start:.1} s; truth: the trouble had no break");
            score.note(self.subject, context, Severity::of_seconds(moved), &text);
        }
    }
}

/// Returns the start of an instance's fault, if that lasts or its repair may not have been noticed yet. A fault that strikes
/// a single caller is not the instance's.
pub(super) fn fault_start(Facts { truth, roster, .. }: &Facts, instance: &str, now: Duration) -> Option<Duration> {
    let recent = |(fault, began, ended): (&Fault, Option<Duration>, Option<Duration>)| {
        let is_own = fault.what.service() == Some(instance) && !fault.what.strikes_one_caller();
        began.filter(|began| is_own && *began <= now && ended.is_none_or(|at| now <= at + repair_time(at - *began)))
    };
    let window = Window::before(now, repair_time(Duration::ZERO));
    let is_cut_off = (0..roster.hosts()).any(|host| truth.blocks_calls(host, instance, window));
    truth.faults().filter_map(recent).min().or(is_cut_off.then_some(now))
}

/// Where views are rare, two wrong ones in a row can be chance.
const WRONG_VIEWS_MIN: usize = 3;
