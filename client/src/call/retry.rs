//! Retries with a budget, backoff and jitter.
//!
//! Three attempts per call triple the load just when a service is weakest. So each process has a *budget* per service:
//! a tenth of its calls, plus a small initial allowance. The pause between attempts is random, up to a limit that
//! doubles (full jitter), so that callers that failed together do not retry together. A permit can also forbid retries,
//! as it does while a service recovers. Beyond these limits, a closed service earns retries while they succeed.

use std::future::Future;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::attempt::Attempt;
use super::service::Service;
use crate::deadline;
use crate::error::CallError;
use crate::fast_path::entry::ServiceEntry;
use crate::wire::waiting::is_job;
use crate::wire::{CallReport, Outcome, State, split_retry_after};

tokio::task_local! {
    /// The address of the service whose retry loop encloses the running code.
    static RETRIED: usize;
}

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
    /// Like [`Service::call`], but retries failed, throttled and timed-out calls while the retry budget and the permits
    /// allow it. `make` builds each attempt. A rejected call is never retried. If an attempt's report has a
    /// [`CallReport::retry_after`], the retry waits at least that long.
    ///
    /// Retry only calls that may be repeated: reads, or writes with an idempotency key.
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
        let mut retries = Retries::begin(self, policy);
        loop {
            let attempt = RETRIED.scope(address(self.entry()), self.attempt(&mut make, &classify)).await;
            let Some(pause) = retries.pause_after(&attempt) else { return attempt.result };
            sleep(pause).await;
            retries.resume();
        }
    }
}

/// The retries of one call.
pub(crate) struct Retries<'s> {
    service: &'s Service,
    policy: RetryPolicy,
    made: u32,
    /// When the current attempt began.
    began: Instant,
    follows_quick_failure: bool,
}

impl<'s> Retries<'s> {
    pub(crate) fn begin(service: &'s Service, policy: RetryPolicy) -> Self {
        service.entry().budget().earn();
        Self { service, policy, made: 0, began: Instant::now(), follows_quick_failure: false }
    }

    /// Runs a blocking attempt.
    pub(crate) fn enclose<T>(&self, attempt: impl FnOnce() -> T) -> T {
        RETRIED.sync_scope(address(self.service.entry()), attempt)
    }

    /// Records the start of a retry.
    pub(crate) fn resume(&mut self) {
        (self.made, self.began) = (self.made + 1, Instant::now());
    }

    /// Returns the wait before the next attempt, and spends its budget; `None` if there must be none.
    pub(crate) fn pause_after<T, E>(&mut self, last: &Attempt<T, E>) -> Option<Duration> {
        let (client, entry, policy) = (self.service.client(), self.service.entry(), self.policy);
        if matches!(last.result, Err(CallError::Rejected(_))) {
            return None;
        }
        if self.follows_quick_failure {
            score(entry, last.report.as_ref().map_or(Outcome::Timeout, |report| report.outcome));
        }
        if !last.has_failed() || self.made + 1 >= policy.most {
            return None;
        }
        let asked = Some(last.retry_after().unwrap_or_default()).filter(|asked| *asked <= policy.pause_max)?;
        let pause = asked.saturating_add(policy.wait(self.made, client.random())).min(policy.pause_max);
        if deadline::remaining().is_some_and(|time| time <= pause) {
            return None;
        }
        self.follows_quick_failure = last.report.as_ref().is_some_and(|it| is_quick_failure(entry, it, self.began));
        let is_earned = || {
            self.follows_quick_failure
                && client.page_state(entry) == Some(State::Closed)
                && entry.retry_account().earned.spend(last.may_retry)
        };
        // The agent paces every attempt of a job.
        (is_job(client.wait()) || last.may_retry && entry.budget().spend() || is_earned()).then_some(pause)
    }
}

/// Earns a call's share of the budget, unless a retry loop around it has done so.
pub(super) fn earn_once(entry: &ServiceEntry) {
    if RETRIED.try_get().ok() != Some(address(entry)) {
        entry.budget().earn();
    }
}

fn address(entry: &ServiceEntry) -> usize {
    std::ptr::from_ref(entry).addr()
}

/// Records whether the retry of a quick failure has helped.
pub(super) fn score(entry: &ServiceEntry, retry: Outcome) {
    match retry {
        Outcome::Success => entry.retry_account().earned.retry_succeeded(),
        Outcome::Failure | Outcome::Timeout | Outcome::Throttled => entry.retry_account().earned.retry_failed(),
        _ => {}
    }
}

/// Returns whether an attempt has failed without a sign of overload.
pub(super) fn is_quick_failure(entry: &ServiceEntry, report: &CallReport, began: Instant) -> bool {
    let took = report.duration_us.map_or_else(|| began.elapsed(), Duration::from_micros);
    let is_of_overload = |kind: &str| matches!(split_retry_after(kind), ("http_503" | "grpc_14", _) | (_, Some(_)));
    report.outcome == Outcome::Failure
        && !report.kind.as_deref().is_some_and(is_of_overload)
        && entry.timeout().is_none_or(|timeout| took <= timeout)
        && entry.retry_account().is_quick(took)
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
            let began = Instant::now();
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
