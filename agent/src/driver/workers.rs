//! Takes the clients' reports on their worker pools, and guards the pools that span several processes.

use std::time::Duration;

use breaker_client::reserve::{Admission, FIRST_SAMPLES, service_of};
use breaker_client::wire::workers::{Learned, Limits, PoolReport, ReserveMode};
use breaker_client::wire::{Delayed, Rejection, Response};

use super::convert::{answers, drills};
use super::rejections::RejectedBy;
use super::{Asker, Driver};
use crate::core::admission::{concurrency, enforcement};
use crate::core::backlog::{InFlightChange, PoolUpdate};
use crate::core::breaker::Refusal;
use crate::core::calls::wait::WaitClass;
use crate::core::outcome::Outcome;
use crate::core::reason::Reason;
use crate::core::services::{Rejected, SlotId};
use crate::core::time::MonoTime;
use crate::encoding::micros;
use crate::mail::ConnectionId;
use crate::workers::{Fate, Member, RefusedBy, Waiting, member_of};

impl Driver {
    /// Records that a process has run late, which also applies to the calls that it has already reported.
    pub(super) fn take_lag(&mut self, now: MonoTime, connection: ConnectionId, delay: Duration) {
        self.workers.record_lag(now, connection, delay);
        let caller = self.asker(connection).caller();
        let (registry, mut context) = self.engine.context_for(now, caller);
        for service in self.in_flight.services(connection) {
            let change =
                InFlightChange { source: self.workers.source(connection, service.as_str()), ..Default::default() };
            registry.track_in_flight(&mut context, service.as_str(), change);
        }
    }

    /// Returns `None` if the service cannot be tracked.
    pub(super) fn take_pool(&mut self, now: MonoTime, connection: ConnectionId, report: PoolReport) -> Option<Limits> {
        let asker = self.asker(connection);
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        let slot = registry.resolve(&mut context, &report.service).ok()??;
        // Any report shows that the caller is running.
        let source = self.workers.source(connection, &report.service);
        registry.track_in_flight(&mut context, &report.service, InFlightChange { source, ..InFlightChange::default() });
        if let Some(member) = member_of(connection, asker.uid, &report) {
            self.workers.shared.set_local(now, member, &report.service, report.held);
        }
        if let Some(update) = self.workers.record(now, connection, asker.uid, &report) {
            self.update_pool(now, asker, slot, update);
        }
        let usual = self.usual_for_new_pool(asker, &report.service).unwrap_or_default();
        let learned = self.workers.exchange_learned(now, connection, asker.uid, &report, usual);
        let (services, learned) = (self.engine.services(), report.details.map(|_| learned));
        let max_concurrent =
            concurrency::max_concurrent(services, services.path(slot)).unwrap_or(0).try_into().unwrap_or(u32::MAX);
        Some(Limits { service: report.service, mode: self.reserve_mode(slot), max_concurrent, learned })
    }

    /// Returns the user's baseline for the whole service, or the one from before a restart of the agent.
    fn usual_for_new_pool(&self, asker: Asker<'_>, name: &str) -> Option<Learned> {
        let backlogs = &self.engine.services().view(service_of(name))?.backlogs;
        let means = [false, true].map(|level| Some(backlogs.get(asker.caller(), level)?.baseline().usual()?.mean));
        Some(Learned { samples: FIRST_SAMPLES, latency_us: micros(means[0].max(means[1])?), shortage_ppm: 0 })
    }

