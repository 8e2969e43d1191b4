//! One service's instances in this process: their calls in flight and failures, and each step of a choice.

#[cfg(any(feature = "_internal", feature = "balance"))]
mod addresses;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use foldhash::HashMap;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::time::Instant;

use super::CHOICE_INTERVAL;
use super::failures::RecentFailures;
use super::name::{Name, Names};
use super::notes::Notes;
use super::pick::{Candidate, Order, Shuffle, better_of_two, first_usable, happens};
use super::reports::Unsent;
use super::weights::{Guidance, Link, WeightFeed};
use crate::wire::instances::Weights;
use crate::wire::waiting::WaitMessage;
use crate::wire::{CallReport, Outcome, micros};

/// What one call may choose from.
pub struct Offer<'i, S> {
    /// The caller's list.
    pub instances: &'i [S],
    /// What its order means.
    pub order: Order,
    /// The same number for a call and its retries.
    pub caller: u64,
}

/// Omits the list, because its entries can have secrets.
impl<S> fmt::Debug for Offer<'_, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Offer").field("order", &self.order).field("caller", &self.caller).finish_non_exhaustive()
    }
}

/// What a choice has done so far.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(crate) has_awaited_weights: bool,
    /// The instances that have rejected it.
    pub(crate) skipped: BTreeSet<Name>,
    /// Whether it takes an instance without weight, to get its rejection.
    pub(crate) needs_rejection: bool,
}

/// The next step of a choice.
#[derive(Debug)]
pub(crate) enum Next {
    AwaitWeights,
    /// The service's permit covers every instance, so the pick can follow any wait for it.
    AcquireForService,
    /// The call counts as in flight, and needs a permit.
    Acquire(Picked),
    /// The call has started, on the service's permit.
    Run(Picked),
    NoInstance,
}

#[derive(Debug)]
pub(crate) struct Picked {
    pub(crate) index: usize,
    pub(crate) name: Name,
    /// Whether it needs the permit of its own breaker.
    pub(crate) is_guarded: bool,
    /// Whether an ordered list has left it. Only an answer brings its calls back, so this one is never late.
    pub(crate) is_trial: bool,
    is_tracked: bool,
    weights_version: u64,
    caller: u64,
    offered: usize,
    /// When the call started, and its serial number.
    started: Option<(Instant, u64)>,
}

#[derive(Debug, Default)]
struct Instance {
    in_flight: u32,
    /// Those in a row.
    failures: u32,
    next_trial: Option<Instant>,
    is_idle: bool,
}

impl Instance {
    fn record_failure(&mut self, now: Instant) {
        self.failures = self.failures.saturating_add(1);
        self.next_trial = (self.failures >= FAILING_AFTER).then(|| now + TRIAL_INTERVAL);
    }
}

#[derive(Debug)]
pub(crate) struct Table {
    feed: WeightFeed,
    names: Names,
    instances: HashMap<Name, Instance>,
    next_sweep: Instant,
    failures: RecentFailures,
    /// The calls in flight that are not overdue, in the order of their starts.
    on_time: BTreeMap<u64, (Instant, Name)>,
    /// The calls that were on time when they stopped waiting for their instance.
    untimed: BTreeSet<u64>,
    calls: u64,
    unsent: Unsent,
    notes: Notes,
    /// Whether the background task's timer runs for this service.
    is_watched: bool,
    reported_at: Instant,
    is_urgent: bool,
    order: Shuffle,
    rng: StdRng,
}

impl Table {
    pub(super) fn new(now: Instant, link: Link, seed: u64) -> Self {
        let mut feed = WeightFeed::default();
        feed.set_link(link);
        Self {
            feed,
            names: Names::default(),
            instances: HashMap::default(),
            next_sweep: now + SWEEP_INTERVAL,
            failures: RecentFailures::default(),
            on_time: BTreeMap::new(),
            untimed: BTreeSet::new(),
            calls: 0,
            unsent: Unsent::default(),
            notes: Notes::default(),
            is_watched: false,
            reported_at: now,
            is_urgent: false,
            order: Shuffle::default(),
            rng: StdRng::seed_from_u64(seed),
        }
    }

