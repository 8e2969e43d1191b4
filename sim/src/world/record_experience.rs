//! Records what callers experience, which is the truth that views are compared with.

use std::time::Duration;

use super::calls::AttemptOutcome;
use super::roster::PathId;
use super::state::State;
use super::truth::Window;
use super::views::experience::Calls;

impl State {
    /// Records a call that is allowed or rejected.
    pub(crate) fn experience_attempt(&mut self, at: Duration, host: usize, service: PathId) {
        let doomed = 1.0 - self.odds(at, host, service).succeeds() as f32;
        let roster = &self.facts.roster;
        let demand = *self.views.experience.demands.entry(service).or_insert_with(|| roster.demand(service));
        let demand = demand * self.facts.truth.demand_factor(roster.name(service), at);
        let is_constrained = self.queues.get(&service).zip(roster.service(service)).is_some_and(|(queue, spec)| {
            let condition = queue.condition();
            let capacity = (spec.capacity * condition.capacity).min(condition.rate_limit.unwrap_or(f64::MAX));
            let is_slowed = condition.slow > spec.latency || condition.capacity < 1.0 && spec.shape.workers.is_some();
            is_slowed || capacity < demand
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
        let is_slow = self.is_slow(call, service);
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

    /// Records a call that was cancelled without an outcome. It may have been slow by then.
    pub(crate) fn experience_wait(&mut self, call: Window, host: usize, service: PathId) {
        if self.is_slow(call, service) {
            self.experience(call.from.as_secs(), host, service, |calls| {
                calls.suffered += 1.0;
                calls.slow += 1.0;
            });
            (call.from.as_secs() + 1..=call.to.as_secs())
                .for_each(|second| self.experience(second, host, service, |calls| calls.lingering += 1.0));
        }
    }

    fn is_slow(&self, call: Window, service: PathId) -> bool {
        call.to - call.from >= SLOW_MIN.max(self.facts.roster.response_time(service) * SLOW_FACTOR)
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
