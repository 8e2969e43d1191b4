//! The true course of a service: when it had trouble, which verdicts describe it, and its trend.
//!
//! Between clear health and clear trouble lies a band in which any verdict is defensible. So a start or an end is a
//! range, and a moment can have several right verdicts or be left unjudged. Times are in seconds.

use std::collections::BTreeSet;
use std::ops::Range;

use breaker_client::views::Verdict;

use super::experience::{Calls, Second};
use crate::describe::percent;

pub(super) struct Course {
    seconds: Vec<Second>,
    pub(super) troubles: Vec<Trouble>,
}

/// A period in which callers were affected without a break.
pub(super) struct Trouble {
    /// From the first sign until it was clear.
    pub(super) start: Range<f64>,
    /// From when it was last clear until calls succeeded again.
    pub(super) end: Range<f64>,
    /// For how many seconds every view had to show it.
    pub(super) evident_for: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trend {
    Worsening,
    Improving,
    Steady,
}

impl Course {
    pub(super) fn of(seconds: Vec<Second>) -> Self {
        let mut course = Self { seconds, troubles: Vec::new() };
        let affected: Vec<_> = (0..course.seconds.len()).filter(|at| course.seconds[*at].is_affected()).collect();
        let continues = |last: &usize, next: &usize| {
            course.seconds[last + 1..*next].iter().filter(|second| !second.is_idle()).count() < BREAK
        };
        course.troubles = affected.chunk_by(continues).map(|seconds| course.trouble(seconds)).collect();
        course
    }

    /// Returns the verdicts that are right, or `None` if the service is neither clearly healthy nor clearly in trouble.
    pub(super) fn verdicts(&self, at: f64) -> Option<BTreeSet<Verdict>> {
        let now = at as usize;
        if self.is_evident(now) {
            let recent = (now - NOTICE..=now).filter(|second| !self.second(*second).is_idle());
            return Some(recent.flat_map(|second| self.verdicts_in_trouble(second)).collect());
        }
        self.is_healthy(at).then(|| [Verdict::Healthy].into())
    }

    /// Whether enough time and enough successes have passed since the last trouble.
    pub(super) fn is_healthy(&self, at: f64) -> bool {
        let ended = self.troubles.iter().rfind(|trouble| trouble.start.start <= at).map_or(0.0, |last| last.end.end);
        at >= ended + SETTLE && self.calls(ended..at).succeeded >= EVIDENCE
    }

    /// Returns the troubles that touch a period.
    pub(super) fn during(&self, period: Range<f64>) -> impl Iterator<Item = &Trouble> {
        self.troubles.iter().filter(move |trouble| trouble.start.start <= period.end && trouble.end.end >= period.start)
    }

    /// Returns the latest trouble at a time, and the earlier ones of which it may count as a relapse.
    pub(super) fn with_relapses(&self, at: f64) -> &[Trouble] {
        let begun = &self.troubles[..self.troubles.partition_point(|trouble| trouble.start.start <= at)];
        begun.chunk_by(|earlier, later| later.start.start - earlier.end.end <= RELAPSE).next_back().unwrap_or_default()
    }

    /// A trend may be that of lost calls, with or without slow ones.
    pub(super) fn has_trend(&self, at: f64, trend: Trend) -> bool {
        self.has_trend_in(Calls::harm, at, trend) || self.has_trend_in(Calls::loss, at, trend)
    }

    /// A change is true if it holds against any part of the recent past. `Steady` is true unless the change persists.
    fn has_trend_in(&self, share: fn(Calls) -> f32, at: f64, trend: Trend) -> bool {
        let harm = |length: f64, back: u32| {
            let until = at - length * f64::from(back);
            share(self.calls(until - length..until))
        };
        let mut changes = (0..2).flat_map(|new| (new + 1..=TREND_STEPS).map(move |old| (new, old)));
        let change = |(new, old)| harm(TREND_STEP, new) - harm(TREND_STEP, old);
        let persists = |(length, least): (f64, f32)| {
            let steps = [0, 1, 2].map(|back| harm(length, back) - harm(length, back + 1));
            steps.iter().all(|step| *step >= least) || steps.iter().all(|step| *step <= -least)
        };
        // A ramp changes faster than a step can show.
        let mut jumps = (1..NOTICE as u32).map(|back| share(self.calls(at..at + 1.0)) - harm(1.0, back));
        match trend {
            Trend::Worsening => changes.any(|pair| change(pair) >= CHANGE_MIN) || jumps.any(|jump| jump >= JUMP_MIN),
            Trend::Improving => changes.any(|pair| change(pair) <= -CHANGE_MIN) || jumps.any(|jump| jump <= -JUMP_MIN),
            Trend::Steady => !PERSISTENT_CHANGES.into_iter().any(persists),
        }
    }

    /// Describes the last seconds before a time.
    pub(super) fn describe(&self, at: f64) -> String {
        let calls = self.calls(at - NOTICE as f64..at);
        let [succeeded, harmed, doomed] =
            [calls.succeeded, calls.harmed(), calls.doomed].map(|part| percent(calls.share(part).into()));
        let constraint = if calls.constrained > 0.0 { ", and it is slowed or short of capacity" } else { "" };
        format!(
            "of {} calls in {NOTICE} s, {succeeded} succeeded and {harmed} were lost or slow; faults fail {doomed}{constraint}",
            calls.all
        )
    }

