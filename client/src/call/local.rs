//! Runs calls through the local breaker.

use std::sync::MutexGuard;

use tokio::time::Instant;

use crate::client::Client;
use crate::error::Rejected;
use crate::fast_path::entry::ServiceEntry;
use crate::local_breaker::{LocalCall, LocalState};
use crate::wire::{CallReport, Outcome, State, Word};

impl Client {
    /// Decides a call that no agent has answered. Returns `Ok(None)` if the local breaker is off.
    pub(crate) fn acquire_locally(&self, entry: &ServiceEntry) -> Result<Option<LocalCall>, Rejected> {
        let Some(settings) = self.local_breaker() else { return Ok(None) };
        let decision = self.current_local(entry).acquire(Instant::now(), settings);
        self.observe(entry, || self.local_state(entry));
        decision.map(Some).map_err(|wait| Rejected::with_reason(settings.rejection(entry.path(), wait)))
    }

    pub(crate) fn report_locally(&self, entry: &ServiceEntry, call: LocalCall, report: &CallReport) {
        let Some(settings) = self.local_breaker() else { return };
        let balancer = entry.balancer.get().filter(|_| report.is_unserved());
        let is_confined = balancer.is_some_and(|of| of.update(|table| table.take_confined_failure(Instant::now())));
        let report = if is_confined { &CallReport::of(Outcome::Cancelled) } else { report };
        let is_changed = self.current_local(entry).report(Instant::now(), settings, call, report);
        if is_changed {
            self.observe(entry, || self.local_state(entry));
        }
    }

    pub(crate) fn local_state(&self, entry: &ServiceEntry) -> Option<State> {
        self.local_breaker().map(|settings| self.current_local(entry).state(Instant::now(), settings))
    }

    fn current_local<'e>(&self, entry: &'e ServiceEntry) -> MutexGuard<'e, LocalState> {
        let mut local = entry.local();
        let last_known = entry.last_word().and_then(Word::decision).map(|decision| decision.state);
        local.discard_if_answered(Instant::now(), self.tally().answers.read(), last_known);
        local
    }
}
