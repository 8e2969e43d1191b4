//! The health state of each instance. It decides what operators are told, and which instances get only test calls. A
//! *run* is the bad calls to an instance since its latest answer (`run`).
//!
//! | state | begins when | ends when |
//! |---|---|---|
//! | suspect | a call is bad, or the weight is low | the instance answers, and its weight has returned |
//! | outlier | a fault explains the low weight, or the run is beyond chance | the same |
//! | out | such a run has had no answer for ten seconds | the instance answers |
//!
//! The evidence behind a weight decays, and a caller that closes its connection after one failure adds no further
//! evidence. So the agent asks for a *test*: one real call to the instance. Hosts tell each other of their calls to an
//! outlier, so one test serves all hosts.
//!
//! No instance is out while its siblings fail or hang too, or are full, or while the service's breaker is not closed.
//! Its weight then decides again.
//!
//! Only an instance that gets a call can be found. With `balance`, a quiet process tries a new one about once a minute.
//! An instance that fails only some calls is then named only at times, because one good test clears it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::blame::{Process, Processes};
use super::evidence::{Counts, Instance, LISTED_MAX};
use super::lookups::{Answer, Lookups, Unlisted};
use super::record::{HUNG_AFTER, Observation, SILENCE_MAX};
use super::run::{CLOCK_ERROR, LatestCall, LatestCalls, Run, RunReport};
use super::weight::Weight;
use crate::name::HostId;
use crate::outage::kind_of;
use crate::outcome::Call;
use crate::time::MonoTime;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    #[default]
    Healthy,
    Suspect,
    Outlier,
    Out,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Health {
    /// The instances that are not healthy.
    troubles: BTreeMap<Instance, Trouble>,
    processes: Processes,
    pub(super) lookups: Lookups,
    /// The latest answer of each instance, to any host.
    answers: BTreeMap<Instance, MonoTime>,
    /// The number of this host's answers from all instances, the time of the latest answer, and the failures since then
    /// at instances that are not out.
    answered: u64,
    answered_at: MonoTime,
    failures: u32,
    /// When a call to an instance that is not out first became overdue after that answer.
    overdue_at: Option<MonoTime>,
    /// The baseline: a few hundred of this host's calls, without the runs that have not ended.
    usual: Counts,
    reviewed_at: MonoTime,
    unshared: BTreeSet<Instance>,
    shared_at: Option<MonoTime>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Trouble {
    low: Option<LowWeight>,
    run: Option<Run>,
    /// When a bad call was last blamed on the instance, and when one was last attributed to the calling process
    /// instead.
    blamed_at: Option<MonoTime>,
    excused_at: Option<MonoTime>,
}

/// A weight that has been low, and has not fully returned.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct LowWeight {
    pub(super) since: MonoTime,
    pub(super) is_low: bool,
    pub(super) is_fault: bool,
    /// When several bad calls last kept the weight low.
    sick_at: Option<MonoTime>,
}

impl Trouble {
    fn state(&self, now: MonoTime) -> State {
        match (&self.run, self.low) {
            (Some(run), _) if run.shows_breakage(now) => State::Out,
            (Some(Run { is_named: true, .. }), _) | (_, Some(LowWeight { is_fault: true, .. })) => State::Outlier,
            (None, None) => State::Healthy,
            _ => State::Suspect,
        }
    }

    fn is_blamed(&self, now: MonoTime, within: Duration) -> bool {
        self.blamed_at.is_some_and(|at| now.since(at) < within)
    }
}

impl Health {
    pub fn state(&self, instance: &str) -> State {
        self.troubles.get(instance).map_or(State::Healthy, |of| of.state(self.reviewed_at))
    }

    /// Whether the instance is *named*: shown to operators as an outlier.
    pub fn is_named(&self, instance: &str) -> bool {
        self.state(instance) >= State::Outlier && self.unlisted(instance).is_none()
    }

    pub fn names(&self) -> impl Iterator<Item = &Instance> {
        self.troubles.keys().filter(|name| self.is_named(name))
    }

    /// The instances that are out. This includes those that have left DNS, because they may be listed again.
    pub fn out(&self) -> impl Iterator<Item = &Instance> {
        self.troubles.iter().filter(|(_, of)| of.state(self.reviewed_at) == State::Out).map(|(name, _)| name)
    }

    pub fn unlisted(&self, instance: &str) -> Option<Unlisted> {
        self.lookups.unlisted(self.reviewed_at, instance)
    }

    pub fn run(&self, instance: &str) -> Option<&Run> {
        self.troubles.get(instance)?.run.as_ref()
    }

    /// The run that makes an instance an outlier.
    pub fn naming_run(&self, instance: &str) -> Option<&Run> {
        self.run(instance).filter(|run| run.is_named && self.is_named(instance))
    }

