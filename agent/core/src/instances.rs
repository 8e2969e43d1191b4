//! Weighs the instances that balancers offer as alternatives. A weight moves calls, and rejects none.
//!
//! Each bad call beyond what an instance's siblings explain divides its weight by four (`weight`). A weight has no
//! state of its own. The evidence decays, so an avoided instance gets a trickle of calls again, and those renew the
//! evidence if the fault remains. Hosts combine their evidence, so they share that trickle. Weights are relaxed if the
//! healthy instances cannot carry the load (`load` and `relief`). `health` keeps each instance's state, and replaces
//! the trickle to a broken instance with single test calls.
//!
//! Instances are not in the table of services. They need no breaker, and so cannot displace one.

mod blame;
mod delay;
mod evidence;
mod guidance;
mod health;
mod load;
mod lookups;
mod outliers;
mod overload;
mod recent;
mod record;
mod relief;
mod run;
mod shortage;
mod siblings;
mod weight;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::name::{HostId, ServiceName};
use crate::outcome::Call;
use crate::services::Services;
use crate::time::MonoTime;
pub use blame::{PROXIES, Process};
pub use evidence::{AUDIENCE_MAX, Counts, Evidence, Instance, InstanceEvidence, LISTED_MAX};
pub use guidance::{ChoiceGuidance, InstanceGuidance, is_weighted, observation_of};
pub use health::State;
pub use lookups::{Answer, Unlisted};
pub use outliers::{Faults, Outliers, Usage, spread_weight};
pub use record::Observation;
pub use run::{LatestCall, LatestCalls, RunReport};
pub use siblings::Siblings;
pub use weight::Weight;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Instances {
    services: BTreeMap<ServiceName, Siblings>,
    /// The number of instances, over all services.
    tracked: usize,
    deadline: Option<MonoTime>,
    /// When a limit last kept an instance from being weighed.
    pub limited_at: Option<MonoTime>,
    stagger: f64,
}

impl Instances {
    /// `stagger` is from 0 to 1, and differs between hosts. A lower one tests an avoided instance sooner.
    pub fn staggered(stagger: f64) -> Self {
        Self { stagger, ..Self::default() }
    }

    pub fn of(&self, service: &str) -> Option<&Siblings> {
        self.services.get(service)
    }

    /// Records how many instances a library chooses from.
    pub fn offer(&mut self, now: MonoTime, service: &ServiceName, instances: u32) {
        self.update(now, service, |siblings| siblings.offer(now, instances));
    }

    /// Records whether the overload control could reject a library's calls. It cannot if the balancer is used without a
    /// guard, because the library then never asks for a permit.
    pub fn record_guard(&mut self, now: MonoTime, service: &str, services: &Services) {
        if let Some(siblings) = self.services.get_mut(service) {
            siblings.can_reject = services.view(service).is_some_and(|of| of.may_limit() && of.is_wanted(now));
        }
    }

    /// Records a library's DNS answer. A single address matters only for a service that has had several.
    pub fn record_lookup(&mut self, now: MonoTime, service: &ServiceName, answer: Answer<'_>) {
        if answer.addresses.len() > 1 || self.services.contains_key(service) {
            self.update(now, service, |siblings| siblings.record_lookup(now, answer));
        }
    }

    /// See [`Siblings::record_test`].
    pub fn record_test(&mut self, now: MonoTime, service: &ServiceName, instance: &str) {
        if self.services.contains_key(service) {
            self.update(now, service, |siblings| siblings.record_test(now, instance));
        }
    }

    /// Records identical calls of a process to an instance.
    pub fn record(
        &mut self,
        now: MonoTime,
        process: Process,
        service: &ServiceName,
        (instance, seen, calls): (&str, Observation, u32),
    ) {
        let siblings = self.of(service.as_str());
        let has_room = self.tracked < INSTANCES_MAX && siblings.is_none_or(|of| of.called().len() < SIBLINGS_MAX);
        if has_room || siblings.is_some_and(|of| of.has_called(instance)) {
            self.update(now, service, |siblings| siblings.record_of(now, process, instance, seen, calls));
        } else {
            self.limited_at = Some(now);
        }
    }

    /// Keeps the kind of a call that was just recorded as failed, for the views.
    pub fn note_failure(&mut self, service: &str, instance: &str, call: &Call) {
        self.outliers_mut(service).into_iter().for_each(|outliers| outliers.health.note_kind(instance, call));
    }

    /// Takes a peer's evidence, if this host balances the service too.
    pub fn receive(&mut self, now: MonoTime, host: HostId, service: &ServiceName, evidence: Evidence) {
        if self.services.contains_key(service) {
            self.update(now, service, |siblings| siblings.receive(host, evidence));
        }
    }

    /// See [`Siblings::receive_latest_calls`].
    pub fn receive_latest_calls(&mut self, now: MonoTime, host: &HostId, service: &ServiceName, calls: LatestCalls) {
        if self.services.contains_key(service) {
            self.update(now, service, |siblings| siblings.receive_latest_calls(now, host, calls));
        }
    }

    /// What operators are told of a service's instances, if this host balances it.
    pub fn outliers_mut(&mut self, service: &str) -> Option<&mut Outliers> {
        self.services.get_mut(service).map(|siblings| &mut siblings.outliers)
    }

    /// See [`Siblings::look_for_queue`].
    pub fn look_for_queue(&mut self, service: &str, instance: &str, backlog: Option<Duration>) {
        self.services.get_mut(service).into_iter().for_each(|siblings| siblings.look_for_queue(instance, backlog));
    }

    pub fn deadline(&self) -> Option<MonoTime> {
        self.deadline
    }

    /// Updates the weights that are due. Returns their services, each with any evidence for peers.
    pub fn review(&mut self, now: MonoTime) -> Vec<(ServiceName, Option<Evidence>)> {
        if self.deadline.is_none_or(|at| now < at) {
            return Vec::new();
        }
        let due = self.services.iter_mut().filter(|(_, siblings)| siblings.deadline() <= now);
        let reviewed = due.map(|(service, siblings)| (service.clone(), siblings.review(now))).collect();
        self.services.retain(|_, siblings| !siblings.is_forgotten(now));
        self.tracked = self.services.values().map(|siblings| siblings.called().len()).sum();
        self.deadline = self.services.values().map(Siblings::deadline).min();
        reviewed
    }

    fn update(&mut self, now: MonoTime, service: &ServiceName, change: impl FnOnce(&mut Siblings)) {
        if self.services.len() >= BALANCED_MAX && !self.services.contains_key(service) {
            self.limited_at = Some(now);
            return;
        }
        let siblings = self.services.entry(service.clone()).or_insert_with(|| Siblings::new(now));
        let before = siblings.called().len();
        change(siblings);
        self.tracked = self.tracked + siblings.called().len() - before;
        self.deadline = self.deadline.into_iter().chain([siblings.deadline()]).min();
    }
}

/// Whether a text can name an instance.
pub fn is_instance(text: &str) -> bool {
    !text.contains('/') && ServiceName::parse_plain(text).is_ok()
}

/// The most instances of one service. A rollout can replace 1,000 instances several times before the first are
/// forgotten.
pub const SIBLINGS_MAX: usize = 4_000;

/// The most instances over all services, at about a kilobyte each, and the most services that have instances.
pub const INSTANCES_MAX: usize = 20_000;
pub const BALANCED_MAX: usize = 1_000;
