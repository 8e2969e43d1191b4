//! The breaker of one service: a state machine that admits calls and records their outcomes.
//!
//! Admission has two steps, because a call needs a grant from every breaker on its path or from none:
//! [`Breaker::admission`] only checks, and [`Breaker::grant`] reserves. [`Breaker::settle`] records the outcome. Every
//! grant carries the generation of its state, and outcomes of an older generation are not counted (resilience4j, Polly
//! and Sentinel let late outcomes of Closed decide HalfOpen). A HalfOpen permit is reserved by the grant and released
//! by exactly one settlement; only a probe round exceeds the limit. Open is timed from its transition, and no outcome
//! ends it. Reading never changes anything.
//!
//! `tests/data/breaker_vectors.json` checks these rules.
//!
//! **Invariant:** `generation` changes with every change of state and with nothing else.

pub mod adaptive;
pub mod backoff;
mod change;
mod children;
pub mod conditions;
mod degraded;
mod early_probes;
mod in_ramp;
mod latest_failures;
pub mod notice;
mod partial;
mod probe_spacing;
mod read;
mod requests;
mod retry_after;
pub mod snapshot;
pub mod state;
mod thaw;
mod traffic;

use std::sync::Arc;
use std::time::Duration;

use rand_core::Rng;

use super::baseline::Misses;
use super::calls::contribution::Contribution;
use super::calls::counts::{Classified, Sample, Streak, Tally};
use super::calls::demand::Demand;
use super::calls::window::Window;
use super::policy::{Policy, Rate, Verdict};
use super::reason::Reason;
use super::recovery::probe_history::ProbeHistory;
use super::recovery::ramp::CallLimits;
use super::switches::RuleSwitches;
use super::time::MonoTime;
use adaptive::FailureBaseline;
use backoff::Backoff;
use children::Children;
use conditions::{Subset, SustainedTimers};
use degraded::FailureRate;
use early_probes::EarlyProbes;
pub use early_probes::REJECTIONS as REJECTIONS_PER_PROBE;
use latest_failures::LatestFailures;
use notice::Notice;
use partial::PartialFailure;
pub use probe_spacing::ProbeSpacing;
use state::{LocalOverride, Pace, State, StateKind};
use thaw::Thaw;
use traffic::Traffic;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Breaker {
    policy: Arc<Policy>,
    pub switches: RuleSwitches,
    state: State,
    generation: u32,
    since: MonoTime,
    /// Why the breaker is in this state; `None` until the first transition.
    reason: Option<Reason>,
    /// Why the breaker began to reject calls. Probes and a ramp do not replace this.
    cause: Option<Box<Reason>>,
    window: Window,
    /// Calls in flight that are already slow. They count as if they were in the window.
    pub slow_in_flight: u64,
    streak: Streak,
    pub sustained: SustainedTimers,
    /// The baseline failure rate, if the policy uses adaptive detection.
    pub baseline: Option<Box<FailureBaseline>>,
    /// The announced deploy: its operator and its end.
    pub deploy: Option<Box<LocalOverride>>,
    backoff: Backoff,
    early: EarlyProbes,
    pub spacing: ProbeSpacing,
    /// The latest probes of this host since it left Closed.
    probed: ProbeHistory,
    traffic: Traffic,
    thaw: Thaw,
    children: Option<Box<Children>>,
    partial: Option<PartialFailure>,
    /// The failure rate since the last recovery or withheld trip, until the service is healthy.
    failure_rate: Option<Box<FailureRate>>,
    failures: LatestFailures,
    /// Whether the other children of its parent were healthy when they were last compared.
    pub has_healthy_siblings: bool,
    /// Whether a proxy chooses among those children.
    pub is_balanced: bool,
    /// The end of the wait that the latest failed call asked for.
    retry_at: Option<MonoTime>,
    retry_after: retry_after::Headers,
    /// When it left Closed, by its own decision or the cluster's.
    tripped_at: Option<MonoTime>,
    /// The time of its latest trip or failed probe.
    failed_at: MonoTime,
    /// Inputs for the next ramp, collected while probing.
    pub ramp_inputs: RampInputs,
    pub before: BeforeTrip,
    /// Until when a recovery expects an overload, because dead instances have left too many calls to the others.
    overloaded_until: MonoTime,
    /// The highest first share of the next ramp, if the last one exceeded a quota.
    quota_share: Option<Rate>,
    /// The rate of acquires while calls may be rejected.
    pub demand: Demand,
    /// The serial number of the last call granted in a ramp.
    ramped: u32,
    /// Accumulates the enforced share, in parts per million. A refusal is enforced each time this reaches 100 %.
    enforce_debt: u32,
    /// Whether it counts the calls of child services. One failing child must not open it for the others, so a parent
    /// never trips by itself: its owner checks `would_trip` after each call and deadline, and then calls
    /// [`Breaker::trip_for`] or clears `sustained`.
    pub is_parent: bool,
    /// The reason to trip, unless a single child is to blame.
    pub would_trip: Option<Box<Reason>>,
}

