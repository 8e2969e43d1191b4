//! Health checks: has services pinged whose turn it is, and takes in what comes of it here and at peers.
//!
//! Who pings and what it means is decided in `core/checks`, what follows for calls in the registry. Pings that fail say
//! nothing against real calls that go well: so it is noted how many had, when the first ping failed.

use std::collections::BTreeMap;

use tokio::sync::mpsc;

use super::engine::Engine;
use super::proxies::reported_calls;
use crate::config::HealthCheck;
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

    /// Checks what the configuration says from now on.
    pub(super) fn plan(&mut self, engine: &mut Engine, now: MonoTime) {
        let written = engine.config.health_checks();
        for (service, before) in &self.written {
            if written.get(service) != Some(before) {
                self.checks.begin_anew(service);
                self.wrong.remove(service);
            }
        }
        let plans = written.iter().map(|(service, check)| (service.clone(), check.plan())).collect();
        self.checks.plan(plans, now.max(SETTLED), &mut engine.rng);
        self.written = written;
    }

    /// Has the services pinged that are due.
    pub(super) fn ping_due(&mut self, engine: &mut Engine, now: MonoTime) {
        if self.checks.deadline().is_none_or(|due| now < due) {
            return;
        }
        for service in self.checks.due(now, engine.registry.peers(), &mut engine.rng) {
            let check = self.written.get(&service).cloned();
            let sent = check.is_some_and(|check| {
                let order = PingOrder { service: service.clone(), check };
                engine.outlets.pings.as_ref().is_some_and(|pings: &mpsc::Sender<_>| pings.try_send(order).is_ok())
            });
            if !sent {
                self.checks.not_made(&service);
            }
        }
    }

    /// A ping of this host has ended; what was wrong, if it failed.
    pub(super) fn pinged(
        &mut self,
        engine: &mut Engine,
        now: MonoTime,
        service: &ServiceName,
        ended: &Result<(), String>,
    ) {
        let is_in_trouble = is_in_trouble(engine, service);
        match ended {
            Ok(()) => drop(self.wrong.remove(service)),
            Err(why) => {
                let why: String = why.chars().take(WRONG_MAX).collect();
                if self.wrong.get(service) != Some(&why) {
                    tracing::info!(%service, why, "a health check fails");
                    self.wrong.insert(service.clone(), why);
                }
            }
        }
        engine.counters.health_checks.one();
        engine.counters.health_checks_failed.add(u64::from(ended.is_err()));
        self.checks.ended(service, ended.is_ok(), is_in_trouble);
        if ended.is_ok() && is_in_trouble {
            let (registry, mut turn) = engine.turn(now);
            registry.ping_succeeded(&mut turn, service);
        }
        self.judge(engine, now);
        engine.publish_soon();
    }

    /// A peer tells of its pings of a service.
    pub(super) fn hear(
        &mut self,
        engine: &mut Engine,
        now: MonoTime,
        host: HostId,
        service: &ServiceName,
        pings: Option<Pings>,
    ) {
        if self.checks.heard(host, service.clone(), pings) {
            let (registry, mut turn) = engine.turn(now);
            registry.ping_succeeded(&mut turn, service);
        }
        self.judge(engine, now);
    }

    /// What follows from all pings that fail.
    pub(super) fn judge(&mut self, engine: &mut Engine, now: MonoTime) {
        let complained_of = self.checks.complained_of(engine.registry.peers());
        self.went_well.retain(|service, _| complained_of.contains(service));
        for service in complained_of {
            let well = reported_calls(engine, &service).good;
            let before = *self.went_well.entry(service.clone()).or_insert(well);
            if let Some(reason) = self.checks.illness(now, engine.registry.peers(), &service)
                && well == before
            {
                let (registry, mut turn) = engine.turn(now);
                registry.pings_fail(&mut turn, &service, reason);
            }
        }
    }
}

/// Whether a good ping of a service would be news.
fn is_in_trouble(engine: &Engine, service: &ServiceName) -> bool {
    let is_away = |view: &crate::core::services::Service| {
        view.state() != StateKind::Closed && view.breaker.state().hold().is_none()
    };
    engine.services().view(service.as_str()).is_some_and(is_away) || engine.registry.peers().report_on(service)
}

/// Most characters kept of what was wrong.
const WRONG_MAX: usize = 200;

/// From when on an agent pings: it knows its peers by then, and what they check.
const SETTLED: MonoTime = MonoTime::from_millis(5_000);
