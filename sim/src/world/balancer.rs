//! The load balancer of a service that an application handles.
//!
//! A call first passes the service's own queue and faults. Instead of a good answer, it then goes to the next running
//! instance over the simulated network, and the instance's answer goes back to the caller. With `eject_after`, the
//! balancer skips an instance that the network has hidden from it for that long.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use super::World;
use super::roster::PathId;
use super::service::{Answer, Verdict, question};
use super::truth::Window;

#[derive(Default)]
pub(super) struct Balancer {
    /// The host and the address of each running instance, the next one first.
    instances: VecDeque<(usize, SocketAddr)>,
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
    pub(super) fn register(&self, name: &str, host: usize, address: SocketAddr) -> Option<Registration> {
        let mut state = self.lock();
        let service = state.facts.roster.find(name)?;
        state.balancers.get_mut(&service)?.instances.push_back((host, address));
        Some(Registration { world: self.clone(), service, address })
    }

    /// Returns the datagram to send for a call that has passed a service's queue, and its destination.
    pub(super) fn dispatch(&self, at: Duration, service: PathId, answer: Answer) -> (Vec<u8>, SocketAddr) {
        let state = &mut *self.lock();
        let Some(balancer) = state.balancers.get_mut(&service).filter(|_| answer.verdict == Verdict::Good) else {
            return (answer.bytes().to_vec(), answer.to);
        };
        let (roster, truth) = (&state.facts.roster, &state.facts.truth);
        let eject_after = roster.application(service).and_then(|application| application.eject_after);
        let is_hidden = |host, at| truth.blocks_calls(host, roster.name(service), Window::moment(at));
        let is_ejected =
            |host| eject_after.is_some_and(|after| is_hidden(host, at) && is_hidden(host, at.saturating_sub(after)));
        let Some(next) = balancer.instances.iter().position(|(host, _)| !is_ejected(*host)) else {
            state.facts.truth.strain(at, service);
            return (Answer { verdict: Verdict::Unavailable, ..answer }.bytes().to_vec(), answer.to);
        };
        let (_, instance) = balancer.instances[next];
        balancer.instances.rotate_left(next + 1);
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
            balancer.instances.retain(|(_, address)| *address != self.address);
        }
    }
}