/// The receipt for one permitted call. It records what admitted the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// The state with this generation admitted the call.
    State(u32),
    /// Like `State`, for a probe that has outlived its lease and no longer counts towards the limit on probes.
    Overdue(u32),
    /// A ramp admitted the call. The serial number is unique in its breaker.
    Ramped(u32),
    /// The call is a probe of a cluster trip. The serial number is unique in this incarnation.
    Probe(u32),
    /// The state refuses the call, but the refusal is not enforced. The outcome is not counted.
    Unenforced,
}

/// The calls of this host before the breaker left Closed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BeforeTrip {
    /// The usual latency, split into likely cache hits and the other calls. Zero if unknown.
    pub misses: Misses,
    /// Whether that latency may include a queue, because the trouble began with the first calls.
    pub is_baseline_doubtful: bool,
    /// The rate of all calls, per 1,000 s.
    pub rate: u32,
    /// The rate of successes, per 1,000 s.
    pub success_rate: u32,
    /// The rate of all calls in the last second, per 1,000 s.
    pub latest_rate: u32,
    /// The failure rate of the last second, if it had many calls and stayed below the threshold. At such a rate a run
    /// of failures can trip by chance.
    pub failing: Rate,
    /// The failure rate well before the trouble began.
    pub usually_failing: Rate,
    /// Whether the latest ramp since the trip has ended in a long queue.
    pub has_overloaded: bool,
}

/// What a ramp needs to know about the recovering service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RampInputs {
    /// The latency of the fastest successful probe.
    pub baseline: Duration,
    /// The total demand of all hosts that recover together, in calls per 1,000 s.
    pub demand: u64,
    /// The part of that demand that the ramps of peers already allow.
    pub allowed: u64,
    /// Whether a probe failed after one that succeeded.
    pub are_probes_mixed: bool,
    /// Whether hosts in other regions are recovering too.
    pub is_shared: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Allowed,
    /// A limit refused the call, but it is allowed because the policy is not fully enforced.
    WouldReject,
}

/// A limit's verdict against a call. It becomes a rejection if it is enforced and the call does not wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub state: StateKind,
    pub reason: Reason,
    /// How long until calls may be tried again, if known.
    pub retry_after: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settled {
    pub fate: Disposition,
    pub notice: Option<Notice>,
}

/// Where an outcome was counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disposition {
    InWindow(Sample),
    Probe(Sample),
    /// Not counted in any window, but the service did answer.
    Answered,
    /// Deliberately not counted: the call was cancelled, its refusal not enforced, or the breaker disabled.
    Nowhere,
    /// The permit is from an earlier state, or the state requires a permit and the call had none.
    Dropped,
}

