//! Retries with a budget, backoff and jitter.
//!
//! Three attempts per call triple the load just when a service is weakest. So each process has a *budget* per service:
//! a tenth of its calls, plus a small initial allowance. The pause between attempts is random, up to a limit that
//! doubles (full jitter), so that callers that failed together do not retry together. A permit can also forbid retries,
//! as it does while a service recovers.

use std::future::Future;
use std::time::Duration;

use tokio::time::sleep;

use super::attempt::Attempt;
use super::service::Service;
use crate::deadline;
use crate::error::CallError;
use crate::wire::CallReport;
use crate::wire::waiting::is_job;

/// How often a call is tried, and how long it waits in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The maximum number of attempts, including the first.
    pub most: u32,
    /// The longest wait before the first retry. It doubles with each retry.
    pub pause: Duration,
    /// The cap on any wait. A call whose `Retry-After` is longer is not retried.
    pub pause_max: Duration,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self { most: 3, pause: Duration::from_millis(50), pause_max: Duration::from_secs(1) }
    }
}

impl RetryPolicy {
    /// Returns the wait after `attempt`. `random` is uniform over `u32`.
    fn wait(&self, attempt: u32, random: u32) -> Duration {
        let longest = self.pause.saturating_mul(1_u32.checked_shl(attempt).unwrap_or(u32::MAX)).min(self.pause_max);
        longest.mul_f64(f64::from(random) / f64::from(u32::MAX))
    }
}

impl Service {
    /// Like [`Service::call`], but retries failed, throttled and timed-out calls while the budget and the permits allow
    /// it. `make` builds each attempt. A refused call is never retried, and none before its
    /// [`CallReport::retry_after`].
    ///
    /// # Errors
    /// [`CallError`] of the last attempt.
    pub async fn call_with_retry<T, E, F>(
        &self,
        policy: RetryPolicy,
        mut make: impl FnMut() -> F,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>>
    where
        F: Future<Output = Result<T, E>>,
    {
        self.entry().budget().earn();
        let mut retries = 0;
        loop {
            let attempt = self.attempt(&mut make, &classify).await;
            let Some(pause) = self.pause_before_retry(policy, retries, &attempt) else { return attempt.result };
            sleep(pause).await;
            retries += 1;
        }
    }

    /// Returns the wait before the next attempt, and spends its budget; `None` if there must be none.
    pub(crate) fn pause_before_retry<T, E>(
        &self,
        policy: RetryPolicy,
        retries: u32,
        last: &Attempt<T, E>,
    ) -> Option<Duration> {
        // The agent paces every attempt of a job.
        let is_paced = is_job(self.client().wait()) && !matches!(last.result, Err(CallError::Rejected(_)));
        if !last.has_failed() || !(last.may_retry || is_paced) || retries + 1 >= policy.most {
            return None;
        }
        let asked = Some(last.retry_after().unwrap_or_default()).filter(|asked| *asked <= policy.pause_max)?;
        let pause = asked.saturating_add(policy.wait(retries, self.client().random())).min(policy.pause_max);
        let is_in_time = deadline::remaining().is_none_or(|time| time > pause);
        (is_in_time && (is_paced || self.entry().budget().spend())).then_some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Client;
    use crate::connection::transport::Connector;
    use crate::options::Options;

    #[tokio::test(start_paused = true)]
    async fn retries_end_at_the_deadline() {
        let client = Client::connect_with(Connector::path("/nowhere".as_ref()), &Options::default());
        let service = client.service("payments");
        for _ in 0..20 {
            let began = tokio::time::Instant::now();
            let hangs = || std::future::pending::<Result<(), ()>>();
            let ended = service.call_with_retry(RetryPolicy::default(), hangs, |_| CallReport::success());
            let ended = deadline::within(Duration::from_millis(200), ended).await;
            assert!(matches!(ended, Err(CallError::Timeout(_))));
            assert!(began.elapsed() <= Duration::from_millis(200), "{:?}", began.elapsed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn no_attempt_starts_after_the_deadline() {
        let client = Client::connect_with(Connector::path("/nowhere".as_ref()), &Options::default());
        let service = client.service("payments");
        let ended =
            service.call_with_retry(RetryPolicy::default(), || async { Ok::<(), ()>(()) }, |_| CallReport::success());
        let ended = deadline::within(Duration::ZERO, ended).await;
        assert!(matches!(ended, Err(CallError::Timeout(Duration::ZERO))), "{ended:?}");
    }

    #[test]
    fn waits_are_drawn_from_nothing_to_a_limit_that_doubles() {
        let policy = RetryPolicy::default();
        let longest = |attempt| policy.wait(attempt, u32::MAX);
        assert_eq!(
            [0, 1, 4, 5, 31, 32, u32::MAX].map(longest),
            [50, 100, 800, 1_000, 1_000, 1_000, 1_000].map(Duration::from_millis)
        );
        assert_eq!(policy.wait(3, 0), Duration::ZERO);
    }
}
