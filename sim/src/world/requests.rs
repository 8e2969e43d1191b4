//! The requests of applications: which services each one needs, and whether its user was served.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::World;
use super::caller_log::{Entry, OpenRequest, Patience};
use super::facts::Facts;
use super::roster::PathId;
use super::service::{Note, Verdict};
use super::truth::Window;
use crate::outcome::twin::SETTLING_TIME;
use crate::partition::blocks_calls;
use crate::plan::application::{Application, Step};
use crate::plan::{Callers, FaultKind};

/// Decides which calls a request makes, at every depth, like the path of a URL. So they are also known for a request
/// that never gets a worker. It travels in the upper half of a call's number.
#[derive(Clone, Copy)]
pub(super) struct Route(u64);

impl Route {
    const MASK: u64 = u64::MAX << 32;

    /// Returns the route in a call's number, or in a random one.
    pub(super) fn of(number: u64) -> Self {
        Self(number & Self::MASK)
    }

    pub(super) fn call_number(self, serial: u64) -> u64 {
        self.0 | (serial & !Self::MASK)
    }

    /// Returns the calls that the request makes in an application, each with its instance and its own route.
    pub(super) fn calls(self, application: &Application) -> impl Iterator<Item = (&Step, &Callers, Self)> {
        let mut rng = StdRng::seed_from_u64(self.0);
        application.calls.iter().filter_map(move |step| {
            let route = rng.random_bool(step.share).then(|| Self::of(rng.random()))?;
            Some((step, &step.instances[(route.0 >> 32) as usize % step.instances.len()], route))
        })
    }

    /// Returns the services that the request calls, at any depth.
    fn services(self, facts: &Facts, application: &Application) -> BTreeSet<String> {
        let with_deeper = |(_, callers, route): (_, &Callers, Self)| {
            let next = facts.roster.applications.iter().find(|it| it.name == callers.service);
            next.map(|next| route.services(facts, next)).into_iter().flatten().chain([callers.service.clone()])
        };
        self.calls(application).flat_map(with_deeper).collect()
    }

    /// Returns whether the request needs a call that a fault can affect directly.
    fn meets(self, facts: &Facts, application: &Application, fault: &FaultKind) -> bool {
        self.calls(application).any(|(_, callers, route)| {
            let is_affected = |host: &usize| match fault {
                FaultKind::SickHost { hosts, .. } => hosts.contains(host),
                _ => blocks_calls(fault, *host, &callers.service),
            };
            let next = facts.roster.applications.iter().find(|it| it.name == callers.service);
            fault.service() == Some(&callers.service)
                || callers.hosts.iter().any(is_affected)
                || next.is_some_and(|next| route.meets(facts, next, fault))
        })
    }
}

/// A user's request in the ledger.
pub(super) struct UserRequest {
    open: OpenRequest,
    came: Duration,
    deadline: Duration,
    is_unrelated: bool,
    /// The services that it calls, if the twin's comparison covers it.
    services: Option<BTreeSet<String>>,
}

impl World {
    /// `index` is that of the application.
    pub(super) fn user_request(
        &self,
        host: usize,
        index: usize,
        application: &Application,
        route: Route,
    ) -> UserRequest {
        let (came, limit) = (self.now(), application.users.map_or(Duration::ZERO, |users| users.timeout));
        let usual = self.lock().facts.roster.handling_time(application);
        let (open, deadline) = (self.open_request(Entry::Users(index), host, Patience { usual, limit }), came + limit);
        let facts = &mut self.lock().facts;
        let faults = || facts.truth.in_force(Window::moment(came));
        let is_unrelated = deadline <= facts.roster.duration
            && faults().next().is_some()
            && !faults()
                .any(|fault| matches!(fault, FaultKind::Demand { .. }) || route.meets(facts, application, fault));
        facts.ledger.requests_at(came).all += 1;
        facts.ledger.unrelated.all += u64::from(is_unrelated);
        let is_compared = is_unrelated && came >= facts.trouble().start + SETTLING_TIME;
        let services = is_compared.then(|| route.services(facts, application));
        if let Some(services) = &services {
            facts.ledger.unrelated_by_services.entry(services.clone()).or_default().all += 1;
        }
        UserRequest { open, came, deadline, is_unrelated, services }
    }

    /// Records a response, which counts if its user is still waiting.
    pub(super) fn responded(&self, request: UserRequest, verdict: Verdict) {
        let is_served = verdict == Verdict::Good;
        request.open.end(is_served);
        if self.now() <= request.deadline {
            let ledger = &mut self.lock().facts.ledger;
            ledger.requests_at(request.came).served += u64::from(is_served);
            ledger.requests_at(request.came).excused += u64::from(verdict == Verdict::Error);
            ledger.unrelated.served += u64::from(is_served && request.is_unrelated);
            if let Some(services) = request.services {
                ledger.unrelated_by_services.entry(services).or_default().part += u64::from(is_served);
            }
        }
    }

    /// Records a request of `callers`.
    pub(super) fn caller_request(&self, host: usize, service: PathId, callers: &Callers) -> OpenRequest {
        let state = self.lock();
        let entry = Entry::Callers(state.facts.roster.find(callers.named_service()).unwrap_or(service));
        let usual = state.facts.roster.response_time(service) * callers.pattern.in_turn + callers.pattern.hold();
        drop(state);
        self.open_request(entry, host, Patience { usual, limit: Duration::MAX })
    }

    /// Returns the share of its capacity that faults have left a service.
    pub(super) fn capacity_share(&self, service: PathId) -> f64 {
        self.lock().queues.get(&service).map_or(1.0, |queue| queue.condition().capacity)
    }

    /// Records that a request finds no free worker.
    pub(super) fn pool_exhausted(&self, host: usize, application: &Application) {
        let at = self.now();
        self.lock().timeline.pool_exhausted(at, host, application);
    }

    /// Records how long a request waited for a worker of a service's application.
    pub(super) fn waited(&self, service: PathId, came: Duration) {
        let at = self.now();
        self.lock().enter(at, service, &[Note::Waited { came, wait: at.saturating_sub(came) }]);
    }
}