impl Breaker {
    pub fn new(policy: Arc<Policy>, now: MonoTime) -> Self {
        Self {
            switches: RuleSwitches::ON,
            state: State::Closed,
            generation: 0,
            since: now,
            reason: None,
            cause: None,
            window: Window::new(policy.window, policy.conditions.kinds.len()),
            slow_in_flight: 0,
            streak: Streak::default(),
            sustained: SustainedTimers::default(),
            baseline: policy.detection.map(|_| Box::default()),
            deploy: None,
            backoff: Backoff::default(),
            early: EarlyProbes::default(),
            spacing: ProbeSpacing::default(),
            probed: ProbeHistory::default(),
            failure_rate: None,
            failures: LatestFailures::default(),
            traffic: Traffic::default(),
            thaw: Thaw::default(),
            children: None,
            partial: None,
            has_healthy_siblings: false,
            is_balanced: false,
            retry_at: None,
            retry_after: retry_after::Headers::default(),
            tripped_at: None,
            failed_at: MonoTime::START,
            ramp_inputs: RampInputs::default(),
            before: BeforeTrip::default(),
            quota_share: None,
            overloaded_until: MonoTime::START,
            demand: Demand::default(),
            ramped: 0,
            enforce_debt: 0,
            is_parent: false,
            would_trip: None,
            policy,
        }
    }

    /// Switches to `policy` and keeps the state. Returns whether the window was reset because its shape or its kinds of
    /// failure changed.
    pub fn apply_policy(&mut self, policy: &Arc<Policy>) -> bool {
        let kinds = |policy: &Policy| policy.conditions.kinds.iter().map(|one| one.kind.clone()).collect::<Vec<_>>();
        let begins_anew = policy.window != self.policy.window || kinds(policy) != kinds(&self.policy);
        self.policy = Arc::clone(policy);
        if begins_anew {
            self.empty();
            if let State::HalfOpen { probes, .. } = &mut self.state {
                *probes = Tally::new(policy.conditions.kinds.len());
            }
        }
        self.baseline = policy.detection.map(|_| self.baseline.take().unwrap_or_default());
        begins_anew
    }

    /// Returns a new Closed breaker with the same policy, which is not a parent.
    pub fn sibling(&self, now: MonoTime) -> Self {
        Self { switches: self.switches, ..Self::new(Arc::clone(&self.policy), now) }
    }

    /// As [`Breaker::sibling`], but keeps the counted calls if this breaker is Closed.
    pub fn split(&self, now: MonoTime) -> Self {
        match self.state {
            State::Closed => Self { is_parent: false, ..self.clone() },
            _ => self.sibling(now),
        }
    }

    /// Checks whether the state allows a call at `now`. Changes nothing.
    pub fn admission(&self, now: MonoTime) -> Result<(), Refusal> {
        match &self.state {
            State::Closed | State::Disabled(_) | State::MetricsOnly { .. } => Ok(()),
            State::Open { until } | State::ClusterTrip { open_until: Some(until) } if now >= *until => Ok(()),
            State::ClusterTrip { open_until: None } => Ok(()),
            State::HalfOpen { pace: Pace::Paused(until), .. } if now < *until => {
                Err(self.refusal(now, Reason::ProbeFailed))
            }
            State::HalfOpen { probes_in_flight, probes, .. } if self.free_permits(*probes_in_flight, probes) > 0 => {
                Ok(())
            }
            State::HalfOpen { probes_in_flight, .. } => {
                Err(self.refusal(now, Reason::ProbesOut { out: *probes_in_flight }))
            }
            State::Ramping(ramp) => {
                let verdict = ramp.verdict_at(now).unwrap_or_else(|| ramp.admits(self.wanted(now)));
                verdict.map_err(|reason| self.refusal(now, reason))
            }
            State::Open { .. } | State::ClusterTrip { .. } | State::ForcedOpen(_) => {
                Err(self.refusal(now, self.reason.clone().unwrap_or(Reason::Operator(None))))
            }
        }
    }

    /// Whether any of the breaker's next `refusals` would be enforced. Of n refusals, exactly floor(n x share) are.
    pub fn would_enforce(&self, refusals: u8) -> bool {
        self.enforce_debt + self.policy.enforce.ppm() * u32::from(refusals) >= Rate::ALL.ppm()
    }

