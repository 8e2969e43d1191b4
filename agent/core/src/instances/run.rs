//! A *run*: the bad calls of all hosts to an instance since its latest answer, and when the next call should test it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::evidence::{AUDIENCE_MAX, Counts, Instance};
use super::record::HUNG_AFTER;
use crate::name::HostId;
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
    /// The time from the run's first call to its latest.
    pub lasted: Duration,
    /// The host that made the first call, or `None` for the reporting host.
    pub first_host: Option<HostId>,
    /// The reporting host's calls in the run.
    pub calls: Counts,
    pub is_confirmed: bool,
    pub is_slow: bool,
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
    pub(super) is_named: bool,
    /// Whether a peer shows the instance as an outlier, and so must be told when the run ends.
    pub(super) is_known_to_peers: bool,
    pub(super) latest: MonoTime,
    pub(super) own: Counts,
    of_peers: BTreeMap<HostId, Counts>,
    /// The probability that chance explains the bad calls after the first one, and the time of the last of them.
    chance: f64,
    repeated_at: MonoTime,
    /// The probability of that last call. It enters `chance` once the call is blamed on the instance.
    unblamed: Option<f64>,
    /// The call from which the pause before the next test counts, and its host if that is a peer.
    paused: (MonoTime, Option<HostId>),
    /// How many answers this host had had at its latest test.
    answers_at_test: Option<u64>,
    /// Whether the next test needs no pause.
    pub(super) is_test_owed: bool,
}

impl Run {
    /// The calls of all hosts in this run.
    pub fn calls(&self) -> Counts {
        self.of_peers.values().copied().sum::<Counts>() + self.own
    }

    pub(super) fn new(at: MonoTime) -> Self {
        Self { began: at, latest: at, repeated_at: at, chance: 1.0, paused: (at, None), ..Self::default() }
    }

    pub(super) fn known_to_peers(self, is_known_to_peers: bool) -> Self {
        Self { is_known_to_peers, ..self }
    }

    pub(super) fn hosts(&self) -> u32 {
        (self.of_peers.len() as u32 + u32::from(self.own.calls() > 0.0)).max(1)
    }

    /// Whether the run has no bad calls, and exists only to ask for a test.
    pub(super) fn is_empty(&self) -> bool {
        !self.is_named && self.own.bad() == 0.0
    }

    /// When its latest call or test was made.
    pub(super) fn called_at(&self) -> MonoTime {
        self.latest.max(self.paused.0)
    }

    /// Adds new bad calls of this host. `usual` is the share of such calls on all instances.
    pub(super) fn extend(&mut self, now: MonoTime, counts: Counts, usual: f64, answered_at: MonoTime) {
        // Calls that fail together have one cause, and in an outage no sibling answers between them.
        if now.since(self.repeated_at) >= HUNG_AFTER && answered_at > self.latest && self.chance >= CHANCE_MAX {
            (self.unblamed, self.repeated_at) = (Some(usual), now);
        }
        (self.latest, self.own) = (now, self.own + counts);
        self.pause(now, None);
    }

    pub(super) fn blame(&mut self) {
        self.chance *= self.unblamed.take().unwrap_or(1.0);
    }

    /// Whether chance cannot explain the run. That is decided only a while after its last repeated bad call, because an
    /// overdue call may still be answered, and libraries report answers later than failures.
    pub(super) fn is_beyond_chance(&self, now: MonoTime) -> bool {
        self.chance < CHANCE_MAX && now.since(self.repeated_at) >= HUNG_AFTER
    }

    /// Whether the instance has answered nothing for a while. The calls of one peer are not enough, as for a weight.
    pub(super) fn shows_breakage(&self, now: MonoTime) -> bool {
        let has_witnesses = self.own.bad() > 0.0 || self.of_peers.values().filter(|of| of.bad() > 0.0).count() > 1;
        self.is_confirmed && !self.is_slow && has_witnesses && now.since(self.began) >= BROKEN_AFTER
    }

    /// Notes that a process of this host begins a test. `answers` counts the host's answers from all instances.
    pub(super) fn begin_test(&mut self, now: MonoTime, answers: u64) {
        self.answers_at_test = Some(answers);
        self.pause(now, None);
    }