    /// Advances a choice, which may already have the service's permit.
    pub(crate) fn choose<S: AsRef<str>>(
        &mut self,
        now: Instant,
        offer: &Offer<'_, S>,
        progress: &Progress,
        has_permit: bool,
    ) -> Next {
        self.is_urgent |= self.feed.offer(now, offer.instances.len());
        if !progress.has_awaited_weights && self.feed.is_worth_awaiting(now) {
            return Next::AwaitWeights;
        } else if !has_permit && !self.feed.guards_any() {
            return Next::AcquireForService;
        }
        self.forget_idle(now);
        // A retry has already lost one attempt.
        let may_test = offer.order == Order::Any
            && progress.skipped.is_empty()
            && self.failures.to_avoid(now, offer.caller).next().is_none();
        let tested = may_test.then(|| self.take_test(now, offer.instances, false)).flatten();
        let Some(index) = tested.or_else(|| self.pick(now, offer, progress)) else { return Next::NoInstance };
        let mut picked = self.take(now, offer, index);
        if picked.is_guarded || !has_permit {
            return Next::Acquire(picked);
        }
        self.start(now, &mut picked);
        Next::Run(picked)
    }

    /// Picks a healthy instance for a second attempt, unless the healthy ones are full.
    pub(super) fn choose_other<S: AsRef<str>>(
        &mut self,
        now: Instant,
        offer: &Offer<'_, S>,
        first: &Picked,
    ) -> Option<Picked> {
        let Self { feed, names, instances, order, rng, .. } = self;
        if happens(feed.spread(), rng) {
            return None;
        }
        let at = |index: usize| {
            names.at(offer.instances, index, |name| {
                match candidate(now, feed, offer.order, name, instances.get(name)) {
                    of if of.is_failing || *name == first.name => Candidate { weight: 0.0, ..of },
                    of => of,
                }
            })
        };
        let index = match offer.order {
            Order::Any => better_of_two(order.restart(offer.instances.len()), false, at, rng),
            Order::Preference => first_usable((0..offer.instances.len()).map(at), rng),
        }?;
        Some(self.take(now, offer, index))
    }

    fn take<S: AsRef<str>>(&mut self, now: Instant, offer: &Offer<'_, S>, index: usize) -> Picked {
        let name = self.names.at(offer.instances, index, Name::clone);
        let (is_guarded, is_tracked) = (self.feed.of(&name).is_guarded, self.enter(now, &name));
        let (weights_version, offered, caller) = (self.feed.version, offer.instances.len(), offer.caller);
        let is_trial = offer.order == Order::Preference
            && candidate(now, &self.feed, offer.order, &name, self.instances.get(&name)).is_failing;
        Picked { index, name, is_guarded, is_trial, is_tracked, weights_version, caller, offered, started: None }
    }

    fn pick<S: AsRef<str>>(&mut self, now: Instant, offer: &Offer<'_, S>, progress: &Progress) -> Option<usize> {
        let Self { feed, names, instances, failures, order, rng, .. } = self;
        let len = offer.instances.len();
        let weigh = |name: &Name| candidate(now, feed, offer.order, name, instances.get(name));
        let mut at = |index: usize, avoided: &[&Name]| {
            names.at(offer.instances, index, |name| match weigh(name) {
                of if avoided.contains(&name) || progress.skipped.contains(name) => Candidate { weight: 0.0, ..of },
                of if progress.needs_rejection => Candidate { weight: of.weight.max(LAST_RESORT), ..of },
                of => of,
            })
        };
        if offer.order == Order::Preference {
            return first_usable((0..len).map(|index| at(index, &[])), rng);
        }
        // Avoiding a failed instance would overload the healthy ones too.
        let is_spread = happens(feed.spread(), rng);
        let mut avoided = Vec::new();
        for failed in failures.to_avoid(now, offer.caller) {
            let least = (weigh(failed).weight / 4.0).max(LAST_RESORT);
            avoided.push(failed);
            if is_spread || (0..len).all(|index| at(index, &avoided).weight < least) {
                avoided.pop();
            }
        }
        better_of_two(order.restart(len), is_spread, |index| at(index, &avoided), rng)
    }

