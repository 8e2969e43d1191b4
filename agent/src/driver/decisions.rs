//! Writes decisions to the shared page, and wakes the connections that subscribe to them.
//!
//! Only services whose slot a client has asked for are written. Every change of a decision appears in the registry's
//! effects, and applies to the service's descendants too.

use breaker_client::wire::{
    BATCH_MAX, CALLS_IN_FLIGHT_MAX, Decision, Failure, FailureCode, Located, Permits, Purpose, Response, Retry,
    TENANT_MAX, Used,
};

use super::convert::{answers, evidence};
use super::rejections::RejectedBy;
use super::{Asker, Driver};
use crate::core::admission::Outlook;
use crate::core::breaker::state::StateKind;
use crate::core::policy::Rate;
use crate::core::services::users::Caller;
use crate::core::services::{PermitPurpose, SlotId};
use crate::core::time::MonoTime;
use crate::encoding;
use crate::mail::ConnectionId;

impl Driver {
    /// Returns the service's slot on the page.
    pub(super) fn locate(&mut self, now: MonoTime, asker: Asker<'_>, service: &str) -> Result<Response, Failure> {
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        let located = registry.locate(&mut context, service).map_err(answers::failed)?;
        let none = || {
            let text = "the service has no slot in shared memory: acquire a permit for each call".to_owned();
            answers::failure(FailureCode::Busy, text)
        };
        let located = located.filter(|_| self.engine.outlets.page.is_some()).ok_or_else(none)?;
        self.write_decisions(now);
        let tenant = self.write_decision(now, located.slot).ok_or_else(none)?;
        if let Some(connection) = asker.connection.and_then(|connection| self.connections.get_mut(&connection)) {
            connection.reads_page = true;
        }
        Ok(Response::Located(Located {
            place: located.slot.0,
            tenant,
            timeout_us: located.timeout.map(encoding::micros),
            slow_us: located.slow.map(encoding::micros),
        }))
    }

    /// Records how many calls a client granted and rejected using the page.
    pub(super) fn take_used(
        &mut self,
        now: MonoTime,
        connection: ConnectionId,
        services: &[Used],
    ) -> Result<Response, Failure> {
        if services.len() > BATCH_MAX {
            let text = format!("a request is limited to {BATCH_MAX} services; this one has {}", services.len());
            return Err(answers::failure(FailureCode::InvalidArgument, text));
        }
        if let Some(Used { service, under_way: in_flight, .. }) =
            services.iter().find(|used| used.under_way > CALLS_IN_FLIGHT_MAX)
        {
            let text =
                format!("{in_flight} calls to {service} are reported in flight, the maximum is {CALLS_IN_FLIGHT_MAX}");
            return Err(answers::failure(FailureCode::InvalidArgument, text));
        }
        // Validate all entries first, so that an invalid request changes nothing.
        for Used { service, .. } in services {
            self.engine
                .registry
                .query(now, Caller::Nobody, service, &*self.engine.config)
                .map_err(answers::failed)?
                .ok();
        }
        for Used { service, granted, rejected, under_way: in_flight } in services {
            // An entry that only updates the calls in flight does not count as demand.
            if (*granted, *rejected) != (0, 0) {
                let (registry, mut context) = self.engine.context(now);
                let used = registry.used(&mut context, service, *granted, *rejected);
                used.map_err(answers::failed)?;
            }
            let asker = self.asker(connection);
            self.record_rejections(now, asker, service, *rejected, RejectedBy::Client);
            if let Some(view) = self.engine.services().view(service) {
                let mut change = self.in_flight.report(connection, &view.name, *granted, *in_flight);
                change.source = self.workers.source(connection, service);
                let caller = self.uid(connection).map_or(Caller::Unnumbered, Caller::User);
                let (registry, mut context) = self.engine.context_for(now, caller);
                registry.track_in_flight(&mut context, service, change);
            }
            self.engine.counters.calls_granted.add(u64::from(*granted));
        }
        Ok(Response::Done)
    }

