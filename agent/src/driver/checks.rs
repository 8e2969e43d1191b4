//! Health checks: has services pinged whose turn it is, and takes in what comes of it here and at peers.
//!
//! Who pings and what it means is decided in `core/checks`, what follows for calls in the registry. Pings that fail say
//! nothing against real calls that go well: so it is noted how many had, when the first ping failed.

use std::collections::BTreeMap;

use tokio::sync::mpsc;

use super::Driver;
use crate::config::{Config, HealthCheck};
use crate::core::breaker::state::StateKind;
use crate::core::checks::{Checks, Pings};
use crate::core::name::{HostId, ServiceName};
use crate::core::time::MonoTime;
use crate::mail::PingOrder;

/// The health checks of this host.
#[derive(Debug)]
pub(super) struct HealthChecks {
    pub(super) checks: Checks,
    written: BTreeMap<ServiceName, HealthCheck>,
    /// What was wrong with the last ping of this host, where it failed.
    pub(super) wrong: BTreeMap<ServiceName, String>,
    /// Calls to services that had gone well when pings began to fail.
    went_well: BTreeMap<ServiceName, u64>,
}

impl HealthChecks {
    pub(super) fn new(me: &str, cluster: u64) -> Self {
        let checks = Checks::new(HostId::new(me), cluster);
        Self { checks, written: BTreeMap::new(), wrong: BTreeMap::new(), went_well: BTreeMap::new() }
    }
}

impl Driver {
    /// Checks what the configuration says from now on.
    pub(super) fn plan_checks(&mut self, now: MonoTime, config: &Config) {
        let written = config.health_checks();
        for (service, before) in &self.checking.written {
            if written.get(service) != Some(before) {
                self.checking.checks.begin_anew(service);
                self.checking.wrong.remove(service);
            }
        }
        let plans = written.iter().map(|(service, check)| (service.clone(), check.plan())).collect();
        self.checking.checks.plan(plans, now.max(SETTLED), &mut self.rng);
        self.checking.written = written;
    }

    /// Has the services pinged that are due.
    pub(super) fn ping_due(&mut self, now: MonoTime) {
        if self.checking.checks.deadline().is_none_or(|due| now < due) {
            return;
        }
        for service in self.checking.checks.due(now, self.registry.peers(), &mut self.rng) {
            let check = self.checking.written.get(&service).cloned();
            let sent = check.is_some_and(|check| {
                let order = PingOrder { service: service.clone(), check };
                self.outlets.pings.as_ref().is_some_and(|pings: &mpsc::Sender<_>| pings.try_send(order).is_ok())
            });
            if !sent {
                self.checking.checks.not_made(&service);
            }
        }
    }

    /// A ping of this host has ended; what was wrong, if it failed.
    pub(super) fn pinged(&mut self, now: MonoTime, service: &ServiceName, ended: &Result<(), String>) {
        let is_in_trouble = self.is_in_trouble(service);
        match ended {
            Ok(()) => drop(self.checking.wrong.remove(service)),
            Err(why) => {
                let why: String = why.chars().take(WRONG_MAX).collect();
                if self.checking.wrong.get(service) != Some(&why) {
                    tracing::info!(%service, why, "a health check fails");
                    self.checking.wrong.insert(service.clone(), why);
                }
            }
        }
        self.counters.health_checks.one();
        self.counters.health_checks_failed.add(u64::from(ended.is_err()));
        self.checking.checks.ended(service, ended.is_ok(), is_in_trouble);
        if ended.is_ok() && is_in_trouble {
            let (registry, mut turn) = self.turn(now);
            registry.ping_succeeded(&mut turn, service);
        }
        self.judge_pings(now);
        self.publish_soon();
    }

    /// A peer tells of its pings of a service.
    pub(super) fn hear_pings(&mut self, now: MonoTime, host: HostId, service: &ServiceName, pings: Option<Pings>) {
        if self.checking.checks.heard(host, service.clone(), pings) {
            let (registry, mut turn) = self.turn(now);
            registry.ping_succeeded(&mut turn, service);
        }
        self.judge_pings(now);
    }

    /// What follows from all pings that fail.
    pub(super) fn judge_pings(&mut self, now: MonoTime) {
        let complained_of = self.checking.checks.complained_of(self.registry.peers());
        self.checking.went_well.retain(|service, _| complained_of.contains(service));
        for service in complained_of {
            let well = self.ended(&service).good;
            let before = *self.checking.went_well.entry(service.clone()).or_insert(well);
            if let Some(reason) = self.checking.checks.illness(now, self.registry.peers(), &service)
                && well == before
            {
                let (registry, mut turn) = self.turn(now);
                registry.pings_fail(&mut turn, &service, reason);
            }
        }
    }

    /// Whether a good ping of a service would be news.
    fn is_in_trouble(&self, service: &ServiceName) -> bool {
        let is_away = |view: &crate::core::services::Service| {
            view.state() != StateKind::Closed && view.breaker.state().hold().is_none()
        };
        self.registry.services().view(service.as_str()).is_some_and(is_away) || self.registry.peers().speak_of(service)
    }
}

/// Most characters kept of what was wrong.
const WRONG_MAX: usize = 200;

/// From when on an agent pings: it knows its peers by then, and what they check.
const SETTLED: MonoTime = MonoTime::from_millis(5_000);
