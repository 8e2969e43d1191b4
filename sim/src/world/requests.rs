//! The requests of applications: which services each one needs, and whether its user was served.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::World;
use super::facts::Facts;
use super::roster::PathId;
use super::service::Note;
use super::truth::Window;
use crate::partition::blocks_calls;
use crate::plan::FaultKind;
use crate::plan::application::{Application, Step};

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

    /// Returns the calls that the request makes in an application, each with its own route.
    pub(super) fn calls(self, application: &Application) -> impl Iterator<Item = (&Step, Self)> {
        let mut rng = StdRng::seed_from_u64(self.0);
        application.calls.iter().filter_map(move |step| {
            if rng.random_bool(step.share) { Some((step, Self::of(rng.random()))) } else { None }
        })
    }

    /// Returns whether the request needs a call that a fault can affect directly.
    fn meets(self, facts: &Facts, application: &Application, fault: &FaultKind) -> bool {
        self.calls(application).any(|(Step { callers, .. }, route)| {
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
#[derive(Clone, Copy)]
pub(super) struct UserRequest {
    came: Duration,
    deadline: Duration,
    is_unrelated: bool,
}

impl World {
    pub(super) fn user_request(&self, application: &Application, route: Route) -> UserRequest {
        let came = self.now();
        let deadline = came + application.users.map_or(Duration::ZERO, |users| users.timeout);
        let facts = &mut self.lock().facts;
        let faults = || facts.truth.in_force(Window::moment(came));
        let is_unrelated = deadline <= facts.roster.duration
            && faults().next().is_some()
            && !faults().any(|fault| route.meets(facts, application, fault));
        facts.ledger.requests_at(came).all += 1;
        facts.ledger.unrelated.all += u64::from(is_unrelated);
        UserRequest { came, deadline, is_unrelated }
    }

    /// Records a good response, which counts if its user is still waiting.
    pub(super) fn responded(&self, request: UserRequest) {
        if self.now() <= request.deadline {
            let ledger = &mut self.lock().facts.ledger;
            ledger.requests_at(request.came).served += 1;
            ledger.unrelated.served += u64::from(request.is_unrelated);
        }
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