    /// Shows on the page whether the configuration limits calls, so that clients await the answer to their first one.
    pub(super) fn write_caps(&mut self) {
        if let Some(page) = &mut self.engine.outlets.page {
            page.set_caps(self.engine.config.has_caps());
        }
    }

    /// Rewrites the slots whose decisions have changed.
    pub(super) fn write_decisions(&mut self, now: MonoTime) {
        let mut decided = std::mem::take(&mut self.engine.registry.effects().decided);
        if decided.is_empty() {
            return;
        }
        decided.sort_unstable();
        decided.dedup();
        self.push_decided_weights(now, &decided);
        for slot in decided {
            let is_restricted = self.engine.services().is_restricted(slot);
            if let Some(page) = &mut self.engine.outlets.page {
                page.set_restricted(slot, is_restricted);
            }
            let below: Vec<SlotId> = self.engine.services().below(slot).collect();
            for slot in std::iter::once(slot).chain(below) {
                self.subscriptions.mark_changed(slot);
                if self.engine.outlets.page.as_ref().is_some_and(|page| page.is_taken(slot)) {
                    self.write_decision(now, slot);
                }
            }
        }
    }

    /// Writes one slot and returns its tenant number; `None` if the slot has no service.
    fn write_decision(&mut self, now: MonoTime, slot: SlotId) -> Option<u32> {
        let outlook = self.outlook(now, slot);
        let decision = outlook.as_ref().map(|outlook| self.decision(now, outlook));
        let page = self.engine.outlets.page.as_mut()?;
        let Some((decision, outlook)) = decision.zip(outlook) else {
            page.clear(slot);
            return None;
        };
        page.write(slot, &decision, purpose(outlook.purpose), outlook.until);
        Some(decision.tenant)
    }

    /// A service's outlook. During a drill, each of its calls needs a permit.
    pub(super) fn outlook(&self, now: MonoTime, slot: SlotId) -> Option<Outlook> {
        let services = self.engine.services();
        let mut outlook = services.outlook(now, slot)?;
        outlook.needs_permit |= self.drills.current().is_some_and(|drill| drill.asks(services.name_at(slot).as_str()));
        Some(outlook)
    }

    pub(super) fn decision(&self, now: MonoTime, outlook: &Outlook) -> Decision {
        let cluster_trip = self.engine.services().cluster_trip_view(now, outlook.by.as_str());
        let evidence = evidence::whose(outlook.state, cluster_trip.as_ref());
        // An idle breaker becomes half-open only with its next call. A client that waits for the state to change would never
        // make that call.
        let is_probe_due = outlook.state == StateKind::Open && outlook.needs_permit && outlook.until.is_none();
        Decision {
            share_ppm: outlook.share.ppm(),
            permits: if outlook.needs_permit { Permits::Needed } else { Permits::Needless },
            retry: self.retry(outlook.by.as_str(), outlook.may_retry, outlook.enforced == Rate::percent(0)),
            state: encoding::state(if is_probe_due { StateKind::HalfOpen } else { outlook.state }),
            evidence,
            generation: 0,
            tenant: self.tenant(outlook.serial),
        }
    }

    /// Whether calls may be retried, as the protocol says it. In shadow mode, a warning does not forbid that.
    pub(super) fn retry(&self, service: &str, may_retry: bool, is_shadowed: bool) -> Retry {
        if may_retry && (is_shadowed || self.warnings.allows_retries(service)) { Retry::Yes } else { Retry::No }
    }

    /// The number that identifies a service in its slot. Numbers start at a random offset in each run, so that a client
    /// with a number from before a restart does not read another service's decisions.
    pub(super) fn tenant(&self, serial: u32) -> u32 {
        let [a, b, c, d, ..] = self.engine.identity.seed;
        let from = u64::from(u32::from_le_bytes([a, b, c, d]));
        u32::try_from((from + u64::from(serial)) % u64::from(TENANT_MAX)).unwrap_or_default() + 1
    }
}

pub(super) fn purpose(purpose: PermitPurpose) -> Purpose {
    match purpose {
        PermitPurpose::Tracking => Purpose::Tracking,
        PermitPurpose::Limit => Purpose::Limit,
        PermitPurpose::Probe => Purpose::Probe,
    }
}