    pub fn has_answered_since(&self, instance: &str, since: MonoTime) -> bool {
        self.answers.get(instance).is_some_and(|at| *at > since)
    }

    /// Whether the instances that are not out keep failing or hang, so that one that is out may be the better choice.
    pub fn do_siblings_fail(&self, now: MonoTime) -> bool {
        self.failures > 1 && now.since(self.answered_at) >= SILENT_AFTER
            || self.overdue_at.is_some_and(|at| now.since(at) >= HUNG_AFTER)
    }

    /// Whether the failures of a process say nothing about the instances.
    pub fn is_at_fault(&self, process: Process) -> bool {
        self.processes.is_at_fault(process)
    }

    /// See [`Run::is_test_due`].
    pub fn due_for_test(&self, now: MonoTime, stagger: f64) -> impl Iterator<Item = &Instance> {
        let is_due = move |run: &Run| run.is_test_due(now, stagger, self.answered);
        self.troubles.keys().filter(move |name| self.run(name).is_some_and(is_due) && self.unlisted(name).is_none())
    }

    /// Notes how a call that was just recorded has failed.
    pub fn note_kind(&mut self, instance: &str, call: &Call) {
        if let Some(run) = self.run_mut(instance).filter(|run| run.first_kind.is_none() && run.own.bad() > 0.0) {
            run.first_kind = kind_of(call).map(str::to_owned);
        }
    }

    /// Takes a peer's latest calls.
    pub(super) fn receive(&mut self, now: MonoTime, host: &HostId, calls: LatestCalls) {
        for (name, LatestCall { ago, run }) in calls {
            let at = now.before(ago);
            match run {
                Some(_) if self.has_answered_since(&name, at) => drop(self.unshared.insert(name)),
                Some(report) => self.adopt(name, at, host, report),
                None if self.run(&name).is_some_and(|run| run.latest <= at + CLOCK_ERROR) => {
                    self.take_run(&name);
                    self.answers.insert(name, at);
                }
                None => {}
            }
        }
    }

    /// Returns this host's latest calls to the outliers, if peers should get them.
    pub fn share(&mut self, now: MonoTime) -> Option<LatestCalls> {
        if self.unshared.is_empty() || self.shared_at.is_some_and(|at| now.since(at) < SHARE_PAUSE) {
            return None;
        }
        let names: Vec<_> = std::iter::from_fn(|| self.unshared.pop_first()).take(SHARED_MAX).collect();
        let calls: LatestCalls = names.into_iter().filter_map(|name| self.latest_call(now, name)).collect();
        self.shared_at = Some(now);
        Some(calls).filter(|calls| !calls.is_empty())
    }

    /// Records a DNS answer. `is_called` tells whether this host has called an instance.
    pub(super) fn record_lookup(&mut self, now: MonoTime, answer: Answer<'_>, is_called: impl Fn(&str) -> bool) {
        self.lookups.record(now, answer, self.troubles.keys().map(|name| &**name).filter(|name| !is_called(name)));
        let missing = self.troubles.iter_mut().filter(|(name, _)| answer.lacks(name));
        missing.filter_map(|(_, of)| of.run.as_mut()).for_each(|run| run.miss_test(now));
    }

    pub(super) fn low_weight(&self, instance: &str) -> Option<LowWeight> {
        self.troubles.get(instance)?.low
    }

    /// Whether a recent bad call of this host was blamed on the instance.
    pub(super) fn is_blamed(&self, now: MonoTime, instance: &str) -> bool {
        self.troubles.get(instance).is_some_and(|of| of.is_blamed(now, BLAMED_FOR))
    }

    /// Whether this host's bad calls to the instance should be reported to peers.
    pub(super) fn may_be_blamed(&self, now: MonoTime, instance: &str) -> bool {
        let is_blamed = self.troubles.get(instance).is_some_and(|of| of.is_blamed(now, REMEMBERED_FOR));
        (is_blamed || self.processes.suspects(instance)) && !self.has_excused_calls(now, instance)
    }

    /// Whether the instance's weight includes failures that were the fault of the calling process. The weight then says
    /// nothing about the instance.
    pub(super) fn has_excused_calls(&self, now: MonoTime, instance: &str) -> bool {
        self.troubles.get(instance).and_then(|of| of.excused_at).is_some_and(|at| now.since(at) < REMEMBERED_FOR)
    }