    pub fn count_refusal(&mut self) {
        self.enforce_debt = (self.enforce_debt + self.policy.enforce.ppm()) % Rate::ALL.ppm();
    }

    /// Grants a call that [`Breaker::admission`] allowed. If Open has expired, this begins HalfOpen.
    pub fn grant(&mut self, now: MonoTime, limits: CallLimits) -> (Grant, Option<Notice>) {
        if let State::Ramping(ramp) = &mut self.state {
            self.ramped = self.ramped.wrapping_add(1);
            // A timeout that is close to the baseline is not the limit of whole calls.
            let timeout = limits.timeout.or(self.failures.timeout().map(|seen| seen.max(ramp.baseline() * 2)));
            ramp.granted(now, self.ramped.into(), CallLimits { timeout, ..limits });
            return (Grant::Ramped(self.ramped), None);
        }
        let notice = matches!(self.state, State::Open { until } if now >= until).then(|| self.half_open(now));
        if let State::HalfOpen { probes_in_flight, pace, deadline, .. } = &mut self.state {
            *probes_in_flight += 1;
            let latest = now + self.policy.half_open.max_wait;
            *deadline = Some(deadline.map_or(latest, |deadline| deadline.min(latest)));
            // The whole wait has passed with too few calls for an early probe, so the backoff applies again.
            if !self.early.applies() {
                *pace = Pace::Once;
            }
        }
        (Grant::State(self.generation), notice.flatten())
    }

    /// Records the outcome of a permitted call.
    pub fn settle(&mut self, now: MonoTime, grant: Grant, call: Classified, rng: &mut dyn Rng) -> Settled {
        if matches!(call, Classified::Vanished(_)) && grant != Grant::State(self.generation) {
            return Settled::quietly(Disposition::Nowhere);
        }
        let generation = match grant {
            Grant::Unenforced => return Settled::quietly(Disposition::Nowhere),
            Grant::Ramped(number) => return self.settle_ramped(now, number, call, rng),
            Grant::Probe(_) => return Settled::uncounted(call),
            Grant::State(generation) | Grant::Overdue(generation) => generation,
        };
        if generation != self.generation {
            return Settled::uncounted(call);
        }
        match &mut self.state {
            State::HalfOpen { probes_in_flight, overdue, .. } => {
                *(if grant == Grant::State(generation) { probes_in_flight } else { overdue }) -= 1;
                self.settle_probe(now, call, rng)
            }
            State::Closed | State::MetricsOnly { .. } => self.settle_in_window(now, call, rng),
            State::Open { .. } | State::ClusterTrip { .. } | State::Ramping(_) => {
                Settled::quietly(Disposition::Nowhere)
            }
            State::ForcedOpen(_) | State::Disabled(_) => Settled::quietly(Disposition::Nowhere),
        }
    }

    /// Records the outcome of a call made without a permit.
    /// It counts only in Closed and MetricsOnly.
    pub fn settle_unasked(&mut self, now: MonoTime, call: Classified, rng: &mut dyn Rng) -> Settled {
        match self.state {
            State::Closed | State::MetricsOnly { .. } => self.settle_in_window(now, call, rng),
            State::Open { .. } | State::HalfOpen { .. } | State::ClusterTrip { .. } => Settled::uncounted(call),
            State::Ramping(_) | State::ForcedOpen(_) | State::Disabled(_) => Settled::uncounted(call),
        }
    }

    /// Handles an expired lease whose caller is still connected: a probe continues, but another may now start. Returns
    /// the call's new grant.
    pub fn mark_overdue(&mut self, grant: Grant) -> Grant {
        match &mut self.state {
            State::HalfOpen { probes_in_flight, overdue, .. } if grant == Grant::State(self.generation) => {
                *probes_in_flight -= 1;
                *overdue += 1;
                Grant::Overdue(self.generation)
            }
            _ => grant,
        }
    }

