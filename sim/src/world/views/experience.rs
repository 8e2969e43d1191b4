//! What each host's callers experienced in each second, and the state in which their calls found the service.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::world::calls::AttemptOutcome;
use crate::world::roster::PathId;
use crate::world::state::State;
use crate::world::truth::Window;

#[derive(Default)]
pub(crate) struct Experience {
    /// The calls of each path and host, by second.
    calls: BTreeMap<(PathId, usize), Vec<Calls>>,
    /// Each service's calls a second, which take a pass over all hosts to compute.
    demands: BTreeMap<PathId, f64>,
}

/// Calls, counted in the second in which they began.
#[derive(Clone, Copy, Default)]
pub(super) struct Calls {
    pub(super) all: f32,
    /// How many the active faults would fail on average. Unlike a count of failures, this has no noise.
    pub(super) doomed: f32,
    /// Those that found the service slowed, or with less capacity or quota than its demand.
    pub(super) constrained: f32,
    pub(super) succeeded: f32,
    /// Those that failed by an injected error.
    pub(super) injected: f32,
    /// Those that were rejected, were slow, or failed in another way.
    pub(super) suffered: f32,
    /// Those of them that succeeded slowly.
    slow: f32,
    /// Failed calls that ended in this second.
    pub(super) failures: f32,
    /// Slow or timed-out calls that were in flight in this second, and began earlier. Failed health checks count too.
    pub(super) lingering: f32,
}

/// One second on several hosts.
#[derive(Clone, Copy, Default)]
pub(super) struct Second {
    pub(super) calls: Calls,
    /// The harm on the host that had most.
    pub(super) worst_harm: f32,
    /// The same for the share of doomed calls.
    pub(super) worst_doomed: f32,
}

impl Experience {
    pub(super) fn seconds(&self, path: PathId, hosts: &[usize]) -> Vec<Second> {
        let mut seconds = Vec::new();
        for of_host in hosts.iter().filter_map(|host| self.calls.get(&(path, *host))) {
            seconds.resize(seconds.len().max(of_host.len()), Second::default());
            for (second, calls) in seconds.iter_mut().zip(of_host) {
                second.calls = second.calls.plus(*calls);
                second.worst_harm = second.worst_harm.max(calls.harm());
                second.worst_doomed = second.worst_doomed.max(calls.share(calls.doomed));
            }
        }
        seconds
    }
}

impl Calls {
    /// The share that was lost or slow.
    pub(super) fn harm(self) -> f32 {
        self.share(self.doomed.max(self.suffered))
    }

    /// The share that was lost.
    pub(super) fn loss(self) -> f32 {
        self.share(self.doomed.max(self.suffered - self.slow))
    }

    pub(super) fn share(self, part: f32) -> f32 {
        (part / self.all.max(1.0)).min(1.0)
    }

    pub(super) fn harmed(self) -> f32 {
        self.injected + self.suffered
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            all: self.all + other.all,
            doomed: self.doomed + other.doomed,
            constrained: self.constrained + other.constrained,
            succeeded: self.succeeded + other.succeeded,
            injected: self.injected + other.injected,
            suffered: self.suffered + other.suffered,
            slow: self.slow + other.slow,
            failures: self.failures + other.failures,
            lingering: self.lingering + other.lingering,
        }
    }
}

impl State {
    /// Records a call that is allowed or rejected.
    pub(crate) fn experience_attempt(&mut self, at: Duration, host: usize, service: PathId) {
        let doomed = 1.0 - self.odds(at, host, service).succeeds() as f32;
        let roster = &self.facts.roster;
        let demand = *self.views.experience.demands.entry(service).or_insert_with(|| roster.demand(service));
        let is_constrained = self.queues.get(&service).zip(roster.service(service)).is_some_and(|(queue, spec)| {
            let condition = queue.condition();
            let capacity = (spec.capacity * condition.capacity).min(condition.rate_limit.unwrap_or(f64::MAX));
            condition.slow > spec.latency || capacity < demand
        });
        self.experience(at.as_secs(), host, service, |calls| {
            calls.all += 1.0;
            calls.doomed += doomed;
            calls.constrained += f32::from(is_constrained);
        });
    }

    /// Records a rejection, or a success that its caller takes for a failure.
    pub(crate) fn experience_loss(&mut self, at: Duration, host: usize, service: PathId) {
        self.experience(at.as_secs(), host, service, |calls| calls.suffered += 1.0);
    }

    /// Records a failed health check. It is a sign of trouble, but harms no caller.
    pub(crate) fn experience_failed_check(&mut self, at: Duration, host: usize, service: PathId) {
        self.experience(at.as_secs(), host, service, |calls| calls.lingering += 1.0);
    }

    /// Records a call that its caller ended. A stream is not slow, and leaving within the usual latency is no failure.
    pub(crate) fn experience_departure(&mut self, call: Window, host: usize, service: PathId, outcome: AttemptOutcome) {
        if outcome == AttemptOutcome::Good {
            self.experience_outcome(Window::moment(call.from), host, service, outcome);
        } else if call.to - call.from >= self.facts.roster.response_time(service) * SLOW_FACTOR {
            self.experience_outcome(call, host, service, outcome);
        }
    }

    pub(crate) fn experience_outcome(&mut self, call: Window, host: usize, service: PathId, outcome: AttemptOutcome) {
        let took = call.to - call.from;
        let is_slow = took >= SLOW_MIN && took >= self.facts.roster.response_time(service) * SLOW_FACTOR;
        let (began, ended) = (call.from.as_secs(), call.to.as_secs());
        self.experience(began, host, service, |calls| match outcome {
            AttemptOutcome::Good => {
                calls.succeeded += 1.0;
                calls.suffered += f32::from(is_slow);
                calls.slow += f32::from(is_slow);
            }
            AttemptOutcome::Made => calls.injected += 1.0,
            AttemptOutcome::Failed | AttemptOutcome::TimedOut => calls.suffered += 1.0,
        });
        if outcome != AttemptOutcome::Good {
            self.experience(ended, host, service, |calls| calls.failures += 1.0);
        }
        if is_slow || outcome == AttemptOutcome::TimedOut {
            (began + 1..=ended)
                .for_each(|second| self.experience(second, host, service, |calls| calls.lingering += 1.0));
        }
    }

    fn experience(&mut self, second: u64, host: usize, service: PathId, count: impl Fn(&mut Calls)) {
        let second = second as usize;
        for path in self.facts.roster.levels(service) {
            let seconds = self.views.experience.calls.entry((*path, host)).or_default();
            seconds.resize(seconds.len().max(second + 1), Calls::default());
            count(&mut seconds[second]);
        }
    }
}

/// A call is slow if it takes long enough for a person to notice, and far longer than its latency's spread explains.
const SLOW_MIN: Duration = Duration::from_millis(250);
const SLOW_FACTOR: u32 = 6;
