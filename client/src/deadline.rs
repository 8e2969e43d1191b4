//! Deadline propagation: a call made on behalf of a request never outlives that request.
//!
//! A handler that runs in [`within`] passes its deadline to every guarded call in the same task. Otherwise a healthy
//! service that waits for a dead one makes its own callers time out, and their breakers open against it. Each call gets
//! slightly less than the remaining time, so that the handler can still respond.

use std::future::Future;
use std::time::Duration;

use tokio::time::Instant;

use crate::wire::{CallReport, Outcome};

tokio::task_local! {
    static UNTIL: Instant;
}

/// Runs `future` with a deadline `time` from now. If deadlines are nested, the earlier one applies.
pub async fn within<F: Future>(time: Duration, future: F) -> F::Output {
    let now = Instant::now();
    let until = now.checked_add(time).unwrap_or(now + FAR);
    let until = UNTIL.try_with(|outer| until.min(*outer)).unwrap_or(until);
    UNTIL.scope(until, future).await
}

/// Returns the time left until this task's deadline, if it has one. Pass it on to the services you call, for example as
/// `grpc-timeout`.
#[must_use]
pub fn remaining() -> Option<Duration> {
    UNTIL.try_with(|until| until.saturating_duration_since(Instant::now())).ok()
}

/// Returns whether the deadline has passed.
pub(crate) fn is_over() -> bool {
    remaining().is_some_and(|time| time.is_zero())
}

/// Returns a call's time limit: at most `own`, and leaving a tenth of the remaining time for the response.
pub(crate) fn limit(own: Option<Duration>) -> Option<Duration> {
    let for_a_call = remaining().map(|time| time - time / 10);
    own.into_iter().chain(for_a_call).min()
}

/// Classifies a call that was cut off after `limit`. It is a timeout only if the call had half of its `own` timeout or,
/// without one, was slow. A caller with almost no time left must not trip a healthy service's breaker.
pub(crate) fn cut_off(limit: Duration, own: Option<Duration>, slow_after: Option<Duration>) -> CallReport {
    let fair = own.map(|time| time / 2).or(slow_after).unwrap_or(FAIR);
    if limit >= fair {
        return CallReport::of(Outcome::Timeout);
    }
    // The kind tells a fallback's cache that this is not an answer.
    CallReport { kind: Some("timeout".to_owned()), ..CallReport::of(Outcome::Ignored) }
}

/// Returns whether an ignored call is one from [`cut_off`], and so no answer.
pub(crate) fn is_cut_off(call: &CallReport) -> bool {
    call.kind.as_deref() == Some("timeout")
}

/// The time that counts as enough for a call with no timeout and no slow-call threshold.
const FAIR: Duration = Duration::from_millis(100);

/// Stands in for a deadline that would overflow.
const FAR: Duration = Duration::from_secs(365 * 86_400);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_without_a_fair_time_says_nothing() {
        let outcome = |ms, timeout, slow| {
            let time = |ms: Option<u64>| ms.map(Duration::from_millis);
            cut_off(Duration::from_millis(ms), time(timeout), time(slow)).outcome
        };
        assert_eq!([249, 250].map(|ms| outcome(ms, Some(500), Some(1))), [Outcome::Ignored, Outcome::Timeout]);
        assert_eq!([999, 1_000].map(|ms| outcome(ms, None, Some(1_000))), [Outcome::Ignored, Outcome::Timeout]);
        assert_eq!([99, 100].map(|ms| outcome(ms, None, None)), [Outcome::Ignored, Outcome::Timeout]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_earlier_of_two_deadlines_holds_and_none_is_none() {
        assert_eq!(remaining(), None);
        within(Duration::from_secs(10), async {
            tokio::time::sleep(Duration::from_secs(4)).await;
            assert_eq!(remaining(), Some(Duration::from_secs(6)));
            assert_eq!(limit(None), Some(Duration::from_millis(5_400)));
            assert_eq!(limit(Some(Duration::from_secs(1))), Some(Duration::from_secs(1)));
            let inner = within(Duration::from_secs(60), async { remaining() });
            assert_eq!(inner.await, Some(Duration::from_secs(6)));
            assert_eq!(within(Duration::MAX, async { remaining() }).await, Some(Duration::from_secs(6)));
            tokio::time::sleep(Duration::from_secs(9)).await;
            assert_eq!(remaining(), Some(Duration::ZERO));
        })
        .await;
    }
}
