//! Serves the calls that can wait for their permit. They count as rejected only once their clients say so.

use std::time::Duration;

use breaker_client::wire::waiting::{WAITING_MAX, WaitMessage, WaitReport, is_job};

use super::rejections::RejectedBy;
use super::{Asker, Driver};
use crate::core::backlog::CallSource;
use crate::core::calls::progress::Progress;
use crate::core::calls::wait::WaitClass;
use crate::core::services::permits::{Holder, PermitId};
use crate::core::time::MonoTime;
use crate::mail::ConnectionId;
use crate::workers::RefusedBy;

impl Driver {
    pub(super) fn serve_waiting(&mut self, now: MonoTime, connection: ConnectionId, message: WaitMessage) {
        let (registry, holder) = (&mut self.engine.registry, Holder::Connection(connection.0));
        let (progress, held, wait_us, frame) = match message {
            WaitMessage::Attempt { wait_us, frame } => (Progress::default(), None, wait_us, frame),
            WaitMessage::Inner { held, wait_us, frame } => (Progress::default(), Some(held), wait_us, frame),
            WaitMessage::Continued { levels, ago_us, held, wait_us, frame } => {
                (Progress { levels, ago: Duration::from_micros(ago_us) }, held, wait_us, frame)
            }
            WaitMessage::Report(report) => return self.take_queue(now, connection, &report),
            WaitMessage::Choice(report) => return self.take_choices(now, connection, report.into()),
            WaitMessage::SecondAttempt(attempt) => return self.count_second_attempt(now, &attempt),
            WaitMessage::Lookup(lookup) => return self.take_lookup(now, &lookup),
            WaitMessage::Testing { service, instance } => return self.take_test(now, &service, &instance),
            WaitMessage::Lag { delay_us } => return self.take_lag(now, connection, Duration::from_micros(delay_us)),
            WaitMessage::Serves { service } => return self.add_served(connection, &service),
            WaitMessage::Hold { permit } => return registry.hold_slot(holder, PermitId::from_u64(permit)),
            WaitMessage::Release { permit } => return registry.release_slot(holder, PermitId::from_u64(permit)),
        };
        self.engine.counters.requests.one();
        let held = held.map(PermitId::from_u64);
        let answer = self.answer(now, Asker { held, progress, ..self.asker(connection).waiting(wait_us) }, frame);
        self.send(connection, answer.into_iter().collect());
    }

    pub(super) fn take_queue(&mut self, now: MonoTime, connection: ConnectionId, report: &WaitReport) {
        let (asker, service) = (self.asker(connection).waiting(report.wait_us), report.service.as_str());
        let (registry, mut context) = self.engine.context_for(now, asker.caller());
        let Ok(Some(slot)) = registry.resolve(&mut context, service) else { return };
        registry.record_waiting(&mut context, slot, asker.class, report.rejected);
        let (pool, calls) = (self.workers.get(connection, service), report.calls.min(WAITING_MAX));
        let member = pool.and_then(|pool| pool.member);
        let refused_by = self.workers.queues.report(now, service, (connection, asker.class), calls, member);
        let by = refused_by.as_ref().map_or(RejectedBy::Client, rejected_by);
        self.record_rejections(now, asker, service, report.rejected, by);
        if let Some(member) = member.filter(|_| pool.is_some_and(|pool| !pool.is_for_tasks)) {
            let usage = self.workers.usage(member, service);
            if self.workers.queues.have_taken_reserve(member, usage.held) {
                let text = "waiting calls hold the reserved workers of a pool; if it serves requests, shorten `wait`";
                tracing::warn!(service, workers = usage.workers, "{text}");
            }
        }
    }

    /// Describes the call for which a connection asks.
    pub(super) fn call_source(&self, now: MonoTime, asker: Asker<'_>, service: &str) -> CallSource {
        let Some(connection) = asker.connection else { return CallSource::default() };
        let wait = self.workers.queues.wait(now, service, (connection, asker.class));
        CallSource {
            wait,
            is_lifted: asker.is_lifted,
            progress: asker.progress,
            ..self.workers.source(connection, service)
        }
    }

    /// Records a refused acquire: as a rejection, unless the call waits.
    pub(super) fn record_refusal(&mut self, now: MonoTime, asker: Asker<'_>, service: &str, by: RefusedBy) {
        match asker.queue() {
            Some(queue) => self.workers.queues.refused(now, service, queue, by),
            None => self.record_rejections(now, asker, service, 1, rejected_by(&by)),
        }
    }
}

impl Asker<'_> {
    pub(super) fn waiting(self, wait_us: u64) -> Self {
        let class = match wait_us {
            0 => WaitClass::Immediate,
            _ if is_job(Duration::from_micros(wait_us)) => WaitClass::Job,
            _ => WaitClass::Brief,
        };
        Self { class, ..self }
    }

    /// The queue in which its call waits after a refusal.
    pub(super) fn queue(self) -> Option<(ConnectionId, WaitClass)> {
        (self.class != WaitClass::Immediate).then_some((self.connection?, self.class))
    }
}

fn rejected_by(by: &RefusedBy) -> RejectedBy<'_> {
    match by {
        RefusedBy::Rule(service, reason) => RejectedBy::Rule(service, reason),
        RefusedBy::Drill => RejectedBy::Drill,
    }
}
