//! The breaker of one service: a value that is asked before a call and told afterwards.
//!
//! Asking has two halves, because a call needs a grant from the breakers of a whole path or from none:
//! [`Breaker::admission`] answers without changing anything, [`Breaker::grant`] then reserves. Telling is one:
//! [`Breaker::settle`]. Every grant carries the generation of the state it was given in; what comes back with an older
//! one is not counted (resilience4j, Polly and Sentinel let late outcomes of Closed decide HalfOpen). Permits in HalfOpen
//! are reserved at the grant and given back by exactly one settlement, so their number never rises above the limit.
//! Open lasts from its transition, and nothing but time ends it. Reading never changes anything.
//!
//! **Invariant:** `generation` changes with every change of state and with nothing else.

pub mod backoff;
mod change;
pub mod conditions;
mod in_ramp;
pub mod notice;
mod read;
pub mod snapshot;
pub mod state;
pub mod usual;

use std::sync::Arc;
use std::time::Duration;

use rand_core::Rng;

use super::calls::contribution::Contribution;
use super::calls::counts::{Classified, Sample, Streak, Tally};
use super::calls::demand::Demand;
use super::calls::window::Window;
use super::guards::Guards;
use super::policy::{Policy, Rate, Verdict};
use super::reason::Reason;
use super::recovery::ramp::CallLimits;
use super::time::MonoTime;
use backoff::Backoff;
use conditions::{Subset, Sustained};
use notice::Notice;
use state::{Hold, State, StateKind};
use usual::Usual;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Breaker {
    policy: Arc<Policy>,
    state: State,
    generation: u32,
    since: MonoTime,
    /// Why it is in this state; `None` until the first transition.
    reason: Option<Reason>,
    window: Window,
    streak: Streak,
    pub sustained: Sustained,
    /// What is usual, where the policy judges by that.
    pub usual: Option<Box<Usual>>,
    /// Who deploys it, and until when.
    pub deploy: Option<Box<Hold>>,
    backoff: Backoff,
    /// Since when not all calls go, by its own doing or by the cluster's.
    away_since: Option<MonoTime>,
    /// What is known of its coming back, while it is probed.
    pub back: Comeback,
    /// How long the faster ones of its calls took before it was opened; nothing if that is not known.
    pub took_before: Duration,
    /// Calls wanted while they may be refused.
    pub demand: Demand,
    /// The number of the last call let go in a ramp.
    ramped: u32,
    /// What is owed to enforcement: a refusal is enforced whenever this passes a whole.
    enforce_debt: u32,
    /// Whether it counts the calls of services below it. One of those that fails must not open it for the others, so a parent
    /// does not trip by itself: whoever knows the services below looks at `would_trip` after each call and deadline, and then says
    /// [`Breaker::trip_for`], or clears `holding`.
    pub is_parent: bool,
    /// Why it would trip, if it is not one service below that is to blame.
    pub would_trip: Option<Box<Reason>>,
}

/// The receipt for one permitted call: by what it was let through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// By the state of this generation.
    State(u32),
    /// The same, for a probe that takes longer than its lease: another one may have its place.
    Overdue(u32),
    /// By a ramp, under a number that no other call of its breaker has.
    Ramped(u32),
    /// As a probe of an opening, under a number that no other probe of this agent's life has.
    Probe(u32),
    /// By nothing: the state refuses, and that is not enforced. It counts nowhere.
    Unenforced,
}

/// What is known of a service that comes back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Comeback {
    /// What the fastest good probe took.
    pub usual: Duration,
    /// Calls per 1,000 s that all want who come back together.
    pub demand: u64,
    pub guards: Guards,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Allowed,
    /// The state refused, but the policy is enforced for part of the calls only.
    WouldRefuse,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub state: StateKind,
    pub reason: Reason,
    /// How long until calls may be tried again, where that is a matter of time.
    pub retry_after: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settled {
    pub fate: Fate,
    pub notice: Option<Notice>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    InWindow(Sample),
    Probe(Sample),
    /// It counts in no window, but the service was there to answer.
    Answered,
    /// It counts nowhere, as it should: cancelled, not enforced, or of a disabled breaker.
    Nowhere,
    /// It was dropped: its permit is of an earlier state, or it has none and the state takes none without.
    Dropped,
}

impl Breaker {
    pub fn new(policy: Arc<Policy>, now: MonoTime) -> Self {
        Self {
            state: State::Closed,
            generation: 0,
            since: now,
            reason: None,
            window: Window::new(policy.window, policy.conditions.kinds.len()),
            streak: Streak::default(),
            sustained: Sustained::default(),
            usual: policy.detection.map(|_| Box::default()),
            deploy: None,
            backoff: Backoff::default(),
            away_since: None,
            back: Comeback::default(),
            took_before: Duration::ZERO,
            demand: Demand::default(),
            ramped: 0,
            enforce_debt: 0,
            is_parent: false,
            would_trip: None,
            policy,
        }
    }