    /// Begins a test that the agent asks for, and returns the index of its instance. Only a caller that keeps its
    /// connections needs tests of instances that are not out.
    pub(crate) fn take_test<S: AsRef<str>>(
        &mut self,
        now: Instant,
        list: &[S],
        includes_suspects: bool,
    ) -> Option<usize> {
        let Self { feed, names, notes, .. } = self;
        let is_allowed = |name: &&String| {
            let is_out = feed.of(name).is_out;
            (is_out || includes_suspects) && notes.may_test(now, name, is_out)
        };
        let find = |due: &String| (0..list.len()).find(|index| names.at(list, *index, |name| **name == **due));
        let index = feed.to_test().iter().filter(is_allowed).find_map(find)?;
        notes.add_test(now, names.at(list, index, Name::clone));
        self.is_urgent = true;
        Some(index)
    }

    /// Counts a call as in flight, unless the table is full.
    fn enter(&mut self, now: Instant, name: &Name) -> bool {
        let has_room = self.instances.len() < INSTANCES_MAX || self.instances.contains_key(name);
        if has_room {
            let instance = self.instances.entry(Name::clone(name)).or_default();
            (instance.in_flight, instance.is_idle) = (instance.in_flight + 1, false);
            instance.next_trial = instance.next_trial.map(|_| now + TRIAL_INTERVAL);
        }
        has_room
    }

    fn forget_idle(&mut self, now: Instant) {
        if now >= self.next_sweep {
            self.next_sweep = now + SWEEP_INTERVAL;
            self.names.clear();
            self.instances.retain(|_, of| of.in_flight > 0 || !std::mem::replace(&mut of.is_idle, true));
            self.failures.forget_old(now);
        }
    }

    /// Returns whether the weights behind a pick still hold.
    pub(super) fn is_current(&mut self, now: Instant, picked: &Picked) -> bool {
        self.feed.expire(now);
        picked.weights_version == self.feed.version
    }

    pub(super) fn start(&mut self, now: Instant, picked: &mut Picked) {
        self.calls += 1;
        picked.started = Some((now, self.calls));
        self.on_time.insert(self.calls, (now, Name::clone(&picked.name)));
        self.failures.record_start(picked.caller);
        self.watch();
    }

    #[cfg(feature = "balance")]
    pub(super) fn stop_timing(&mut self, picked: &Picked) {
        self.untimed.extend(picked.started.map(|(_, number)| number).filter(|it| self.on_time.remove(it).is_some()));
    }

    /// Records an outcome. The first one ends the call's time in flight.
    pub(super) fn record(&mut self, now: Instant, picked: &Picked, call: &CallReport, is_first: bool) {
        let mut untracked = Instance { in_flight: 1, ..Instance::default() };
        let instance = self.instances.get_mut(&picked.name).filter(|_| picked.is_tracked).unwrap_or(&mut untracked);
        instance.in_flight -= u32::from(is_first);
        let Some((began, number)) = picked.started else { return };
        let was_overdue = is_first && self.on_time.remove(&number).is_none() && !self.untimed.remove(&number);
        match call.outcome {
            Outcome::Cancelled => return,
            // That is how an outer timeout ends a call.
            Outcome::Abandoned => return self.failures.avoid(now, &picked.name, picked.caller),
            Outcome::Success | Outcome::Ignored => {
                (instance.failures, instance.next_trial) = (0, None);
                self.failures.record_answer();
            }
            Outcome::Failure | Outcome::Timeout | Outcome::Throttled => {
                instance.record_failure(now);
                self.failures.avoid(now, &picked.name, picked.caller);
                self.failures.record_failure(now, &picked.name, picked.offered);
                self.is_urgent = true;
            }
        }
        if self.feed.link == Link::WithWeights {
            let duration_us = call.duration_us.or_else(|| Some(micros(now - began)));
            self.unsent.add(&picked.name, was_overdue, Some(CallReport { duration_us, ..call.clone() }));
            // A policy may count an ignored kind as a failure, and a failure must precede the service's report.
            self.is_urgent |= call.outcome == Outcome::Ignored && call.kind.is_some() || self.unsent.is_filling();
            self.watch();
        }
    }

