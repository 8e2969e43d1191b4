//! The retries that a library allows by itself while they help, by the rule of the Rust client.

use std::sync::PoisonError;
use std::time::Duration;

use breaker_client::RetryAccount;
use breaker_client::wire::CallReport;

use super::guard::report_of;
use super::{Applications, CallResult};
use crate::world::kinds::UNAVAILABLE;
use crate::world::roster::PathId;

impl Applications {
    /// Records an attempt. Returns whether it was a quick failure.
    pub(super) fn record_attempt(
        &self,
        service: PathId,
        came: CallResult,
        took: Duration,
        follows_quick_failure: bool,
    ) -> bool {
        let Some(report) = report_of(came, str::to_owned) else { return false };
        self.with_retry_account(service, |account| {
            account.record(&CallReport { duration_us: took.as_micros().try_into().ok(), ..report });
            if follows_quick_failure && came == CallResult::Well {
                account.earned.retry_succeeded();
            } else if follows_quick_failure && came.is_retriable() {
                account.earned.retry_failed();
            }
            matches!(came, CallResult::Failed(kind) | CallResult::Made(kind) if kind != UNAVAILABLE)
                && account.is_quick(took)
        })
    }

    /// Takes a retry that the agent has not allowed.
    pub(super) fn spend_earned_retry(&self, service: PathId) -> bool {
        self.world.is_closed(self.host, service)
            && self.with_retry_account(service, |account| account.earned.spend(false))
    }

    fn with_retry_account<T>(&self, service: PathId, change: impl FnOnce(&mut RetryAccount) -> T) -> T {
        change(self.retry_accounts.lock().unwrap_or_else(PoisonError::into_inner).entry(service).or_default())
    }
}
