//! Records demands and their attempts in the ledger: asked, allowed or rejected, in flight, settled.
//!
//! An attempt dropped without an outcome was cancelled, or its application died. It is removed from the calls in flight
//! and counted nowhere else.

use std::collections::BTreeSet;
use std::time::Duration;

use breaker_agent::core::breaker::state::StateKind;
use breaker_agent::core::calls::wait::WaitClass;
use breaker_client::Standing;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::plan::{Callers, FaultKind, Mode};

use super::World;
use super::facts::{CallEvent, WorldEvent};
use super::ledger::{FailedCall, Reported, SecondAttempts};
use super::permits::{Permit, class_of};
use super::roster::PathId;
use super::scopes;
use super::truth::Window;

/// Something an application wants done.
#[derive(Clone, Copy)]
pub(crate) struct Demand {
    host: usize,
    service: PathId,
    came: Duration,
}

/// What became of a demand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Close {
    /// It was served.
    Served,
    /// It was lost to an error the scenario injects.
    Excused,
    /// It was lost.
    Lost,
}

/// A host has asked whether a call may go ahead.
pub(crate) struct Asked {
    host: usize,
    service: PathId,
    at: Duration,
    /// Each level of the path, with the number of the last change of its breaker.
    levels: Vec<(PathId, u64)>,
}

/// A call on its way.
pub(crate) struct Attempt {
    world: World,
    host: usize,
    service: PathId,
    from: Duration,
    /// Whether its caller left or held a stream, so that its duration is not the service's latency.
    pub(super) is_ended_by_caller: bool,
}

/// What became of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AttemptOutcome {
    /// Its good answer came in time.
    Good,
    Failed,
    TimedOut,
    /// The scenario injected the failure.
    Made,
}

impl World {
    /// The streams of calls of a host.
    pub(super) fn lines(&self, host: usize) -> Vec<(PathId, Callers)> {
        self.lock().facts.roster.lines(host).cloned().collect()
    }

    /// Returns the numbers of the processes that a host's callers have to themselves.
    pub fn processes(&self, host: usize) -> BTreeSet<usize> {
        self.lock().facts.roster.lines(host).flat_map(|(_, line)| line.routing.processes.clone()).collect()
    }

    pub(crate) fn demand(&self, host: usize, service: PathId) -> Demand {
        let came = self.now();
        let mut state = self.lock();
        let odds = state.odds(came, host, service);
        let bin = state.facts.ledger.bin(service, came);
        bin.demand += 1;
        bin.futile += u32::from(odds.is_futile() && odds.leaves == 1.0);
        Demand { host, service, came }
    }

    /// Records a request that waits for its responses.
    pub(crate) fn patient_request(&self, host: usize, service: PathId) {
        let at = self.now();
        self.lock().facts.ledger.last_mut(host, service).patient_request = Some(at);
    }

    /// Whether the scenario makes this host's calls fail now, and not those of all hosts.
    pub(crate) fn is_outlier(&self, host: usize, service: PathId) -> bool {
        let at = self.now();
        self.lock().odds(at, host, service).leaves < 1.0
    }

    pub(crate) fn close(&self, demand: Demand, how: Close) {
        let mut state = self.lock();
        let bin = state.facts.ledger.bin(demand.service, demand.came);
        match how {
            Close::Served => bin.served += 1,
            Close::Excused => bin.excused += 1,
            Close::Lost => {}
        }
        if how != Close::Excused {
            state.watch.see_call(demand.host, CallEvent::Closed { came: demand.came, is_served: how == Close::Served });
        }
    }

    pub(crate) fn ask(&self, host: usize, service: PathId) -> Asked {
        let at = self.now();
        let mut state = self.lock();
        let facts = &mut state.facts;
        facts.ledger.asked(at, host, service);
        for path in facts.roster.levels(service) {
            if scopes::succeeded_at(*path).is_some() && facts.agents.of(host, *path).state == StateKind::HalfOpen {
                facts.ledger.last_mut(host, *path).continued_probes += 1;
            }
        }
        let changes = |path: &PathId| (*path, facts.agents.at(host, *path).map_or(0, |breaker| breaker.changes));
        let levels = facts.roster.levels(service).iter().map(changes).collect();
        Asked { host, service, at, levels }
    }

    /// Attributes a question about a service to one of its instances.
    pub(crate) fn attribute(&self, asked: Asked, instance: PathId) -> Asked {
        self.lock().facts.ledger.asked(asked.at, asked.host, instance);
        Asked { service: instance, ..asked }
    }

