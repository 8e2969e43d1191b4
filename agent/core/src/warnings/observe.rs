//! Which calls count towards a warning or a chain, and when a latency limit is checked.

use std::collections::BTreeSet;
use std::time::Duration;

use super::losses::{Attempts, Fate, HALF_SECOND};
use super::{Observation, Server, WARN_AT, WarningChange, Warnings};
use crate::breaker::state::StateKind;
use crate::cluster::peers::Peers;
use crate::name::top_of;
use crate::outcome::{Call, Cause, Outcome};
use crate::services::{Service, Services};
use crate::time::MonoTime;

impl Warnings {
    /// Records identical calls from the service `caller`, and returns the warnings that changed.
    pub fn observe(
        &mut self,
        services: &Services,
        now: MonoTime,
        caller: &str,
        service: &str,
        call: &Call,
        calls: u32,
    ) -> Vec<WarningChange> {
        let outcome = classified(services, service, call);
        let fate = match outcome {
            Outcome::Success | Outcome::Ignored => Fate::Served,
            Outcome::Failure if call.cause().is_some_and(Cause::is_unreachable) => Fate::Unreachable,
            Outcome::Failure | Outcome::Timeout | Outcome::Throttled => Fate::Failed,
            Outcome::Cancelled | Outcome::Abandoned => return Vec::new(),
        };
        self.record_fate(now, caller, service, fate, calls);
        if outcome == Outcome::Throttled {
            return Vec::new();
        }
        let failed = fate != Fate::Served;
        let usual =
            services.view(top_of(service)).and_then(|view| view.backlogs.usual_latency()).unwrap_or_default().p90;
        let ended = Observation { caller, usual, service: top_of(service), took: call.duration, failed, calls };
        let mut changes = Vec::from_iter(self.ended(now, &ended));
        if let Some(took) = call.duration
            && let Some(view) = services.view(top_of(service))
            && view.breaker.policy().is_long(took)
        {
            changes.extend(self.limit(now, view.name.as_str(), services.exceeded(now, &view.name)));
        }
        changes
    }

    /// Records rejected calls from the service `caller`.
    pub fn observe_rejections(&mut self, now: MonoTime, caller: &str, service: &str, calls: u32) {
        self.record_fate(now, caller, service, Fate::Rejected, calls);
    }

    /// Whether calls may be retried, given that the breakers allow it. A warning forbids it, because retries can bring
    /// down a slow service.
    pub fn allows_retries(&self, service: &str) -> bool {
        !self.is_warned(top_of(service))
    }

    /// Updates the chains, and ends the warnings of services that are no longer called or are back within their latency
    /// limits.
    pub fn review<'a>(
        &mut self,
        services: &Services,
        peers: &Peers,
        servers: impl Iterator<Item = Server<'a>>,
        now: MonoTime,
    ) -> Vec<WarningChange> {
        if now.since(self.traced_at) >= HALF_SECOND {
            self.traced_at = now;
            let blocked = services.taken().filter(|(_, service)| self.is_blocked(service, now));
            let blocked: BTreeSet<&str> = blocked.map(|(_, service)| service.name.top()).collect();
            self.trace(now, &blocked, peers, servers);
        }
        let mut changes = self.silenced(now);
        for name in self.limited() {
            let exceeded = services.view(&name).and_then(|view| services.exceeded(now, &view.name));
            changes.extend(self.limit(now, &name, exceeded));
        }
        changes
    }

    /// Whether calls hang or are rejected. One instance blocks its service only if no other one answers.
    fn is_blocked(&self, service: &Service, now: MonoTime) -> bool {
        let is_open = matches!(service.state(), StateKind::Open | StateKind::HalfOpen | StateKind::ForcedOpen);
        let rejects = service.parent.is_none() && (is_open || service.backlog_reason().is_some());
        let last_answer = || self.services.get(service.name.top()).map(|watched| watched.last_called);
        rejects
            || service.backlogs.overdue() >= STALLED_MIN
                && last_answer().is_some_and(|at| now.since(at) >= STALLED_AFTER)
    }

    fn record_fate(&mut self, now: MonoTime, caller: &str, service: &str, fate: Fate, calls: u32) {
        let Some(service) = self.linked(now, caller, top_of(service)) else { return };
        let Some(link) = service.callers.get_mut(caller) else { return };
        let attempts = Attempts { fate, calls, usually_failing: link.baseline.failing(now) };
        link.count(now, calls);
        link.losses.record(now, attempts);
        let is_unusual =
            service.score.slow >= WARN_AT || service.warning.as_ref().is_some_and(|warning| !warning.failing);
        if fate == Fate::Served && is_unusual && link.was_last_unusual() {
            service.course.record_slowness(now);
        }
        service.course.record(now, attempts);
    }
}

/// The call's outcome as the service's policy classifies it.
fn classified(services: &Services, service: &str, call: &Call) -> Outcome {
    if call.outcome == Outcome::Success {
        return Outcome::Success;
    }
    services.view(service).map_or(call.outcome, |view| view.breaker.policy().classify(call))
}

/// Overdue calls hang if no other call has ended for this long. While other calls are answered, they may be long polls.
const STALLED_AFTER: Duration = Duration::from_secs(3);

/// One or two long calls may be streams.
const STALLED_MIN: u64 = 3;
