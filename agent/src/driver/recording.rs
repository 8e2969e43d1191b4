//! Connects the recorder with the state that it reads.

use super::Driver;
use super::engine::Engine;
use crate::core::name::ServiceName;
use crate::core::time::MonoTime;
use crate::core::warnings::Warnings;
use crate::notices::{Source, notice};
use crate::recorder::{Host, Recorder};

impl Engine {
    pub(super) fn host<'a>(&'a self, now: MonoTime, warnings: &'a Warnings) -> Host<'a> {
        Host { now, unix_ms: self.unix_ms(now), node: &self.identity.node, registry: &self.registry, warnings }
    }
}

impl Driver {
    pub(super) fn recording(&mut self, now: MonoTime) -> (&mut Recorder, Host<'_>) {
        (&mut self.recorder, self.engine.host(now, &self.warnings))
    }

    pub(super) fn review_records(&mut self, now: MonoTime) {
        let host = self.engine.host(now, &self.warnings);
        self.recorder.review_incidents(host, || self.waiting.by_service(), self.drills.current());
        self.recorder.sample_history(host);
        let ended = self.recorder.review_rejections(host);
        self.recorder.ledger().ongoing().iter().for_each(|service| self.engine.registry.note_incident(service));
        if !ended.is_empty() {
            self.announce(now, &ended);
        }
    }

    /// Tells the registry if the service has an incident on record, which its eviction would erase.
    pub(super) fn protect_incidents(&mut self, service: &ServiceName) {
        if self.recorder.ledger().latest(service).is_some() {
            self.engine.registry.note_incident(service);
        }
    }

    /// Raises one notice for all `exceptions` lists that match none of their service's errors, or clears it.
    pub(super) fn update_exceptions_notice(&self, now: MonoTime) {
        let mut unmatched = self.recorder.failures().lists.unmatched(self.engine.services(), now);
        let raised = unmatched.next().map(|(service, errors, kind)| {
            let others = match unmatched.count() {
                0 => String::new(),
                more => format!(" (other services affected: {more})"),
            };
            let text = format!(
                "the exceptions list of {service} matches none of its last {errors} errors, so they count as \
                 successes. Add {kind} to exceptions if it is a fault of the service, or else to ignore{others}"
            );
            notice("exceptions_unmatched", text)
        });
        self.engine.notices.update(Source::Policies, raised.into_iter().collect(), now);
    }
}