    /// Releases the grant of a call that will never be reported, so that HalfOpen stops waiting for it.
    pub fn release_overdue(&mut self, grant: Grant) {
        if let State::HalfOpen { overdue, .. } = &mut self.state {
            *overdue -= u64::from(grant == Grant::Overdue(self.generation));
        }
    }

    /// Removes the outcomes that came through a child.
    pub fn forget(&mut self, now: MonoTime, child: u32, share: &Contribution) {
        if share.streak.window_serial == self.streak.window_serial {
            self.window.forget(now, child, share.window.as_ref());
        }
        if share.streak.serial == self.streak.serial {
            self.streak.failures = self.streak.failures.saturating_sub(share.streak.failures);
        }
    }

    fn settle_in_window(&mut self, now: MonoTime, call: Classified, rng: &mut dyn Rng) -> Settled {
        let sample = match call {
            Classified::Counts(sample) => sample,
            Classified::Answered => {
                self.note_answer(now);
                return Settled::quietly(Disposition::Answered);
            }
            Classified::Nowhere | Classified::Vanished(_) => return Settled::quietly(Disposition::Nowhere),
        };
        let begun = || now.before(sample.duration().unwrap_or_default());
        let reported = matches!(self.state, State::MetricsOnly { is_notified: true, .. });
        if reported || !self.sustained.is_idle() {
            // A condition that lapsed as the window rolled restarts with this outcome. None can be due to trip, or its
            // deadline would have fired first.
            self.window.roll(now);
            let row = self.row(begun());
            let tally = self.window.rolled().with_slow(self.slow_in_flight, &self.policy);
            let reason = self.sustained.evaluate(now, &self.policy, &tally, row);
            if let (State::MetricsOnly { is_notified, .. }, None) = (&mut self.state, reason) {
                *is_notified = false;
            }
        }
        self.window.record(now, sample);
        self.note_call(now, sample);
        if sample.extends_streak() {
            if self.row(begun()) == 0 {
                self.streak.end();
            }
            self.streak.failures += 1;
            self.streak.latest = now;
        } else if !sample.is_failure() {
            self.streak.end();
        }
        let is_deployed = self.deployed(now).is_some();
        let unusual = self
            .baseline
            .as_mut()
            .zip(self.policy.detection)
            .and_then(|(baseline, sensitivity)| baseline.note(now, sample.span(), sensitivity, is_deployed));
        Settled { fate: Disposition::InWindow(sample), notice: self.evaluate(now, unusual, rng) }
    }

    /// Evaluates the conditions, and trips if one holds.
    fn evaluate(&mut self, now: MonoTime, unusual: Option<Reason>, rng: &mut dyn Rng) -> Option<Notice> {
        let tally = self.window.rolled().with_slow(self.slow_in_flight, &self.policy);
        let mut reason = self.sustained.evaluate(now, &self.policy, &tally, self.streak.failures);
        // Parents use only the fixed conditions, because only those can identify a child to blame.
        if !self.is_parent && self.baseline.as_ref().is_some_and(|baseline| baseline.is_known()) {
            reason = unusual.or(reason.filter(|reason| !reason.is_of_failures()));
        }
        let is_unusual = matches!(reason, Some(Reason::Unusual { .. }));
        reason = self.relax(now, reason).map(|reason| self.with_deferral(now, reason));
        // Tolerated failures are real, so adaptive detection must not learn them as a false trip at the next close.
        if let Some(baseline) = self.baseline.as_mut().filter(|_| is_unusual && reason.is_none()) {
            baseline.confirm_trip();
        }
        if let State::MetricsOnly { is_notified, .. } = &mut self.state {
            let was_notified = std::mem::replace(is_notified, reason.is_some());
            return reason.filter(|_| !was_notified).map(Notice::Exceeded);
        }
        if self.is_parent {
            self.would_trip = reason.map(Box::new);
            return None;
        }
        self.trip(now, reason?, rng)
    }

