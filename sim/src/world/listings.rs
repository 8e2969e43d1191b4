//! Which instances a service's name lists, and which of them accept connections.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use super::World;
use super::facts::Facts;
use super::roster::PathId;
use super::truth::Window;
use crate::plan::{Down, FaultKind};

impl World {
    /// Removes the instances that are not listed now. If none is, callers keep their list.
    pub(super) fn keep_listed(&self, instances: &mut Vec<&str>) {
        let (at, state) = (self.now(), self.lock());
        let is_listed = |name: &&str| state.facts.roster.find(name).is_none_or(|it| state.facts.is_listed(it, at));
        if instances.iter().any(is_listed) {
            instances.retain(is_listed);
        }
    }

    /// Returns up to `most` listed instances, by the last parts of their names.
    pub(super) fn look_up(&self, host: usize, service: PathId, most: usize, rng: &mut StdRng) -> Vec<String> {
        let at = self.now();
        let state = &mut *self.lock();
        let roster = &state.facts.roster;
        let (mut listed, missing): (Vec<_>, _) =
            roster.covers(service).iter().partition(|it| state.facts.is_listed(**it, at));
        let removed = |it: &PathId| roster.service(*it).is_some_and(|of| of.shape.listed.1 <= at);
        missing.into_iter().filter(removed).for_each(|instance| state.views.names.add_miss(at, host, instance));
        listed.shuffle(rng);
        listed.into_iter().take(most).map(|it| roster.name(it)[roster.name(service).len() + 1..].to_owned()).collect()
    }

    /// Returns whether an instance refuses new connections. It has then closed the others.
    pub(super) fn refuses_connections(&self, instance: &str) -> bool {
        let at = self.now();
        let refuses = |what: &FaultKind| matches!(what, FaultKind::ServiceDown { service, mode: Down::Refuse } if service == instance);
        self.lock().facts.truth.in_force(Window::moment(at)).any(refuses)
    }
}

impl Facts {
    pub(super) fn is_listed(&self, instance: PathId, at: Duration) -> bool {
        self.roster.service(instance).is_none_or(|service| service.shape.is_listed(at))
    }
}