    /// Counts a call against its instance, because a later attempt has answered first.
    pub(super) fn record_overtaken(&mut self, now: Instant, picked: &Picked) {
        let was_on_time = picked.started.is_some_and(|(_, number)| self.on_time.remove(&number).is_some());
        if was_on_time && self.feed.link == Link::WithWeights {
            self.unsent.add(&picked.name, false, None);
        }
        if let Some(instance) = self.instances.get_mut(&picked.name).filter(|_| self.feed.current.is_none()) {
            instance.record_failure(now);
        }
        self.record_loser(now, picked);
    }

    /// Ends an attempt that is no longer needed. The agent hears of it only if it was overdue.
    pub(super) fn record_loser(&mut self, now: Instant, picked: &Picked) {
        let overdue = picked.started.filter(|(_, number)| !self.on_time.contains_key(number));
        let call = CallReport::of(Outcome::Cancelled);
        self.record(now, picked, &call, true);
        if let Some((began, _)) = overdue.filter(|_| self.feed.link == Link::WithWeights) {
            self.unsent.add(&picked.name, true, Some(call.took(now - began)));
            self.watch();
        }
    }

    /// Returns whether a failure of the service was just recorded for an instance that has an alternative.
    pub(crate) fn take_confined_failure(&mut self, now: Instant) -> bool {
        self.failures.take_confined(now)
    }

    pub(crate) fn record_late_weights(&mut self, now: Instant) {
        self.feed.late_at = Some(now);
    }

    pub(super) fn set_link(&mut self, link: Link) {
        self.feed.set_link(link);
        (self.unsent, self.notes, self.is_urgent) = (Unsent::default(), Notes::default(), true);
    }

    pub(super) fn receive(&mut self, weights: Weights) {
        self.feed.receive(weights);
        self.watch();
    }

    fn watch(&mut self) {
        self.is_urgent |= !std::mem::replace(&mut self.is_watched, true);
    }

    pub(super) fn take_urgency(&mut self) -> bool {
        std::mem::take(&mut self.is_urgent) && self.feed.link == Link::WithWeights
    }

    /// Returns what is unsent, and whether more is likely to follow.
    pub(super) fn take_reports(&mut self, now: Instant, service: &str) -> (Vec<WaitMessage>, bool) {
        if self.feed.link != Link::WithWeights {
            return (Vec::new(), false);
        }
        let slow_after = self.feed.current.as_ref().and_then(|current| current.slow_after);
        while let Some(oldest) = self.on_time.first_entry()
            && slow_after.is_some_and(|limit| now - oldest.get().0 >= limit)
        {
            self.unsent.add(&oldest.remove().1, false, None);
        }
        let reports = self.unsent.take(service, self.feed.take_offer(now));
        if !reports.is_empty() {
            self.reported_at = now;
        }
        self.is_watched = now - self.reported_at < CHOICE_INTERVAL || slow_after.is_some() && !self.on_time.is_empty();
        (self.notes.take(service).chain(reports.into_iter().map(WaitMessage::Choice)).collect(), self.is_watched)
    }
}

/// An instance that is out is the last resort, except in an ordered list, which makes no tests. Without weights, a run of
/// failures makes it that until its next trial.
fn candidate(now: Instant, feed: &WeightFeed, order: Order, name: &str, own: Option<&Instance>) -> Candidate {
    let (Guidance { weight, is_failing, is_out, .. }, in_flight) = (feed.of(name), own.map_or(0, |own| own.in_flight));
    let awaits_trial = feed.current.is_none() && own.and_then(|own| own.next_trial).is_some_and(|at| now < at);
    if awaits_trial || is_out && order == Order::Any {
        return Candidate { weight: weight.min(LAST_RESORT), is_failing: true, in_flight };
    }
    Candidate { weight, is_failing, in_flight }
}

const FAILING_AFTER: u32 = 5;
const TRIAL_INTERVAL: Duration = Duration::from_secs(5);
const LAST_RESORT: f64 = 1e-12;

/// The second sweep forgets an idle instance.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// Further instances are chosen without a state.
const INSTANCES_MAX: usize = 10_000;
