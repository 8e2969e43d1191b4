//! The incidents of one service: periods in which its callers lost calls or waited, with or without a trip.
//!
//! An incident runs from the first affected call to the last. Both are known only a few calls later, and a trip does
//! not move the start. An override that rejects calls is an incident of its own, but a drill is not. Incidents that
//! earlier releases recorded are timed from their trip.

use std::collections::VecDeque;
use std::time::Duration;

use super::beginning::Beginning;
use super::failing_period::FailingPeriod;
pub use super::finding::{Finding, Symptom};
use crate::reason::Reason;
use crate::time::{Moment, MonoTime};

#[derive(Clone, Debug)]
pub struct Incident {
    /// The first call that failed, hung, was slow or was rejected.
    pub at: Moment,
    /// How long after that it was recognized. Zero only if an earlier release recorded it.
    pub undetected: Duration,
    /// The host of the first failure, and how long after the start the breaker tripped.
    pub noticed: Option<(String, Duration)>,
    pub lasted: Option<Duration>,
    /// Whether it ended without an operator's help.
    pub recovered: bool,
    /// Whether it was brief, and ended because other instances took over. Each instance of a rolling deploy has one.
    pub is_retired: bool,
    /// The dependency at the root of it.
    pub first_cause: Option<String>,
    pub cost: Cost,
    /// Unknown if an earlier release recorded it.
    pub trigger: Option<Trigger>,
    /// Completed calls that a fully enforced policy would have rejected.
    pub unenforced: u64,
    /// This field and `failing` are unknown if an earlier release recorded the incident.
    pub shadow: Option<ShadowCost>,
    pub failing: Option<FailingPeriod>,
}

/// What enforcing would have changed in an incident.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShadowCost {
    /// The unenforced calls that failed, and their total duration.
    pub failed: u64,
    pub waited: Duration,
    /// The calls for which a worker pool had no room. Their outcomes are not reported separately.
    pub pool_full: u64,
}

/// What kind of incident it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trigger {
    /// The code and the text of the breaker's reason, or of a [`Symptom`].
    pub code: String,
    pub text: String,
    /// The most frequent kind of this host's failures until then. For an overload, it is that of the outage before it,
    /// or of the throttled calls.
    pub kind: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Calls that failed, from the first failure to the end.
    pub failed: u64,
    pub rejected: u64,
    /// An estimate of the rejected calls that would have failed, in millionths of a call.
    pub spared_ppm: u64,
}

/// A service's recent incidents, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Incidents {
    pub(super) list: VecDeque<Incident>,
    /// When callers were last affected by the current one.
    pub(super) affected_at: Option<Moment>,
    /// The service's successful calls when the last one ended.
    succeeded_at_end: u64,
    pub(super) beginning: Beginning,
    ending: Ending,
}

/// How the last incident ended, which decides when further trouble counts as a new incident.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Ending {
    /// Some calls succeeded during the incident too, so a new one requires [`PROOF_CALLS`] successes in between.
    #[default]
    Partial,
    /// All its calls failed, so one success in between is enough.
    Total,
    /// It is known to be over, so any further trouble is a new incident.
    Sealed,
}

impl Incident {
    pub(super) fn new(now: MonoTime, since: MonoTime, trigger: Trigger) -> Self {
        Self {
            at: Moment::before(since, Duration::ZERO),
            undetected: now.since(since).max(UNDETECTED_MIN),
            noticed: None,
            lasted: None,
            recovered: false,
            is_retired: false,
            first_cause: None,
            cost: Cost::default(),
            trigger: Some(trigger),
            unenforced: 0,
            shadow: Some(ShadowCost::default()),
            failing: None,
        }
    }

    /// How long ago it ended, if it has.
    pub fn ended_ago(&self, now: MonoTime) -> Option<Duration> {
        Some(self.at.age(now).saturating_sub(self.lasted?))
    }

    /// The incident's symptom, unless a trip or an override describes it.
    pub(super) fn symptom(&self) -> Option<Symptom> {
        Symptom::from_code(&self.trigger.as_ref()?.code)
    }

    fn is_override(&self) -> bool {
        self.trigger.as_ref().is_some_and(|trigger| trigger.code == Reason::Operator(None).code())
    }
}

impl Trigger {
    pub(super) fn new(reason: &Reason, kind: Option<&str>) -> Self {
        Self { code: reason.code().to_owned(), text: reason.to_string(), kind: kind.map(str::to_owned) }
    }
}

impl Symptom {
    pub fn from_code(code: &str) -> Option<Self> {
        let all = [Self::Overloaded, Self::Hanging, Self::Failing, Self::Saturated, Self::Slow];
        all.into_iter().find(|symptom| symptom.words().0 == code)
    }

    pub fn text(self) -> &'static str {
        self.words().1
    }

    pub fn trigger(self, kind: Option<&str>) -> Trigger {
        let (code, text) = self.words();
        Trigger { code: code.to_owned(), text: text.to_owned(), kind: kind.map(str::to_owned) }
    }

    /// The symptom's code and text. The codes are stored, and sent to peers.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Overloaded => ("overloaded", "overload"),
            Self::Hanging => ("hanging", "hanging calls"),
            Self::Failing => ("failing", "failed calls"),
            Self::Saturated => ("saturated", "max_concurrent reached"),
            Self::Slow => ("slow", "high latency"),
        }
    }
}