    pub(crate) fn rejected(&self, asked: &Asked) {
        let (at, Asked { host, service, .. }) = (self.now(), asked);
        let state = &mut *self.lock();
        let (odds, capacity) = (state.odds(at, *host, *service), state.capacity(at, *service));
        // A rate limit applies whatever the service could bear, and is no sign of an incident.
        let is_intended = state.facts.ledger.last(*host, *service).rate_limited == Some(at);
        let needless = if is_intended { 0.0 } else { state.spare.rejected(*service, capacity, odds) };
        state.facts.ledger.bin(*service, asked.at).rejected += 1;
        state.facts.ledger.needless += needless;
        state.experience_attempt(at, *host, *service);
        if !is_intended {
            state.facts.ledger.last_mut(*host, *service).rejected = Some(at);
            state.experience_loss(at, *host, *service);
        }
        state.watch.see_call(*host, CallEvent::Rejected { needless });
    }

    /// Whether each application of a host knows the size of its pool.
    pub(crate) fn declared_pools(&self, host: usize) -> Vec<bool> {
        let state = self.lock();
        state
            .facts
            .roster
            .applications
            .iter()
            .filter(|it| it.hosts.contains(&host))
            .map(|it| it.declares_workers)
            .collect()
    }

    /// Records a rejection with the code `calls_overdue` or `pool_full`.
    pub(crate) fn limited(&self, host: usize, path: PathId, reason: &str) {
        let at = self.now();
        let mut state = self.lock();
        state.facts.ledger.last_mut(host, path).limited = Some(at);
        state.happened(at, &WorldEvent::Limited { host, path, reason });
    }

    /// Records a rejection with the code `rate_limited`, by the limit of the name `by`.
    pub(crate) fn rate_limited(&self, host: usize, service: PathId, by: &str, callers: &Callers) {
        let at = self.now();
        let facts = &mut self.lock().facts;
        facts.ledger.last_mut(host, service).rate_limited = Some(at);
        if let Some(name) = facts.roster.find(by).and_then(|path| facts.permits.0.get_mut(&path)) {
            name.rejected_users += usize::from(class_of(callers) != WaitClass::Job);
        }
    }

    /// Records a call for each `rate_limit` on its path that is enforced on it.
    pub(crate) fn charge(&self, Asked { host, service, .. }: &Asked, standing: Option<&Standing>, callers: &Callers) {
        let (at, host) = (self.now(), *host);
        let state = &mut *self.lock();
        if state.facts.permits.0.is_empty() || standing.is_some_and(|standing| *standing != Standing::Allowed) {
            return;
        }
        let levels = state.facts.roster.levels(*service).to_vec();
        let is_lifted = |path: &PathId| {
            matches!(state.facts.agents.of(host, *path).state, StateKind::Disabled | StateKind::MetricsOnly)
        };
        let permit = Permit { at, host, started: state.facts.truth.host(host).since, class: class_of(callers) };
        for path in if levels.iter().any(is_lifted) { Vec::new() } else { levels } {
            if let Some(name) = state.facts.permits.0.get_mut(&path) {
                name.permits.push(permit);
                state.happened(at, &WorldEvent::Charged { host, path });
            }
        }
    }

    /// The call goes ahead; `standing` is none where no agent was asked.
    pub(crate) fn grant(&self, asked: &Asked, standing: Option<&Standing>) -> Attempt {
        let at = self.now();
        let Asked { host, service, .. } = *asked;
        let mut state = self.lock();
        state.facts.ledger.bin(service, at).granted += 1;
        state.facts.ledger.books(service).in_flight += 1;
        state.experience_attempt(at, host, service);
        state.watch.see_call(host, CallEvent::Sent { service });
        let is_probe =
            standing == Some(&Standing::Allowed) && state.facts.agents.of(host, service).state == StateKind::HalfOpen;
        state.facts.ledger.bin(service, at).probes += u32::from(is_probe);
        drop(state);
        self.permitted(asked, standing);
        Attempt { world: self.clone(), host, service, from: at, is_ended_by_caller: false }
    }

    /// Records a permit. An outer guard has one without making a call.
    pub(crate) fn permitted(&self, asked: &Asked, standing: Option<&Standing>) {
        let (at, host) = (self.now(), asked.host);
        let mut state = self.lock();
        match standing {
            Some(Standing::Allowed) => {
                for (path, changes) in &asked.levels {
                    if state.facts.agents.of(host, *path).changes == *changes {
                        state.happened(
                            at,
                            &WorldEvent::Granted { host, path: *path, succeeded_at: scopes::succeeded_at(*path) },
                        );
                    }
                }
            }
            Some(Standing::Unguarded(_)) => state.facts.ledger.unguarded += 1,
            Some(Standing::WouldRefuse | Standing::Untracked) | None => {}
        }
    }

    /// Whether a call of this host fails before it leaves.
    pub(crate) fn fails_on_host(&self, host: usize, rng: &mut StdRng) -> bool {
        let at = self.now();
        let mut state = self.lock();
        let share = state.facts.truth.host_failure_rate(host, at);
        let falls = share > 0.0 && rng.random::<f64>() < share;
        if falls {
            *state.host_failures.entry(host).or_default() += 1;
        }
        falls
    }