    /// Decides a call of a shared pool. Returns whether it takes a worker.
    pub(super) fn reserve_worker(
        &mut self,
        now: MonoTime,
        asker: Asker<'_>,
        member: Member,
        service: &str,
    ) -> Result<bool, Box<Rejection>> {
        let Some(slot) = self.engine.services().find(service) else { return Ok(false) };
        let queued = if asker.queue().is_some() { 0 } else { self.workers.queues.held(member.group) };
        let waiting = Waiting { queued, is_job: asker.class == WaitClass::Job };
        let Some(admission) = self.workers.shared.admit(now, member, service, waiting) else { return Ok(false) };
        let (reason, retry_after) = match (admission, self.reserve_mode(slot)) {
            (Admission::WaitUntil(_) | Admission::Reject, ReserveMode::Enforce) if asker.queue().is_some() => {
                let (usage, name) = (self.workers.usage(member, service), self.engine.services().name_at(slot).clone());
                let reason = usage.reason();
                self.record_refusal(now, asker, service, RefusedBy::Rule(name, reason.clone()));
                (if admission == Admission::Reject { reason } else { Reason::PoolWait }, None)
            }
            (Admission::WaitUntil(_), ReserveMode::Enforce) => (Reason::PoolWait, Some(ASK_AGAIN_AFTER)),
            (Admission::Reject, mode @ (ReserveMode::Enforce | ReserveMode::Shadow)) => {
                let (full, is_enforced) = (self.workers.mark_full(member, service), mode == ReserveMode::Enforce);
                let (rejected, would_reject) = (is_enforced.into(), (!is_enforced).into());
                let update = PoolUpdate { usage: full, is_full: true, rejected, would_reject, ..PoolUpdate::default() };
                self.update_pool(now, asker, slot, update);
                if !is_enforced {
                    return Ok(true);
                }
                (full.reason(), None)
            }
            _ => return Ok(true),
        };
        let view = self.engine.services().at(slot);
        let is_drill = reason != Reason::PoolWait && self.is_pool_drilled(now, service);
        let rejected =
            Rejected { service: view.name.clone(), refusal: Refusal { state: view.state(), reason, retry_after } };
        let rejection = answers::rejection(now, self.engine.services(), &rejected);
        Err(Box::new(if is_drill { drills::rejected(rejection) } else { rejection }))
    }

    /// Any report ends a call of a shared pool, even if it is invalid or its permit has expired.
    pub(super) fn free_worker(&mut self, now: MonoTime, asker: Asker<'_>, permit: u64, outcome: Outcome) {
        if let Some(connection) = asker.connection {
            self.workers.shared.end(now, connection, permit, outcome);
        }
    }

    fn update_pool(&mut self, now: MonoTime, asker: Asker<'_>, slot: SlotId, update: PoolUpdate) {
        let service = self.engine.services().name_at(slot).clone();
        let is_drilled = self.is_pool_drilled(now, service.as_str());
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        registry.update_pool(&mut context, slot, PoolUpdate { is_full: update.is_full && !is_drilled, ..update });
        if let Some(drill) = self.drills.current_mut().filter(|_| is_drilled) {
            drill.update_pool(&mut context, service.as_str(), update);
        }
        if update.would_reject > 0 && !is_drilled {
            let (recorder, host) = self.recording(now);
            recorder.record_unenforced_by_pool(host, slot, update.would_reject);
        }
        let full = update.usage.reason();
        let by = if is_drilled { RejectedBy::Drill } else { RejectedBy::Rule(&service, &full) };
        self.record_rejections(now, asker, service.as_str(), update.rejected, by);
    }

    fn is_pool_drilled(&self, now: MonoTime, service: &str) -> bool {
        self.drills.current().is_some_and(|drill| drill.holds_workers(now, service))
    }

    /// A client keeps this mode without an agent, so `force-open` must not turn it off.
    fn reserve_mode(&self, slot: SlotId) -> ReserveMode {
        let services = self.engine.services();
        match enforcement::RESERVE.share(services, services.path(slot), 0) {
            None => ReserveMode::Off,
            Some(share) if share.ppm() == 0 => ReserveMode::Shadow,
            Some(_) => ReserveMode::Enforce,
        }
    }
}

pub(super) fn fate(response: &Response) -> Fate {
    match response {
        Response::Granted(permit) | Response::Delayed(Delayed { answer: Ok(permit), .. }) => {
            permit.id.map_or(Fate::Rejected, Fate::Permit)
        }
        Response::Rejected(rejection) if rejection.reason.code == Reason::PoolWait.code() => {
            Fate::Wait(Duration::from_millis(rejection.retry_after_ms.unwrap_or_default()))
        }
        _ => Fate::Rejected,
    }
}

/// A deferred answer would block the connection's other requests, so a waiting call asks again.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(5);
