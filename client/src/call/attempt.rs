//! A call together with its classification, from which retries and fallbacks decide.

use std::time::Duration;

use super::service::Service;
use crate::deadline;
use crate::error::CallError;
use crate::wire::{CallReport, Outcome, split_retry_after};

pub(crate) struct Attempt<T, E> {
    pub(crate) result: Result<T, CallError<E>>,
    /// `None` if the call was rejected or timed out.
    pub(crate) report: Option<CallReport>,
    pub(crate) may_retry: bool,
}

impl<T, E> Attempt<T, E> {
    pub(crate) fn not_made(error: CallError<E>) -> Self {
        Self { result: Err(error), report: None, may_retry: false }
    }

    /// Whether the service gave no usable answer. An error such as a declined card is one.
    pub(crate) fn has_failed(&self) -> bool {
        self.report.as_ref().is_none_or(CallReport::is_unserved)
    }

    /// Returns the result and the report of a call that was made.
    pub(crate) fn into_parts(self) -> (Result<T, CallError<E>>, CallReport) {
        (self.result, self.report.unwrap_or(CallReport::of(Outcome::Timeout)))
    }

    /// The wait that the service has asked for.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        split_retry_after(self.report.as_ref()?.kind.as_deref()?).1
    }
}

impl Service {
    /// Like [`Self::call`], but builds the call only once it is allowed.
    pub(crate) async fn attempt<T, E, F: Future<Output = Result<T, E>>>(
        &self,
        make: impl FnOnce() -> F,
        classify: impl FnOnce(&Result<T, E>) -> CallReport,
    ) -> Attempt<T, E> {
        if deadline::is_over() {
            return Attempt::not_made(CallError::Timeout(Duration::ZERO));
        }
        let permit = match self.acquire().for_guard().await {
            Ok(permit) => permit,
            Err(rejected) => return Attempt::not_made(CallError::Rejected(rejected)),
        };
        let (may_retry, mut report) = (permit.may_retry(), None);
        let result = Self::run_permitted(permit, None, make(), |result| report.insert(classify(result)).clone()).await;
        Attempt { result, report, may_retry }
    }
}
