//! The bad calls of each instance since its latest answer. Unlike the evidence, such a *run* does not fade.
//!
//! A caller that retires its connection after one failure leaves no further evidence, so the agent asks for a *test*: one
//! real call to that instance. If that fails too, the run names the instance until it answers. Hosts tell each other of
//! their calls to a named instance, so one test a minute serves them all. No weight depends on a run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::evidence::{AUDIENCE_MAX, Counts, Instance, LISTED_MAX};
use super::record::{HUNG_AFTER, Observation};
use crate::name::HostId;
use crate::outage::kind_of;
use crate::outcome::Call;
use crate::time::MonoTime;

/// The latest call of one host to some instances.
pub type LatestCalls = BTreeMap<Instance, LatestCall>;

#[derive(Clone, Debug, PartialEq)]
pub struct LatestCall {
    pub ago: Duration,
    /// `None` if it was answered.
    pub run: Option<RunReport>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct RunReport {
    /// From its first call to its latest.
    pub lasted: Duration,
    /// `None` for the reporting host.
    pub first_host: Option<HostId>,
    /// Those of the reporting host.
    pub calls: Counts,
    pub is_confirmed: bool,
    pub is_slow: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Runs {
    runs: BTreeMap<Instance, Run>,
    /// The latest answer of each instance, to any host.
    answers: BTreeMap<Instance, MonoTime>,
    /// This host's latest answer from any instance.
    answered_at: MonoTime,
    /// A few hundred of this host's calls, without the runs that have not ended.
    usual: Counts,
    unshared: BTreeSet<Instance>,
    shared_at: Option<MonoTime>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Run {
    pub began: MonoTime,
    /// The host of its first call, or `None` for this one.
    pub first_host: Option<HostId>,
    /// How this host's first call has failed.
    pub first_kind: Option<String>,
    /// Whether its calls have stayed bad beyond chance, while a sibling answered.
    pub is_confirmed: bool,
    /// Whether it consists of slow answers.
    pub is_slow: bool,
    latest: MonoTime,
    own: Counts,
    of_peers: BTreeMap<HostId, Counts>,
    /// Whether any instance answered shortly before its latest call, and no other one failed between that answer and the next.
    follows_answer: bool,
    is_named: bool,
    /// Whether a peer names it, and so must hear of its end.
    is_known_to_peers: bool,
    /// The probability of the bad calls that have repeated the first, and the time of the last of those.
    chance: f64,
    repeated_at: MonoTime,
}

impl Runs {
    /// The run that names an instance.
    pub fn named(&self, instance: &str) -> Option<&Run> {
        self.runs.get(instance).filter(|run| run.is_named)
    }

    /// The run of an instance that has not answered for a while, even if it is too short to name it.
    pub fn lasting(&self, now: MonoTime, instance: &str) -> Option<&Run> {
        self.runs.get(instance).filter(|run| now.since(run.began) >= HUNG_AFTER)
    }

    pub fn of(&self, instance: &str) -> Option<&Run> {
        self.runs.get(instance)
    }

    pub fn has_answered_since(&self, instance: &str, since: MonoTime) -> bool {
        self.answers.get(instance).is_some_and(|at| *at > since)
    }

    /// The instances whose test is due. Each host has another `stagger` from 0 to 1, so that the first spares the others.
    pub fn due_for_test(&self, now: MonoTime, stagger: f64) -> impl Iterator<Item = &Instance> {
        let pause = move |run: &Run| STAGGER_MAX.mul_f64(stagger) + if run.is_named { TEST_EVERY } else { FIRST_TEST };
        self.runs.iter().filter(move |(_, run)| now.since(run.latest) >= pause(run)).map(|(name, _)| name)
    }

    /// Notes how a call that was just recorded has failed.
    pub fn note_kind(&mut self, instance: &str, call: &Call) {
        if let Some(run) = self.runs.get_mut(instance).filter(|run| run.first_kind.is_none()) {
            run.first_kind = kind_of(call).map(str::to_owned);
        }
    }

    /// Takes a peer's latest calls.
    pub fn receive(&mut self, now: MonoTime, host: &HostId, calls: LatestCalls) {
        for (name, LatestCall { ago, run }) in calls {
            let at = now.before(ago);
            match run {
                Some(_) if self.answers.get(&name).is_some_and(|answered_at| *answered_at > at) => {
                    self.unshared.insert(name);
                }
                Some(report) => self.adopt(name, at, host, report),
                None if self.runs.get(&name).is_some_and(|run| run.latest <= at) => {
                    self.runs.remove(&name);
                    self.answers.insert(name, at);
                }
                None => {}
            }
        }
    }

    /// Returns this host's latest calls to the named instances, if peers should get them.
    pub fn share(&mut self, now: MonoTime) -> Option<LatestCalls> {
        if self.unshared.is_empty() || self.shared_at.is_some_and(|at| now.since(at) < SHARE_PAUSE) {
            return None;
        }
        let names: Vec<_> = std::iter::from_fn(|| self.unshared.pop_first()).take(SHARED_MAX).collect();
        let calls: LatestCalls = names.into_iter().filter_map(|name| self.latest_call(now, name)).collect();
        self.shared_at = Some(now);
        Some(calls).filter(|calls| !calls.is_empty())
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &Instance> {
        self.runs.iter().filter(|(_, run)| run.is_named).map(|(name, _)| name)
    }

    /// `counts` omits the calls that were overdue before. A slow answer is a bad call only if it `shows_fault`.
    pub(super) fn record(
        &mut self,
        now: MonoTime,
        name: &Instance,
        seen: Observation,
        calls: u32,
        counts: Counts,
        shows_fault: bool,
    ) {
        let Observation::Answered { took, .. } = seen else {
            let run = self.extend(now, name, counts);
            if seen == (Observation::Failed { was_overdue: true }) {
                run.own = run.own.with_overdue_failed(calls.into());
            }
            run.is_slow &= !matches!(seen, Observation::Failed { .. });
            return;
        };
        if counts.good == 0.0 && shows_fault {
            self.extend(now, name, counts).is_slow = true;
        } else {
            self.end(now, name, now.before(took.unwrap_or_default()), counts);
        }
    }

    /// Lets its run keep naming an instance once the evidence has faded, if siblings have answered around its latest call.
    /// A run that began after the evidence was `sick_at` may be chance.
    pub(super) fn name(&mut self, now: MonoTime, instance: &Instance, sick_at: MonoTime) {
        let has_sibling =
            |run: &Run| run.follows_answer && self.answered_at > run.began && now.since(run.latest) < AROUND;
        let is_due = |run: &Run| !run.is_named && run.began <= sick_at && has_sibling(run);
        if let Some(run) = self.runs.get_mut(instance).filter(|run| is_due(run)) {
            (run.is_named, run.is_known_to_peers) = (true, true);
            self.unshared.insert(Instance::clone(instance));
        }
    }

    pub(super) fn review(&mut self, now: MonoTime) {
        self.runs.retain(|_, run| now.since(run.latest) < UNCALLED_AFTER);
        self.answers.retain(|_, at| now.since(*at) < UNCALLED_AFTER);
        // An overdue call may still be answered, and libraries report answers later than failures.
        let is_due = |run: &Run| run.chance < CHANCE_MAX && now.since(run.repeated_at) >= HUNG_AFTER;
        for (name, run) in self.runs.iter_mut().filter(|(_, run)| !run.is_confirmed && is_due(run)) {
            (run.is_confirmed, run.is_named, run.is_known_to_peers) = (true, true, true);
            self.unshared.insert(Instance::clone(name));
        }
    }

    fn extend(&mut self, now: MonoTime, name: &Instance, counts: Counts) -> &mut Run {
        let mut is_alone = true;
        for (_, other) in self.runs.iter_mut().filter(|(other, run)| *other != name && run.latest > self.answered_at) {
            (other.follows_answer, is_alone) = (false, false);
        }
        let run = self.runs.entry(Instance::clone(name)).or_insert_with(|| Run::new(now));
        // Calls that fail together have one cause, and in an outage no sibling answers between them.
        let is_repeat = now.since(run.repeated_at) >= HUNG_AFTER && self.answered_at > run.latest;
        if is_repeat && counts.bad() > 0.0 && run.chance >= CHANCE_MAX {
            let usually = if counts.failed > 0.0 { self.usual.failed } else { self.usual.slow };
            (run.chance, run.repeated_at) = (run.chance * usually / self.usual.calls().max(1.0), now);
        }
        (run.latest, run.own) = (now, run.own + counts);
        run.follows_answer = is_alone && now.since(self.answered_at) < AROUND;
        if run.is_known_to_peers {
            self.unshared.insert(Instance::clone(name));
        }
        run
    }

    /// Quick failures overtake the last good calls. Such an answer shows no repair, so a test must follow.
    fn end(&mut self, now: MonoTime, name: &Instance, call_began: MonoTime, counts: Counts) {
        let run = self.runs.remove(name);
        let ended = run.as_ref().filter(|run| !run.is_named).map(|run| run.own).unwrap_or_default();
        let usual = self.usual + counts + ended;
        (self.usual, self.answered_at) = (usual.times(USUAL_CALLS / usual.calls().max(USUAL_CALLS)), now);
        self.answers.insert(Instance::clone(name), now);
        match run {
            Some(run) if call_began < run.latest + REPORT_DELAY => {
                let kept = Run { is_known_to_peers: run.is_known_to_peers, ..Run::new(run.latest) };
                self.runs.insert(Instance::clone(name), kept);
            }
            Some(run) if run.is_known_to_peers => drop(self.unshared.insert(Instance::clone(name))),
            _ => {}
        }
    }

    /// An instance that has answered since the peer's run began is not named, because the peer may have a bad link.
    fn adopt(&mut self, name: Instance, at: MonoTime, host: &HostId, report: RunReport) {
        if self.runs.len() >= ADOPTED_MAX && !self.runs.contains_key(&name) {
            return;
        }
        let began = at.before(report.lasted);
        let has_answered = self.answers.get(&name).is_some_and(|answered_at| *answered_at > began + HUNG_AFTER);
        let first_host = report.first_host.unwrap_or_else(|| host.clone());
        let run = self.runs.entry(name).or_insert_with(|| Run { first_host: Some(first_host.clone()), ..Run::new(at) });
        (run.latest, run.is_known_to_peers) = (run.latest.max(at), true);
        if !has_answered {
            if run.of_peers.len() < AUDIENCE_MAX || run.of_peers.contains_key(host) {
                run.of_peers.insert(host.clone(), report.calls);
            }
            if began < run.began {
                (run.began, run.first_host) = (began, Some(first_host));
            }
            run.is_slow = if at >= run.latest { report.is_slow } else { run.is_slow };
            (run.is_named, run.is_confirmed) = (true, run.is_confirmed || report.is_confirmed);
        }
    }

    fn latest_call(&self, now: MonoTime, name: Instance) -> Option<(Instance, LatestCall)> {
        let call = match self.runs.get(&name) {
            Some(Run { is_named: false, .. }) => return None,
            Some(&Run { began, latest, ref first_host, own: calls, is_confirmed, is_slow, .. }) => {
                let (lasted, first_host) = (latest.since(began), first_host.clone());
                let report = RunReport { lasted, first_host, calls, is_confirmed, is_slow };
                LatestCall { ago: now.since(latest), run: Some(report) }
            }
            None => LatestCall { ago: now.since(*self.answers.get(&name)?), run: None },
        };
        Some((name, call))
    }
}

impl Run {
    /// Those of all hosts.
    pub fn calls(&self) -> Counts {
        self.of_peers.values().copied().sum::<Counts>() + self.own
    }

    pub(super) fn hosts(&self) -> u32 {
        (self.of_peers.len() as u32 + u32::from(self.own.calls() > 0.0)).max(1)
    }

    fn new(at: MonoTime) -> Self {
        Self { began: at, latest: at, repeated_at: at, chance: 1.0, ..Self::default() }
    }
}

/// The first test waits for a passing fault to end. The later ones find a repair within 90 s.
const FIRST_TEST: Duration = Duration::from_secs(5);
const TEST_EVERY: Duration = Duration::from_secs(60);
const STAGGER_MAX: Duration = Duration::from_secs(12);

/// After this long without a call, an instance has probably been removed.
pub(super) const UNCALLED_AFTER: Duration = Duration::from_secs(180);

/// One failed test is enough, unless so many calls fail on all instances.
const CHANCE_MAX: f64 = 0.03;
const USUAL_CALLS: f64 = 300.0;

/// A longer time without any answer may be an outage of all instances.
const AROUND: Duration = Duration::from_secs(5);

/// Libraries collect their answers for up to this long.
const REPORT_DELAY: Duration = Duration::from_millis(250);

const SHARE_PAUSE: Duration = Duration::from_millis(500);

/// With the names of hosts, they fit in one datagram.
const SHARED_MAX: usize = LISTED_MAX / 4;

/// The runs of one service, from which peers add no further ones.
const ADOPTED_MAX: usize = 256;