impl Incidents {
    pub(super) fn current(&mut self) -> Option<&mut Incident> {
        self.list.back_mut().filter(|last| last.lasted.is_none())
    }

    /// The last incident, if it was still in progress `age` ago.
    pub(super) fn covering(&mut self, now: MonoTime, age: Duration) -> Option<&mut Incident> {
        self.list.back_mut().filter(|last| last.ended_ago(now).is_none_or(|ago| ago <= age))
    }

    /// Starts an incident, before which `succeeded` calls had succeeded. It continues the last one, unless the service
    /// has shown in between that it was healthy. `of_peers` returns the peers' successful calls in a trailing period.
    pub(super) fn begin(
        &mut self,
        now: MonoTime,
        mut incident: Incident,
        succeeded: u64,
        of_peers: impl FnOnce(Duration) -> u64,
    ) {
        if let Some(last) = self.list.back_mut() {
            let ended_ago = last.ended_ago(now).unwrap_or_default();
            let proof = succeeded.saturating_sub(self.succeeded_at_end).saturating_add(of_peers(ended_ago));
            let is_proven = proof >= PROOF_CALLS || self.ending == Ending::Total && succeeded > self.succeeded_at_end;
            let gap_max = if is_proven { GAP_MAX } else { UNPROVEN_GAP_MAX };
            let is_close = ended_ago.saturating_sub(incident.at.age(now)) <= gap_max && self.ending != Ending::Sealed;
            if is_close && last.recovered && !last.is_override() && !incident.is_override() {
                last.lasted = None;
                last.recovered = false;
                last.is_retired = false;
                last.cost.failed = last.cost.failed.saturating_add(incident.cost.failed);
                last.cost.rejected = last.cost.rejected.saturating_add(incident.cost.rejected);
                return;
            }
            incident.at = incident.at.max(Moment::before(now, ended_ago));
            incident.undetected = incident.at.age(now).max(UNDETECTED_MIN);
        }
        self.push(incident);
    }

    /// Adds an incident. If the list is full, this drops a brief incident without a trip or a retired one, or else the
    /// oldest.
    pub(super) fn push(&mut self, incident: Incident) {
        if self.list.len() == INCIDENTS_KEPT {
            let is_minor = |old: &Incident| old.is_retired || old.symptom().is_some() && old.lasted < Some(MINOR_BELOW);
            let index = self.list.iter().take(INCIDENTS_KEPT - 1).position(is_minor);
            self.list.remove(index.unwrap_or(0));
        }
        self.list.reserve_exact(1);
        self.beginning =
            if incident.symptom() == Some(Symptom::Overloaded) { Beginning::Overload } else { Beginning::Neither };
        self.list.push_back(incident);
    }

    pub(super) fn extend_to(&mut self, time: MonoTime) {
        self.affected_at = self.affected_at.max(Some(Moment::before(time, Duration::ZERO)));
    }

    /// Ends the current incident, if any, at the time when callers were last affected.
    pub(super) fn end(&mut self, now: MonoTime, recovered: bool, succeeded: u64) {
        let quiet = self.affected_at.map(|at| at.age(now)).unwrap_or_default();
        if let Some(incident) = self.current() {
            incident.lasted = Some(incident.at.age(now).saturating_sub(quiet));
            incident.recovered = recovered;
            self.succeeded_at_end = succeeded;
            self.ending = Ending::Partial;
        }
    }

    /// Notes that the last incident ended with `streak` consecutive failures, before which `succeeded` calls had
    /// succeeded.
    pub(super) fn ended_with(&mut self, streak: u64, succeeded: u64) {
        let failed = self.list.back().map_or(0, |last| last.cost.failed);
        // At the edges of an outage, successes and failures mix.
        if streak >= TOTAL_STREAK_MIN && streak >= failed - failed / 4 {
            self.succeeded_at_end = succeeded;
            self.ending = Ending::Total;
        }
    }

    /// Keeps further trouble from continuing the last incident.
    pub(super) fn seal(&mut self) {
        self.ending = Ending::Sealed;
    }

    /// Notes that no caller was affected after `time`, whatever the breaker did.
    pub(super) fn end_by(&mut self, time: MonoTime) {
        self.affected_at = self.affected_at.min(Some(Moment::before(time, Duration::ZERO)));
    }

    /// Notes that other instances have taken over. A long incident remains an outage.
    pub(super) fn mark_retired(&mut self) {
        if let Some(last) = self.list.back_mut() {
            last.is_retired = last.lasted.is_some_and(|lasted| lasted <= REPLACEMENT_MAX);
        }
    }
}

/// Trouble that returns within this time continues its incident.
const GAP_MAX: Duration = Duration::from_secs(5);

/// The same, if fewer than [`PROOF_CALLS`] calls of all hosts have succeeded since the incident was over.
const UNPROVEN_GAP_MAX: Duration = Duration::from_secs(60);
const PROOF_CALLS: u64 = 20;

const TOTAL_STREAK_MIN: u64 = 3;

/// Service discovery drops a removed instance within this time.
const REPLACEMENT_MAX: Duration = Duration::from_secs(120);

const UNDETECTED_MIN: Duration = Duration::from_millis(1);

const MINOR_BELOW: Duration = Duration::from_secs(30);

/// Most incidents kept for a service: 2 KB.
const INCIDENTS_KEPT: usize = 8;
