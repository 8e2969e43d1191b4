//! Connects `core/src/checks` to the configuration, the task that sends pings, and gossip.

use std::collections::BTreeMap;
use std::sync::Arc;

use breaker_client::wire::Reason;

use super::engine::Engine;
use crate::config::HealthCheck;
use crate::core::checks::{Checks, Pings};
use crate::core::name::{HostId, ServiceName, namespace_of, plain_of};
use crate::core::time::MonoTime;
use crate::mail::{PingError, PingRequest};
use crate::notices::{Source, notice};

/// The health checks of this host.
#[derive(Debug)]
pub(super) struct HealthChecks {
    pub(super) checks: Checks,
    written: Arc<BTreeMap<ServiceName, HealthCheck>>,
    /// The error of this host's last ping, for each service where it failed or could not start.
    wrong: BTreeMap<ServiceName, String>,
}

impl HealthChecks {
    pub(super) fn new(me: &str, cluster: u64) -> Self {
        let checks = Checks::new(HostId::new(me), cluster);
        Self { checks, written: Arc::default(), wrong: BTreeMap::new() }
    }

    /// Applies the configured health checks. A check whose settings changed starts over.
    pub(super) fn plan(&mut self, engine: &mut Engine, now: MonoTime) {
        let written = Arc::clone(engine.config.health_checks());
        for (service, before) in self.written.iter() {
            if written.get(service) != Some(before) {
                self.checks.begin_anew(service);
                self.wrong.remove(service);
            }
        }
        let plans = written.iter().map(|(service, check)| (service.clone(), check.plan())).collect();
        self.checks.plan(plans, now.max(SETTLED), &mut engine.rng);
        self.written = written;
    }

    /// Requests the pings that are due.
    pub(super) fn ping_due(&mut self, engine: &mut Engine, now: MonoTime) {
        if self.checks.deadline().is_none_or(|due| now < due) {
            return;
        }
        for service in self.checks.due(now, engine.registry.peers(), &mut engine.rng) {
            let check = self.written.get(&service).cloned();
            let sent = check.is_some_and(|check| {
                let request = PingRequest { service: service.clone(), check };
                engine.outlets.pings.as_ref().is_some_and(|pings| pings.try_send(request).is_ok())
            });
            if !sent {
                engine.counters.health_checks_delayed.add(engine.outlets.pings.is_some().into());
                self.checks.not_made(&service);
            }
        }
    }

    /// Records the result of a ping from this host.
    pub(super) fn pinged(
        &mut self,
        engine: &mut Engine,
        now: MonoTime,
        service: &ServiceName,
        ended: &Result<(), PingError>,
    ) {
        self.note_error(service, ended);
        if let Err(PingError::CannotStart(_)) = ended {
            engine.counters.health_checks_not_started.one();
            self.checks.withdraw(service);
            return engine.publish_soon();
        }
        engine.counters.health_checks.one();
        engine.counters.health_checks_failed.add(u64::from(ended.is_err()));
        let (registry, mut context) = engine.context(now);
        self.checks.apply_own(&mut context, registry, service, ended.is_ok());
        engine.publish_soon();
    }

    /// Keeps the error of a ping, and logs it if it is new.
    fn note_error(&mut self, service: &ServiceName, ended: &Result<(), PingError>) {
        let why: String = match ended {
            Ok(()) => return drop(self.wrong.remove(service)),
            Err(PingError::Failed(why) | PingError::CannotStart(why)) => why.chars().take(WRONG_MAX).collect(),
        };
        if self.wrong.get(service) == Some(&why) {
            return;
        }
        if let Err(PingError::CannotStart(_)) = ended {
            tracing::warn!(%service, why, "a health check cannot start on this host");
        } else {
            tracing::info!(%service, why, "health check failing");
        }
        self.wrong.insert(service.clone(), why);
    }

    /// Returns why this host's pings of a service fail or cannot start, if they do.
    pub(super) fn error(&self, service: &ServiceName) -> Option<&String> {
        self.wrong.get(service).filter(|_| self.checks.has_problem(service))
    }

    /// Raises one notice for all checks that cannot start, or clears it.
    pub(super) fn update_notice(&self, engine: &Engine, now: MonoTime) {
        let mut withdrawn = self.checks.withdrawn();
        let raised = withdrawn.next().map(|service| {
            let why = self.error(service).map_or("", String::as_str);
            let others = match withdrawn.count() {
                0 => String::new(),
                more => format!(" (and of {more} more, see the log)"),
            };
            let text = format!(
                "the health check of {service}{others} cannot start on this host, so only other hosts can run it: {why}"
            );
            notice("health_check_cannot_start", text)
        });
        engine.notices.update(Source::HealthChecks, raised.into_iter().chain(self.bypassed(engine)).collect(), now);
    }

    /// A notice about a check under a plain name, if that name is called only in a namespace.
    fn bypassed(&self, engine: &Engine) -> Option<Reason> {
        self.written.first_key_value()?;
        let services = engine.services();
        let is_unused = |plain: &str| {
            self.written.contains_key(plain) && !services.view(plain).is_some_and(|view| view.was_called())
        };
        let mut called = services.views_after(None).filter(|view| view.was_called()).map(|view| view.name.as_str());
        let full = called.find(|full| {
            namespace_of(full).is_some() && !self.written.contains_key(*full) && is_unused(plain_of(full))
        })?;
        let plain = plain_of(full);
        let text =
            format!("the health check of {plain} does not cover {full}: put it under that name, or share {plain}");
        Some(notice("health_check_bypassed", text))
    }

    /// Records a peer's ping results for a service.
    pub(super) fn receive(
        &mut self,
        engine: &mut Engine,
        now: MonoTime,
        host: HostId,
        service: &ServiceName,
        pings: Option<Pings>,
    ) {
        let (registry, mut context) = engine.context(now);
        self.checks.apply_peer(&mut context, registry, host, service, pings);
    }

    pub(super) fn judge(&mut self, engine: &mut Engine, now: MonoTime) {
        let (registry, mut context) = engine.context(now);
        self.checks.judge(&mut context, registry);
    }
}

/// Most characters kept of a ping's error.
const WRONG_MAX: usize = 200;

/// Pings start this long after startup, when the agent knows its peers and what they check.
const SETTLED: MonoTime = MonoTime::from_millis(5_000);