    /// Returns a condition that holds and that degraded mode does not relax.
    fn other_condition(&mut self, now: MonoTime) -> Option<Reason> {
        let tally = self.window.rolled().with_slow(self.slow_in_flight, &self.policy);
        self.sustained.evaluate_others(now, &self.policy, &tally)
    }

    fn is_slow(&self, failure: Sample) -> bool {
        latest_failures::is_slow(failure, self.before.misses.latency.median)
    }

    fn settle_probe(&mut self, now: MonoTime, call: Classified, rng: &mut dyn Rng) -> Settled {
        let State::HalfOpen { probes, fastest, answered, blame, .. } = &mut self.state else {
            return Settled::quietly(Disposition::Nowhere);
        };
        let (sample, if_failed) = match call {
            Classified::Counts(sample) => (sample, Reason::ProbeFailed),
            Classified::Vanished(lineage) => (Sample::lease_over(lineage), Reason::ProbeLeaseOver),
            Classified::Answered => {
                *answered += 1;
                let notice = if self.has_enough_answers(now) { self.recover_after_probes(now, rng) } else { None };
                return Settled { fate: Disposition::Answered, notice };
            }
            Classified::Nowhere => return Settled::quietly(Disposition::Nowhere),
        };
        if sample.is_failure() && blame.excuses(sample.lineage) {
            return Settled::quietly(Disposition::Nowhere);
        }
        if let Some(took) = sample.duration().filter(|_| !sample.is_failure()) {
            *fastest = Some(fastest.map_or(took, |fastest| fastest.min(took)));
        }
        probes.add(sample);
        let counts = *probes.counts();
        let (over, against) = match self.policy.half_open.verdict {
            Verdict::Successes(k) => (counts.total >= k, sample.is_failure().then_some(if_failed)),
            Verdict::Permits(n) if counts.total >= n => {
                (true, conditions::first_of(&self.policy, Subset::Probes, probes, 0))
            }
            Verdict::Permits(_) => (false, None),
        };
        self.probed.record(!sample.is_failure());
        self.note_probe(now, sample);
        let over = over || self.may_degrade() && self.probed.successes() >= self.successes_needed();
        let notice = match against {
            Some(reason) => self.fail_probes(now, reason, rng),
            None if over || self.has_enough_answers(now) => self.recover_after_probes(now, rng),
            None => None,
        };
        Settled { fate: Disposition::Probe(sample), notice }
    }

    /// Whether enough probes were answered and none failed. Ignored answers, such as a 404, count here, but only after
    /// a wait, because answers that count as successes or failures may still arrive.
    fn has_enough_answers(&self, now: MonoTime) -> bool {
        let State::HalfOpen { probes, answered, .. } = &self.state else { return false };
        let enough = probes.counts().total + answered >= self.policy.half_open.verdict.probes();
        enough && now.since(self.since) >= ANSWERS_DECIDE_AFTER && self.all_went_well()
    }

    fn free_permits(&self, probes_in_flight: u64, probes: &Tally) -> u64 {
        self.policy.half_open.verdict.probes().saturating_sub(probes_in_flight + probes.counts().total)
    }

    fn refusal(&self, now: MonoTime, reason: Reason) -> Refusal {
        let retry_after = self.rejects_until(now).map(|until| until.since(now));
        Refusal { state: self.state.kind(), reason, retry_after }
    }
}

/// How long HalfOpen waits before ignored answers decide it. After ten seconds of nothing else, counted answers are
/// unlikely to come.
const ANSWERS_DECIDE_AFTER: Duration = Duration::from_secs(10);

impl Settled {
    /// An unrecorded outcome counts as dropped, unless it would not have been counted anyway.
    fn uncounted(call: Classified) -> Self {
        Self::quietly(match call {
            Classified::Counts(_) => Disposition::Dropped,
            Classified::Answered | Classified::Nowhere | Classified::Vanished(_) => Disposition::Nowhere,
        })
    }

    pub fn quietly(fate: Disposition) -> Self {
        Self { fate, notice: None }
    }
}
