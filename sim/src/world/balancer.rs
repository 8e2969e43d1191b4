//! The load balancer of a service that an application handles.
//!
//! A call first passes the service's own queue and faults. Instead of a good answer, it then goes to the next running
//! instance over the simulated network, and the instance's answer goes back to the caller.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use super::World;
use super::roster::PathId;
use super::service::{Answer, Verdict, question};

#[derive(Default)]
pub(super) struct Balancer {
    instances: VecDeque<SocketAddr>,
    /// The caller and the start of each unanswered call, by its number.
    forwarded: BTreeMap<u64, (SocketAddr, Duration)>,
}

/// Keeps an instance in its balancer until its host dies.
pub(super) struct Registration {
    world: World,
    pub(super) service: PathId,
    address: SocketAddr,
}

impl Balancer {
    /// Forgets the calls older than `longest`, and returns whether any is older than `long`.
    pub(super) fn sweep(&mut self, at: Duration, long: Duration, longest: Duration) -> bool {
        let is_late = self.forwarded.values().any(|(_, since)| *since + long <= at);
        self.forwarded.retain(|_, (_, since)| *since + longest >= at);
        is_late
    }
}

impl World {
    /// Registers an instance of an application. Returns `None` if no service has its name.
    pub(super) fn register(&self, name: &str, address: SocketAddr) -> Option<Registration> {
        let mut state = self.lock();
        let service = state.facts.roster.find(name)?;
        state.balancers.get_mut(&service)?.instances.push_back(address);
        Some(Registration { world: self.clone(), service, address })
    }

    /// Returns the datagram to send for a call that has passed a service's queue, and its destination.
    pub(super) fn dispatch(&self, at: Duration, service: PathId, answer: Answer) -> (Vec<u8>, SocketAddr) {
        let mut state = self.lock();
        let Some(balancer) = state.balancers.get_mut(&service).filter(|_| answer.verdict == Verdict::Good) else {
            return (answer.bytes().to_vec(), answer.to);
        };
        let Some(instance) = balancer.instances.front().copied() else {
            state.facts.truth.strain(at, service);
            return (Answer { verdict: Verdict::Refused, ..answer }.bytes().to_vec(), answer.to);
        };
        balancer.instances.rotate_left(1);
        balancer.forwarded.insert(answer.id, (answer.to, at));
        (question(answer.id).to_vec(), instance)
    }

    /// Returns the answer for the caller, if a datagram is an instance's answer to a forwarded call.
    pub(super) fn relay(&self, at: Duration, service: PathId, datagram: &[u8]) -> Option<Answer> {
        let (id, verdict) = Answer::read(datagram)?;
        let mut state = self.lock();
        let (to, _) = state.balancers.get_mut(&service)?.forwarded.remove(&id)?;
        if verdict != Verdict::Good {
            state.facts.truth.strain(at, service);
        }
        Some(Answer { id, to, verdict })
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        if let Some(balancer) = self.world.lock().balancers.get_mut(&self.service) {
            balancer.instances.retain(|address| *address != self.address);
        }
    }
}
