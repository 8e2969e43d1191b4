//! The application's worker pool: one for a client and its clones. `reserve.rs` specifies its rule. All five libraries
//! apply that rule as follows.
//!
//! `adaptive_concurrency: off` and the overrides `disable` and `metrics-only` turn it off. Shadow mode only counts its
//! rejections, and any other value of `enforce` applies them all. `failure_criteria.sustained` does not delay them. A
//! change of this mode reaches a process that makes calls in about a second.
//!
//! A process applies the rule by itself, so a stalled or absent agent does not lift it. It keeps each name's last mode
//! and `max_concurrent`. A process that has never reached an agent applies the rule only with an explicit size or an
//! in-process breaker.
//!
//! A call that asks the agent takes a [`Worker`], under a lock. So does every call of a small or busy pool. Otherwise
//! the page decides alone, and the pool reads those calls from their striped counters.

mod ledger;
mod reports;
mod size;
mod worker;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use self::ledger::Ledger;
pub(crate) use self::ledger::{Attempt, WorkerId};
pub(crate) use self::reports::{Due, REPORT_INTERVAL};
pub(crate) use self::size::Size;
pub(crate) use self::worker::Worker;

#[derive(Debug)]
pub(crate) struct Pool {
    ledger: Mutex<Ledger>,
    urgent_report: Arc<Notify>,
}

impl Pool {
    pub(crate) fn new(size: Size) -> Self {
        let urgent_report = Arc::default();
        Self { ledger: Mutex::new(Ledger::new(size, Arc::clone(&urgent_report))), urgent_report }
    }

    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until a report is [`Due::Urgent`].
    pub(crate) async fn urgent_report(&self) {
        self.urgent_report.notified().await;
    }
}
