//! Applications with worker pools, through which a hang spreads from a service to its callers.

use std::time::Duration;

use super::Callers;

/// A program with a worker pool on each of its hosts. It handles the calls to the service of its name, if there is one.
#[derive(Clone, Debug, PartialEq)]
pub struct Application {
    pub name: String,
    pub hosts: Vec<usize>,
    /// The workers on each host. A request holds one until its calls have ended.
    pub workers: usize,
    /// Whether its library knows that number.
    pub declares_workers: bool,
    /// Whether all calls of a request share a scope.
    pub has_scope: bool,
    /// The requests that may wait on each host. Further ones are refused.
    pub queue: usize,
    /// The time that a request takes before its calls.
    pub latency: Duration,
    pub users: Option<Users>,
    /// The time after which its balancer skips a host that it cannot reach; `None` if it never does.
    pub eject_after: Option<Duration>,
    /// The calls of a request, in order.
    pub calls: Vec<Step>,
}

/// Requests from outside, which no breaker guards.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Users {
    /// Requests per second on each host.
    pub rate: f64,
    /// A later response does not count as served.
    pub timeout: Duration,
}

/// A call that some of an application's requests make.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    pub share: f64,
    /// Whether the request continues after an error of this call.
    pub is_optional: bool,
    /// The calls to each instance of the service, of which a request makes one. Never empty.
    pub instances: Vec<Callers>,
}

impl Step {
    /// Returns the call to the first instance. The others differ only in their target.
    pub fn callers(&self) -> &Callers {
        &self.instances[0]
    }
}

impl Application {
    /// Returns every service and instance that its calls can reach.
    pub fn reached(&self) -> impl Iterator<Item = &String> {
        self.calls.iter().flat_map(|step| step.callers().reached())
    }
}