    /// Judges by this policy from now on, in the state it is in. Whether its window begins anew, because it has another shape or counts
    /// other kinds of failure.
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
        self.usual = policy.detection.map(|_| self.usual.take().unwrap_or_default());
        begins_anew
    }

    /// A closed one of the same policy, that trips by itself.
    pub fn beside(&self, now: MonoTime) -> Self {
        Self::new(Arc::clone(&self.policy), now)
    }

    /// The same with the calls that this one has counted.
    pub fn split(&self, now: MonoTime) -> Self {
        match self.state {
            State::Closed => Self { is_parent: false, ..self.clone() },
            _ => self.beside(now),
        }
    }

    /// Whether a call at `now` would be let through by the state. Changes nothing.
    pub fn admission(&self, now: MonoTime) -> Result<(), Refusal> {
        match &self.state {
            State::Closed | State::Disabled(_) | State::MetricsOnly { .. } => Ok(()),
            State::Open { until } | State::Together { open_until: Some(until) } if now >= *until => Ok(()),
            State::Together { open_until: None } => Ok(()),
            State::HalfOpen { out, probes, .. } if self.free_permits(*out, probes) > 0 => Ok(()),
            State::HalfOpen { out, .. } => Err(self.refusal(now, Reason::ProbesOut { out: *out })),
            State::Ramping(ramp) => ramp.admits(self.demand.rate(now)).map_err(|reason| self.refusal(now, reason)),
            State::Open { .. } | State::Together { .. } | State::ForcedOpen(_) => {
                Err(self.refusal(now, self.reason.clone().unwrap_or(Reason::Operator(None))))
            }
        }
    }

    /// Whether the next refusal would be enforced. Changes nothing.
    pub fn would_enforce(&self) -> bool {
        self.enforce_debt + self.policy.enforce.ppm() >= Rate::ALL.ppm()
    }

    /// Decides about one refusal: whether it is enforced. Of n refusals exactly floor(n x share) are.
    pub fn enforce(&mut self) -> bool {
        let enforced = self.would_enforce();
        self.enforce_debt += self.policy.enforce.ppm();
        if enforced {
            self.enforce_debt -= Rate::ALL.ppm();
        }
        enforced
    }

    /// Reserves for a call that [`Breaker::admission`] lets through. In an Open that is over, this begins HalfOpen.
    pub fn grant(&mut self, now: MonoTime, limits: CallLimits) -> (Grant, Option<Notice>) {
        if let State::Ramping(ramp) = &mut self.state {
            self.ramped = self.ramped.wrapping_add(1);
            ramp.granted(now, self.ramped.into(), limits);
            return (Grant::Ramped(self.ramped), None);
        }
        let notice = matches!(self.state, State::Open { until } if now >= until).then(|| self.half_open(now));
        if let State::HalfOpen { out, .. } = &mut self.state {
            *out += 1;
        }
        (Grant::State(self.generation), notice.flatten())
    }

    /// Takes in how a permitted call went.
    pub fn settle(&mut self, now: MonoTime, grant: Grant, call: Classified, rng: &mut dyn Rng) -> Settled {
        if matches!(call, Classified::Vanished(_)) && grant != Grant::State(self.generation) {
            return Settled::quietly(Fate::Nowhere);
        }
        let generation = match grant {
            Grant::Unenforced => return Settled::quietly(Fate::Nowhere),
            Grant::Ramped(number) => return self.settle_ramped(now, number, call, rng),
            Grant::Probe(_) => return Settled::uncounted(call),
            Grant::State(generation) | Grant::Overdue(generation) => generation,
        };
        if generation != self.generation {
            return Settled::uncounted(call);
        }
        match &mut self.state {
            State::HalfOpen { out, overdue, .. } => {
                *(if grant == Grant::State(generation) { out } else { overdue }) -= 1;
                self.settle_probe(now, call, rng)
            }
            State::Closed | State::MetricsOnly { .. } => self.settle_in_window(now, call, rng),
            State::Open { .. } | State::Together { .. } | State::Ramping(_) => Settled::quietly(Fate::Nowhere),
            State::ForcedOpen(_) | State::Disabled(_) => Settled::quietly(Fate::Nowhere),
        }
    }

    /// Takes in how a call went that was made without asking.
    pub fn settle_unasked(&mut self, now: MonoTime, call: Classified, rng: &mut dyn Rng) -> Settled {
        match self.state {
            State::Closed | State::MetricsOnly { .. } => self.settle_in_window(now, call, rng),
            State::Open { .. } | State::HalfOpen { .. } | State::Together { .. } => Settled::uncounted(call),
            State::Ramping(_) | State::ForcedOpen(_) | State::Disabled(_) => Settled::uncounted(call),
        }
    }

    /// The lease of a permit ran out whose caller is still there. A probe goes on, and another one may have its place. Returns
    /// the receipt that the call has from now on.
    pub fn make_room(&mut self, grant: Grant) -> Grant {
        match &mut self.state {
            State::HalfOpen { out, overdue, .. } if grant == Grant::State(self.generation) => {
                *out -= 1;
                *overdue += 1;
                Grant::Overdue(self.generation)
            }
            _ => grant,
        }
    }

    /// Nobody will report this call. HalfOpen waits for one that has outlived its lease.
    pub fn give_back(&mut self, grant: Grant) {
        if let State::HalfOpen { overdue, .. } = &mut self.state {
            *overdue -= u64::from(grant == Grant::Overdue(self.generation));
        }
    }

    /// Takes away the outcomes that came through a child.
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
            Classified::Answered => return Settled::quietly(Fate::Answered),
            Classified::Nowhere | Classified::Vanished(_) => return Settled::quietly(Fate::Nowhere),
        };
        let begun = || now.before(sample.duration().unwrap_or_default());
        let told = matches!(self.state, State::MetricsOnly { is_told: true, .. });
        if told || !self.sustained.is_idle() {
            // A condition that time alone has ended starts anew with this outcome. None can be due to trip, or its deadline
            // would have come first.
            self.window.roll(now);
            let row = self.row(begun());
            let reason = self.sustained.look(now, &self.policy, self.window.rolled(), row);
            if let (State::MetricsOnly { is_told, .. }, None) = (&mut self.state, reason) {
                *is_told = false;
            }
        }
        self.window.record(now, sample);
        if sample.is_in_row() {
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
            .usual
            .as_mut()
            .zip(self.policy.detection)
            .and_then(|(usual, sensitivity)| usual.note(now, sample.span(), sensitivity, is_deployed));
        Settled { fate: Fate::InWindow(sample), notice: self.look(now, unusual, rng) }
    }

    /// Asks the conditions, and does what follows.
    fn look(&mut self, now: MonoTime, unusual: Option<Reason>, rng: &mut dyn Rng) -> Option<Notice> {
        let mut reason = self.sustained.look(now, &self.policy, self.window.rolled(), self.streak.failures);
        // Which service below is to blame can only be asked of the conditions.
        if !self.is_parent && self.usual.as_ref().is_some_and(|usual| usual.is_known()) {
            reason = unusual.or(reason.filter(|reason| !reason.is_of_failures()));
        }
        if let State::MetricsOnly { is_told, .. } = &mut self.state {
            let was_told = std::mem::replace(is_told, reason.is_some());
            return reason.filter(|_| !was_told).map(Notice::Exceeded);
        }
        if self.is_parent {
            self.would_trip = reason.map(Box::new);
            return None;
        }
        self.trip(now, reason?, rng)
    }

    fn settle_probe(&mut self, now: MonoTime, call: Classified, rng: &mut dyn Rng) -> Settled {
        let State::HalfOpen { probes, fastest, answered, blame, .. } = &mut self.state else {
            return Settled::quietly(Fate::Nowhere);
        };
        let (sample, if_failed) = match call {
            Classified::Counts(sample) => (sample, Reason::ProbeFailed),
            Classified::Vanished(lineage) => (Sample::lease_over(lineage), Reason::ProbeLeaseOver),
            Classified::Answered => {
                *answered += 1;
                let notice = if self.is_there(now) { self.come_through(now, rng) } else { None };
                return Settled { fate: Fate::Answered, notice };
            }
            Classified::Nowhere => return Settled::quietly(Fate::Nowhere),
        };
        if sample.is_failure() && blame.excuses(sample.lineage) {
            return Settled::quietly(Fate::Nowhere);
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
        let notice = match against {
            Some(reason) => self.trip(now, reason, rng),
            None if over || self.is_there(now) => self.come_through(now, rng),
            None => None,
        };
        Settled { fate: Fate::Probe(sample), notice }
    }

    /// Whether as many probes as are wanted were answered and none failed, though some answers count nowhere. These are no
    /// verdict while better ones may come.
    fn is_there(&self, now: MonoTime) -> bool {
        let State::HalfOpen { probes, answered, .. } = &self.state else { return false };
        let enough = probes.counts().total + answered >= self.policy.half_open.verdict.probes();
        enough && now.since(self.since) >= ANSWERS_DECIDE_AFTER && self.all_went_well()
    }

    fn free_permits(&self, out: u64, probes: &Tally) -> u64 {
        self.policy.half_open.verdict.probes().saturating_sub(out + probes.counts().total)
    }

    fn refusal(&self, now: MonoTime, reason: Reason) -> Refusal {
        let retry_after = self.state.refuses_until().map(|until| until.since(now));
        Refusal { state: self.state.kind(), reason, retry_after }
    }
}

/// So long answers that count nowhere are no verdict of HalfOpen: a service that answers nothing else for ten seconds has
/// nothing better to say.
const ANSWERS_DECIDE_AFTER: Duration = Duration::from_secs(10);

impl Settled {
    /// What is not taken in is dropped, unless it would have counted nowhere anyhow.
    fn uncounted(call: Classified) -> Self {
        Self::quietly(match call {
            Classified::Counts(_) => Fate::Dropped,
            Classified::Answered | Classified::Nowhere | Classified::Vanished(_) => Fate::Nowhere,
        })
    }

    pub fn quietly(fate: Fate) -> Self {
        Self { fate, notice: None }
    }
}