    /// Whether this host's clients say that a good call failed.
    pub(crate) fn lies(&self, host: usize, service: PathId) -> bool {
        let at = self.now();
        let mut state = self.lock();
        let name = state.facts.roster.name(service);
        let lies =
            state.facts.truth.in_force(Window::moment(at)).any(
                |what| matches!(what, FaultKind::Liar { hosts, service } if hosts.contains(&host) && service == name),
            );
        if lies {
            *state.lies.entry((host, service)).or_default() += 1;
            state.experience_loss(at, host, service);
        }
        lies
    }

    /// Records what was reported for a permit.
    pub(crate) fn reported(&self, host: usize, service: PathId, reported: Reported) {
        let at = self.now();
        let facts = &mut self.lock().facts;
        facts.ledger.reported(at, host, service, reported);
        if reported == Reported::Good {
            scopes::record_success(at, facts.roster.levels(service));
        }
        if reported != Reported::Failed && facts.roster.levels(service).iter().any(|it| facts.agents.rejects(host, *it))
        {
            facts.ledger.last_mut(host, service).unrefuted_probes += 1;
        }
    }

    /// Returns the kind that a library reports for an error that an HTTP client calls `usual`.
    pub(crate) fn failure_kind(&self, service: PathId, usual: &str) -> String {
        self.lock().facts.roster.failure_kind(service).unwrap_or(usual).to_owned()
    }

    pub(crate) fn is_closed(&self, host: usize, service: PathId) -> bool {
        self.lock().facts.agents.of(host, service).state == StateKind::Closed
    }

    pub(crate) fn policy_timeout(&self, service: PathId) -> Option<Duration> {
        self.lock().facts.roster.policy(service).timeout
    }

    /// Records a `Retry-After`.
    pub(crate) fn asked_to_wait(&self, host: usize, service: PathId, wait: Duration) {
        let at = self.now();
        let facts = &mut self.lock().facts;
        let until = at + wait.min(facts.roster.policy(service).recovery_timeout).mul_f64(1.1);
        let last = facts.ledger.last_mut(host, service);
        last.waits_until = last.waits_until.max(Some(until));
    }

    /// Returns whether a caller that leaves after this time could have expected a response.
    pub(crate) fn is_overdue(&self, service: PathId, waited: Duration) -> bool {
        waited >= self.lock().facts.roster.response_time(service)
    }

    /// Records a call's real outcome.
    pub(crate) fn settle(&self, attempt: Attempt, fate: AttemptOutcome) {
        let at = self.now();
        let (host, service, from) = (attempt.host, attempt.service, attempt.from);
        let mut state = self.lock();
        let call = Window { from, to: at };
        if attempt.is_ended_by_caller {
            state.experience_departure(call, host, service, fate);
        } else {
            state.experience_outcome(call, host, service, fate);
            state.caller_log.call_ended(at, service, at.saturating_sub(from));
        }
        let ledger = &mut state.facts.ledger;
        match fate {
            AttemptOutcome::Good => ledger.bin(service, at).good += 1,
            AttemptOutcome::Made | AttemptOutcome::Failed | AttemptOutcome::TimedOut => {
                ledger.bin(service, at).failed += 1;
                ledger.bin(service, at).timed_out += u32::from(fate == AttemptOutcome::TimedOut);
                ledger.books(service).failed.push(FailedCall { from, to: at, is_made: fate == AttemptOutcome::Made });
                state.watch.see_call(host, CallEvent::Failed);
            }
        }
        // Dropping the attempt takes the lock itself.
        drop(state);
        drop(attempt);
    }

    pub(crate) fn count_second_attempts(&self, count: impl FnOnce(&mut SecondAttempts)) {
        count(self.lock().facts.ledger.second_attempts.get_or_insert_default());
    }

    /// Records an attempt that was cancelled, because the other one has ended its call.
    pub(crate) fn lost_race(&self, host: usize, service: PathId, from: Duration) {
        let call = Window { from, to: self.now() };
        self.lock().experience_wait(call, host, service);
        self.reported(host, service, Reported::Cancelled);
    }

    pub(crate) fn mode(&self) -> Mode {
        self.lock().facts.roster.mode
    }

    /// Returns how long a service asks its throttled callers to wait.
    pub(crate) fn retry_after(&self, service: PathId) -> Option<Duration> {
        self.lock().queues.get(&service)?.condition().retry_after
    }

    /// Returns whether the oracle admits a call.
    pub(crate) fn oracle_admits(&self, host: usize, service: PathId) -> bool {
        let at = self.now();
        let state = &mut *self.lock();
        let (odds, capacity) = (state.odds(at, host, service), state.capacity(at, service));
        !odds.is_futile() && state.oracle.admits(service, capacity, odds.leaves)
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let mut state = self.world.lock();
        let in_flight = &mut state.facts.ledger.books(self.service).in_flight;
        *in_flight = in_flight.saturating_sub(1);
    }
}
