//! Runs both attempts of a repeatable call in the caller's task, and cancels the loser.

use std::pin::pin;

use futures_util::future::{FusedFuture, FutureExt};
use tokio::time::sleep_until;

use super::rule::{Cause, RepeatableCall};
use crate::call::permit::Permit;
use crate::cancel::{CancelOnDrop, cancel};
use crate::instances::ChosenCall;
use crate::wire::CallReport;

impl<S: AsRef<str>> RepeatableCall<'_, S> {
    /// Returns the result for the caller. Each attempt reports its own outcome, and returns it beside its result.
    ///
    /// `prepare` precedes each request for a second permit, and may refuse it. The simulator takes a worker there.
    pub async fn race<R, P, F: Future<Output = (R, CallReport)>>(
        self,
        first: impl Future<Output = (R, CallReport)>,
        prepare: impl Fn() -> Option<P>,
        second: impl Fn(P, Permit<'static>, ChosenCall) -> F,
    ) -> R {
        let (call, prepare, second) = (&self, &prepare, &second);
        let repeat = move |cause| {
            CancelOnDrop::new(async move {
                let (prepared, permit, chosen) = call.admit_second(cause, prepare).await?;
                let (result, report) = second(prepared, permit, chosen).await;
                call.end_second(&report).then_some(result)
            })
        };
        let (result, cause) = {
            let (mut first, mut late) = (Box::pin(first), pin!(self.repeat_when_late(repeat).fuse()));
            let (result, report) = tokio::select! {
                biased;
                ended = &mut first => ended,
                Some(saved) = &mut late => {
                    cancel(first);
                    return saved;
                }
            };
            match self.end_first(&report) {
                Some(cause) if !self.has_second() => (result, cause),
                Some(_) if !late.is_terminated() => return late.await.unwrap_or(result),
                _ => return result,
            }
        };
        repeat(cause).await.unwrap_or(result)
    }

    /// Returns the second attempt's result, if it starts and succeeds.
    async fn repeat_when_late<R, F: Future<Output = Option<R>>>(&self, repeat: impl Fn(Cause) -> F) -> Option<R> {
        let mut late = self.late_after()?;
        loop {
            sleep_until(self.began + late).await;
            let saved = repeat(Cause::Late).await;
            if self.has_second() {
                return saved;
            }
            late *= 2;
        }
    }
}
