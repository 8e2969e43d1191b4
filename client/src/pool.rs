//! The application's worker pool: one for a client and its clones. The header of `reserve.rs` specifies its rule.
//!
//! A call that asks the agent takes a [`Worker`], under a lock. So does every call of a small or busy pool. Otherwise
//! the page decides alone, and the pool reads those calls from their striped counters.

mod ledger;
mod reports;
mod size;
mod waiting_requests;
mod worker;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use self::ledger::Ledger;
pub(crate) use self::ledger::WorkerId;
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