    pub(super) fn calls(&self, period: Range<f64>) -> Calls {
        let seconds = self.seconds.iter().take(period.end as usize).skip(period.start as usize);
        seconds.map(|second| second.calls).fold(Calls::default(), Calls::plus)
    }

    fn trouble(&self, affected: &[usize]) -> Trouble {
        let (first, last) = (affected[0], affected[affected.len() - 1]);
        let evident: Vec<_> = (first..=last).filter(|at| self.is_evident(*at)).collect();
        let has_loss = |at: &usize| self.second(*at).calls.harmed() > 0.0;
        let clear_from = evident.first().and_then(|at| (self.clear_since(*at).max(first)..=last).find(has_loss));
        let clear_until = evident.last().and_then(|at| (first..=*at).rfind(has_loss));
        let next_call = (last + 1..self.seconds.len()).find(|at| !self.second(*at).is_idle());
        Trouble {
            start: first as f64..clear_from.unwrap_or(last) as f64 + 1.0,
            end: clear_until.unwrap_or(first) as f64..next_call.map_or(f64::INFINITY, |at| at as f64),
            evident_for: evident.len(),
        }
    }

    /// Whether trouble has been clear for long enough, and has harmed enough calls, that a view must show it.
    fn is_evident(&self, at: usize) -> bool {
        let since = self.clear_since(at);
        since + NOTICE <= at
            && self.calls(since as f64..at as f64).harmed() >= EVIDENCE
            && self.calls((at - NOTICE) as f64..at as f64).all > 0.0
    }

    /// Returns the first of the recent seconds that were all clearly troubled or idle.
    fn clear_since(&self, at: usize) -> usize {
        let busy = (at.saturating_sub(MEMORY)..=at).rev().filter(|second| !self.second(*second).is_idle());
        busy.take_while(|second| self.second(*second).is_troubled()).last().unwrap_or(at)
    }

    fn verdicts_in_trouble(&self, at: usize) -> impl Iterator<Item = Verdict> {
        let doomed_at = |at: usize| self.second(at).calls.share(self.second(at).calls.doomed);
        let (calls, doomed) = (self.second(at).calls, doomed_at(at));
        let is_constrained = calls.constrained > 0.0;
        let served_min = if is_constrained { SERVED_IN_OVERLOAD } else { MOST };
        let has_healed =
            doomed <= HEALTHY_MAX || (self.clear_since(at)..at).any(|at| doomed_at(at) >= doomed + TROUBLED_MIN);
        [
            (Verdict::Down, doomed >= MOST || calls.share(calls.succeeded) < served_min),
            (Verdict::Degraded, doomed < DEAD),
            (Verdict::Recovering, has_healed && !is_constrained),
        ]
        .into_iter()
        .filter_map(|(verdict, is_right)| is_right.then_some(verdict))
    }

    fn second(&self, at: usize) -> Second {
        self.seconds.get(at).copied().unwrap_or_default()
    }
}

impl Second {
    fn is_idle(self) -> bool {
        self.calls.all == 0.0
    }

    fn is_affected(self) -> bool {
        self.worst_harm > HEALTHY_MAX || self.calls.constrained > 0.0 || self.calls.lingering > 0.0
    }

    /// Among many hosts with few calls each, one has a bad second by chance. So a single host counts only with a fault.
    fn is_troubled(self) -> bool {
        self.calls.harm() >= TROUBLED_MIN || self.worst_doomed >= MOST
    }
}

/// The shares of harmed calls on either side of the tenth at which a service counts as failing.
const HEALTHY_MAX: f32 = 0.055;
const TROUBLED_MIN: f32 = 0.15;

const MOST: f32 = 0.5;
const DEAD: f32 = 0.99;

/// An overloaded service that serves this share of its calls is not down.
const SERVED_IN_OVERLOAD: f32 = 0.25;

/// The seconds that a view may take to show a change for the worse.
const NOTICE: usize = 5;

/// The seconds that it may take to tell the end of a trouble from a pause.
const SETTLE: f64 = 10.0;

/// Fewer calls prove neither trouble nor health.
const EVIDENCE: f32 = 10.0;

/// The seconds in which that evidence must occur.
const MEMORY: usize = 120;

/// This many seconds of unharmed calls end a trouble.
const BREAK: usize = 2;

/// A trouble that returns within this many seconds may count as the same.
const RELAPSE: f64 = 30.0;

/// A trend may refer to the last two minutes.
const TREND_STEP: f64 = 5.0;
const TREND_STEPS: u32 = 24;
const CHANGE_MIN: f32 = 0.01;

/// A single second is noisy, so it needs a larger change.
const JUMP_MIN: f32 = 0.15;

/// Lengths of a step, each with the change that is not steady if three steps in a row have it: a ramp, and a slow climb.
const PERSISTENT_CHANGES: [(f64, f32); 2] = [(5.0, 0.1), (20.0, 0.03)];