    /// Notes that a DNS answer did not list the instance. A test that has just begun has then gone to another instance.
    pub(super) fn miss_test(&mut self, now: MonoTime) {
        if self.paused.1.is_none() && self.latest < self.paused.0 && now.since(self.paused.0) < HUNG_AFTER {
            (self.is_test_owed, self.answers_at_test) = (true, None);
        }
    }

    /// Whether this host should test the instance now. Each host has a different `stagger` from 0 to 1, so that the
    /// first test makes those of the other hosts unnecessary. The host that made the latest call goes last, so that one
    /// bad link cannot fail all tests.
    pub(super) fn is_test_due(&self, now: MonoTime, stagger: f64, answers: u64) -> bool {
        let (since, peer) = &self.paused;
        let (pause, window) = match (self.is_named, since.since(self.began) < SHORT_FAULT) {
            (false, _) => FIRST_TEST,
            (true, true) => EARLY_TESTS,
            (true, false) => LATER_TESTS,
        };
        let pause = pause + window.mul_f64(if self.is_named && peer.is_none() { 1.0 } else { stagger });
        let is_affordable = self.answers_at_test.is_none_or(|before| answers - before >= ANSWERS_PER_TEST);
        is_affordable && (self.is_test_owed || now.since(*since) >= pause)
    }

    /// Notes a peer's latest call. Repeated calls of one peer do not keep postponing this host's test.
    pub(super) fn hear(&mut self, at: MonoTime, host: &HostId) {
        (self.latest, self.is_known_to_peers) = (self.latest.max(at), true);
        if at > self.paused.0 + CLOCK_ERROR && self.paused.1.as_ref() != Some(host) {
            self.pause(at, Some(host.clone()));
        }
    }

    /// Takes over what a peer knows of the run.
    pub(super) fn adopt(&mut self, at: MonoTime, host: &HostId, report: RunReport) {
        let began = at.before(report.lasted);
        if began < self.began || self.is_empty() {
            (self.began, self.first_host) = (began, report.first_host.or_else(|| Some(host.clone())));
        }
        if self.of_peers.len() < AUDIENCE_MAX || self.of_peers.contains_key(host) {
            self.of_peers.insert(host.clone(), report.calls);
        }
        // A host that has made none of the calls need not go last.
        if self.own.bad() == 0.0 && self.answers_at_test.is_none() {
            self.paused.1.get_or_insert_with(|| host.clone());
        }
        // A call that is only overdue may still get a slow answer.
        self.is_slow = report.is_slow || self.is_slow && (report.calls.failed == 0.0 || at < self.latest);
        (self.is_named, self.is_confirmed) = (true, self.is_confirmed || report.is_confirmed);
    }

    pub(super) fn latest_call(&self, now: MonoTime) -> LatestCall {
        let Self { began, own: calls, is_confirmed, is_slow, .. } = *self;
        let (lasted, first_host) = (self.called_at().since(began), self.first_host.clone());
        let report = RunReport { lasted, first_host, calls, is_confirmed, is_slow };
        LatestCall { ago: now.since(self.called_at()), run: Some(report) }
    }

    fn pause(&mut self, at: MonoTime, peer: Option<HostId>) {
        (self.paused, self.is_test_owed) = ((at, peer), false);
    }
}

/// The pause before a test, and the further time over which the hosts spread theirs. The first test waits for a passing
/// fault to end. The early ones find the repair of a short fault within 30 s, and the later ones any within 90 s.
const FIRST_TEST: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(12));
const EARLY_TESTS: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(5));
const LATER_TESTS: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(12));
const SHORT_FAULT: Duration = Duration::from_secs(60);

/// The tolerance for a peer's times. They are late by the transit time of its messages, so two reports can date one
/// call differently.
pub(super) const CLOCK_ERROR: Duration = Duration::from_millis(100);

/// The answers that a host needs between two tests, so that a rare caller does not lose most of its calls to tests.
const ANSWERS_PER_TEST: u64 = 10;

/// A run must last this long before its instance is out. After a restart or a pause, the recovering weight brings calls
/// back sooner than a test would.
const BROKEN_AFTER: Duration = Duration::from_secs(10);

/// A less probable run is not chance. So one failed test is enough, unless this share of the calls fails on all
/// instances.
const CHANCE_MAX: f64 = 0.03;