    /// Records identical calls. `counts` omits those that were overdue before. A slow answer extends a run only if it
    /// `shows_fault`.
    pub(super) fn record(
        &mut self,
        now: MonoTime,
        process: Process,
        call @ (name, seen, calls): (&Instance, Observation, u32),
        counts: Counts,
        shows_fault: bool,
    ) {
        let blamed = self.processes.record(now, process, call, counts.good > 0.0);
        let was_out = self.state(name) == State::Out;
        match seen {
            Observation::Answered { .. } if counts.good == 0.0 && shows_fault => {
                self.extend(now, name, counts).is_slow = true;
            }
            Observation::Answered { took, .. } => self.end(now, name, now.before(took.unwrap_or_default()), counts),
            // The calling process is at fault, so another process will test the instance.
            _ if self.processes.is_at_fault(process) => {
                let trouble = self.troubles.entry(Instance::clone(name)).or_default();
                trouble.excused_at = Some(now);
                trouble.run.get_or_insert_with(|| Run::new(now));
            }
            Observation::Failed { was_overdue } => {
                self.failures = self.failures.saturating_add(if was_out { 0 } else { calls });
                let run = self.extend(now, name, counts);
                (run.own, run.is_slow) =
                    (run.own.with_overdue_failed(if was_overdue { calls.into() } else { 0.0 }), false);
            }
            Observation::Overdue | Observation::Overtaken => {
                self.overdue_at = self.overdue_at.or((!was_out).then_some(now));
                self.extend(now, name, counts);
            }
        }
        if matches!(seen, Observation::Answered { .. }) {
            (self.answered, self.failures, self.overdue_at) = (self.answered + u64::from(calls), 0, None);
        }
        self.blame(now, blamed);
    }

    /// Notes that a process begins a test, so that no other process or host makes one too.
    pub(super) fn begin_test(&mut self, now: MonoTime, instance: &str) {
        let answered = self.answered;
        if let Some(run) = self.run_mut(instance) {
            run.begin_test(now, answered);
            if run.is_known_to_peers {
                self.unshared.insert(instance.into());
            }
        }
    }

    pub(super) fn forget(&mut self, instance: &str) {
        self.troubles.remove(instance);
    }

    /// Updates the states, and forgets old entries. `is_reduced` tells whether an instance still has less than the full
    /// weight.
    pub(super) fn review(&mut self, now: MonoTime, is_reduced: impl Fn(&str) -> bool) {
        self.reviewed_at = now;
        let blamed = self.processes.review(now);
        self.blame(now, blamed);
        self.lookups.review(now);
        self.answers.retain(|_, at| now.since(*at) < UNCALLED_AFTER);
        self.troubles.retain(|name, of| {
            of.low.take_if(|_| !is_reduced(name));
            of.run.take_if(|run| now.since(run.called_at()) >= UNCALLED_AFTER);
            if let Some(run) = of.run.as_mut().filter(|run| !run.is_confirmed && run.is_beyond_chance(now)) {
                (run.is_confirmed, run.is_named, run.is_known_to_peers) = (true, true, true);
                self.unshared.insert(Instance::clone(name));
            }
            of.state(now) != State::Healthy
                || of.blamed_at.max(of.excused_at).is_some_and(|at| now.since(at) < REMEMBERED_FOR)
        });
    }

    /// Records a reduced weight, and whether it `is_low` and `is_fault`. The instance's run is then marked as named, so
    /// that the instance remains an outlier after the weight has returned. A run that began after the bad calls behind
    /// the weight is not marked, because it may be chance.
    pub(super) fn weigh(&mut self, now: MonoTime, name: &Instance, weight: &Weight, is_low: bool, is_fault: bool) {
        if !is_low && self.low_weight(name).is_none() {
            return;
        }
        let Trouble { low, run, blamed_at, .. } = self.troubles.entry(Instance::clone(name)).or_default();
        let low = low.get_or_insert(LowWeight { since: now, ..LowWeight::default() });
        (low.is_low, low.is_fault) = (is_low, low.is_fault || is_fault);
        // One call that hangs reduces a weight too.
        if low.is_fault && is_low && (weight.calls.failed > 1.0 || weight.calls.bad() > SILENCE_MAX) {
            low.sick_at = Some(now);
        }
        let is_due = |run: &Run| {
            Some(run.began) <= low.sick_at.min(*blamed_at) && self.answered_at > run.began && !run.is_empty()
        };
        if let Some(run) = run.as_mut().filter(|run| !run.is_named && is_due(run)) {
            (run.is_named, run.is_known_to_peers) = (true, true);
            self.unshared.insert(Instance::clone(name));
        }
    }

    /// Notes that an instance's reduced weight shows no fault.
    pub(super) fn accept_weight(&mut self, instance: &str) {
        self.troubles.get_mut(instance).into_iter().for_each(|of| of.low = None);
    }

    fn run_mut(&mut self, instance: &str) -> Option<&mut Run> {
        self.troubles.get_mut(instance)?.run.as_mut()
    }

    /// Removes an instance's run. Instances that have broken together are often repaired together, so the end of one
    /// run makes the tests of the others due.
    fn take_run(&mut self, instance: &str) -> Option<Run> {
        let (run, now) = (self.troubles.get_mut(instance)?.run.take()?, self.reviewed_at);
        if run.shows_breakage(now) {
            let others = self.troubles.values_mut().filter_map(|of| of.run.as_mut());
            others.filter(|other| other.shows_breakage(now)).for_each(|other| other.is_test_owed = true);
        }
        Some(run)
    }

    fn blame(&mut self, now: MonoTime, instances: Vec<Instance>) {
        for instance in instances {
            let trouble = self.troubles.entry(instance).or_default();
            trouble.blamed_at = Some(now);
            trouble.run.iter_mut().for_each(Run::blame);
        }
    }

    fn extend(&mut self, now: MonoTime, name: &Instance, counts: Counts) -> &mut Run {
        let run = self.troubles.entry(Instance::clone(name)).or_default().run.get_or_insert_with(|| Run::new(now));
        if counts.bad() > 0.0 {
            if run.is_empty() {
                *run = Run::new(now).known_to_peers(run.is_known_to_peers);
            }
            let usually = if counts.failed > 0.0 { self.usual.failed } else { self.usual.slow };
            run.extend(now, counts, usually / self.usual.calls().max(1.0), self.answered_at);
        }
        if run.is_known_to_peers {
            self.unshared.insert(Instance::clone(name));
        }
        run
    }

    /// Ends an instance's run with an answer. Quick failures can overtake the last good calls. An answer to a call that
    /// began before them shows no repair, so a test must follow.
    fn end(&mut self, now: MonoTime, name: &Instance, call_began: MonoTime, counts: Counts) {
        let run = self.take_run(name);
        let ended = run.as_ref().filter(|run| !run.is_named).map(|run| run.own).unwrap_or_default();
        let usual = self.usual + counts + ended;
        (self.usual, self.answered_at) = (usual.times(USUAL_CALLS / usual.calls().max(USUAL_CALLS)), now);
        self.answers.insert(Instance::clone(name), now);
        match run {
            Some(run) if call_began < run.latest + REPORT_DELAY => {
                let kept = Run::new(run.latest).known_to_peers(run.is_known_to_peers);
                self.troubles.entry(Instance::clone(name)).or_default().run = Some(kept);
            }
            Some(run) if run.is_known_to_peers => drop(self.unshared.insert(Instance::clone(name))),
            _ => {}
        }
    }

    /// Merges a peer's run into this host's. An instance that has answered since that run began is not named, because
    /// the peer may have a bad link.
    fn adopt(&mut self, name: Instance, at: MonoTime, host: &HostId, report: RunReport) {
        if self.troubles.len() >= ADOPTED_MAX && !self.troubles.contains_key(&name) {
            return;
        }
        let has_answered = self.has_answered_since(&name, at.before(report.lasted) + HUNG_AFTER);
        let run = self.troubles.entry(name).or_default().run.get_or_insert_with(|| Run::new(at));
        run.hear(at, host);
        if !has_answered {
            run.adopt(at, host, report);
        }
    }

    fn latest_call(&self, now: MonoTime, name: Instance) -> Option<(Instance, LatestCall)> {
        let call = match self.run(&name).filter(|run| !run.is_empty()) {
            Some(run) => run.is_named.then(|| run.latest_call(now))?,
            None => LatestCall { ago: now.since(*self.answers.get(&name)?), run: None },
        };
        Some((name, call))
    }
}

/// After this long without a call, an instance has probably been removed.
pub(super) const UNCALLED_AFTER: Duration = Duration::from_secs(180);

/// How long blame applies, and how long it is remembered: one half-life of the evidence, and the three in which the
/// evidence is forgotten.
const BLAMED_FOR: Duration = Duration::from_secs(10);
const REMEMBERED_FOR: Duration = Duration::from_secs(30);

const USUAL_CALLS: f64 = 300.0;

/// How long answers must be missing before failures count. Libraries report failures sooner than answers.
const SILENT_AFTER: Duration = Duration::from_secs(1);

/// Libraries collect their answers for up to this long.
const REPORT_DELAY: Duration = Duration::from_millis(250);

const SHARE_PAUSE: Duration = Duration::from_millis(500);

/// The most calls in one report to peers. With the names of hosts, this many fit in one datagram.
const SHARED_MAX: usize = LISTED_MAX / 4;

/// Once a service has this many troubled instances, peer reports add no further ones.
const ADOPTED_MAX: usize = 256;
