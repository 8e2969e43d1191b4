//! Fallbacks for calls that are rejected or fail.
//!
//! There are five kinds: a cached response, a default value, a degraded function, an alternative service, and turning
//! the feature off. They are tried in the order they were added. Each answer names its source, so that the caller can
//! tell a stale price from a fresh one. Attempts and successes are counted.
//!
//! The agent's configuration can choose a service's fallback ([`WithFallback::or_policy`]). A degraded function must
//! be added in code.
//!
//! The library decides whether a call has failed, so the policy's `exceptions` and `ignore` do not affect fallbacks.
//! A cache answers only the failures of the service: see [`WithFallback::call`].
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use breaker_client::fallback::Answer;
//! use breaker_client::{CallReport, Client};
//!
//! # async fn fetch_price(_service: String) -> std::io::Result<u64> { Ok(12) }
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let prices = Client::connect_default()
//!     .service("prices")
//!     .with_fallback::<u64>()
//!     .or_cached(Duration::from_secs(60), 10_000, (1 << 20, size_of_val))
//!     .or_off();
//! let classify = |result: &std::io::Result<u64>| match result {
//!     Ok(_) => CallReport::success(),
//!     Err(error) => CallReport::of_error(error, "connect"),
//! };
//! match prices.call("price:7", |service| fetch_price(service.path().to_owned()), classify).await? {
//!     Answer::Fresh(price) => println!("{price}"),
//!     Answer::Cached(price, age) => println!("{price}, as of {age:?} ago"),
//!     _ => println!("no price is available"),
//! }
//! # Ok(())
//! # }
//! ```

mod cache;
mod choice;
mod counts;
mod policy;
mod strategy;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::time::Instant;

use self::cache::{Limits, ResponseCache};
use self::choice::Ranking;
use self::counts::FallbackCounters;
use self::policy::PolicyFallback;
use self::strategy::Strategy;
use super::attempt::Attempt;
use super::inner_outcome::InnerOutcome;
use super::service::Service;
use crate::error::{AskError, CallError};
pub use crate::wire::FallbackKind;
use crate::wire::{CallReport, Outcome};

/// A service with fallbacks. Clones share the cache and the counts.
#[derive(Clone)]
pub struct WithFallback<T> {
    service: Service,
    instead: Vec<Source<T>>,
    counts: Arc<FallbackCounters>,
}

/// An answer, and where it comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer<T> {
    /// From the service.
    Fresh(T),
    /// From the cache, with its age.
    Cached(T, Duration),
    /// The default value.
    Default(T),
    /// From the application's fallback function.
    Degraded(T),
    /// From the alternative service with this path.
    Alternative(T, String),
    /// No answer: turn the feature off.
    Off,
}

/// How often a kind of fallback was tried, and how often it succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FallbackCount {
    /// Attempts.
    pub tried: u64,
    /// Attempts that produced an answer.
    pub succeeded: u64,
}

/// Where a fallback is defined.
#[derive(Clone)]
enum Source<T> {
    Code(Arc<Strategy<T>>),
    Policy(Arc<PolicyFallback<T>>),
}

impl Service {
    /// Wraps this service so that fallbacks can be added.
    #[must_use]
    pub fn with_fallback<T: Clone>(&self) -> WithFallback<T> {
        WithFallback { service: self.clone(), instead: Vec::new(), counts: Arc::default() }
    }

    /// Like [`WithFallback::or_policy`], but fetches the configured fallback from the agent at once, and fails if it
    /// cannot be used.
    ///
    /// # Errors
    /// [`AskError`] if the agent does not answer, or the configured default is not a `T`.
    pub async fn configured<T: Clone + DeserializeOwned>(
        &self,
        bytes: fn(&T) -> usize,
    ) -> Result<WithFallback<T>, AskError> {
        let policy = PolicyFallback::new(bytes);
        policy.refresh(self).await?;
        Ok(WithFallback { instead: vec![Source::Policy(Arc::new(policy))], ..self.with_fallback() })
    }
}

impl<T: Clone> WithFallback<T> {
    /// Uses the fallback that the service's policy configures. It follows reloads of the configuration, and keeps the
    /// last rule while no agent answers. `bytes` returns an answer's size in memory, for the cache. A `default_value`
    /// that is not a `T` is logged and skipped. For `degraded_function`, add [`Self::or_degraded`].
    ///
    /// Once a second, one call fetches the rule from the agent, and waits at most 25 ms for it.
    #[must_use]
    pub fn or_policy(mut self, bytes: fn(&T) -> usize) -> Self
    where
        T: DeserializeOwned,
    {
        self.instead.push(Source::Policy(Arc::new(PolicyFallback::new(bytes))));
        self
    }

    /// Falls back to the last successful answer with the same cache key, if it is no older than `max_age`. The cache
    /// holds at most `entries` answers and `bytes` bytes, as counted by `measure`.
    #[must_use]
    pub fn or_cached(self, max_age: Duration, entries: u64, (bytes, measure): (u64, fn(&T) -> usize)) -> Self {
        let limits = Limits { age: max_age, entries: entries.max(1), bytes };
        self.then(Strategy::Cached(ResponseCache::new(limits, measure)))
    }

    /// Falls back to `value`.
    #[must_use]
    pub fn or_default(self, value: T) -> Self {
        self.then(Strategy::Default(value))
    }

    /// Falls back to the result of `make`, if that is `Some`.
    #[must_use]
    pub fn or_degraded<F: Future<Output = Option<T>> + Send + 'static>(
        self,
        make: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self {
        self.then(Strategy::Degraded(Box::new(move || Box::pin(make()))))
    }

    /// Falls back to other services, in this order, each behind its own breaker.
    #[must_use]
    pub fn or_services<S: AsRef<str>>(self, paths: &[S]) -> Self {
        let strategy = Strategy::in_order(self.service.client(), paths);
        self.then(strategy)
    }

    /// Falls back to other services, each behind its own breaker. The one likely to answer soonest, judging by recent
    /// calls, is tried first. Clones share these statistics.
    #[must_use]
    pub fn or_best_of<S: AsRef<str>>(self, paths: &[S]) -> Self {
        let strategy = Strategy::best_of(self.service.client(), paths);
        self.then(strategy)
    }

    /// Falls back to [`Answer::Off`].
    #[must_use]
    pub fn or_off(self) -> Self {
        self.then(Strategy::Off)
    }

    /// Calls the service, and tries the fallbacks if the call is rejected, times out or fails according to `classify`.
    /// `make` builds the call for the service it is given.
    ///
    /// `question` is the cache key, and must include everything that the answer depends on. All calls of this value and
    /// its clones share the keys, so begin each key with the name of its operation.
    ///
    /// An ignored answer, such as "forbidden" or "not found", evicts its entry. So does an error that
    /// [`CallReport::of_result`] does not recognize, unless the last guard inside the call has seen its service fail.
    /// To have the cache answer an error of your own, report its status, or return [`CallReport::failure`] for it.
    ///
    /// # Errors
    /// The primary service's [`CallError`], if no fallback has an answer. An `Ok` response classified as a failure is
    /// then returned as it is.
    pub async fn call<E, F: Future<Output = Result<T, E>>>(
        &self,
        question: &str,
        make: impl Fn(&Service) -> F,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<Answer<T>, CallError<E>> {
        self.refresh().await;
        let (make, classify) = (&make, &classify);
        let inner = InnerOutcome::begin();
        let observed = |result: &Result<T, E>| inner.observe_blocking(|| classify(result));
        let primary = self.service.attempt(|| inner.observe(make(&self.service)), observed).await;
        let alternative = |service: Service| async move { service.attempt(|| make(&service), classify).await };
        self.answer(question, primary, &inner, alternative).await
    }

    /// Returns how often a kind of fallback was tried, and how often it succeeded.
    #[must_use]
    pub fn count(&self, kind: FallbackKind) -> FallbackCount {
        self.counts.count(kind)
    }

    /// Brings the policy's fallback up to date. The call that follows logs a missing agent.
    pub(crate) async fn refresh(&self) {
        for source in &self.instead {
            if let Source::Policy(policy) = source
                && let Err(AskError::TooLarge(why)) = policy.refresh(&self.service).await
            {
                tracing::warn!("the policy's fallback is skipped: {why}");
            }
        }
    }

    /// Updates the caches, and tries the fallbacks if the primary call has failed. `alternative` calls another service.
    pub(crate) async fn answer<E, F: Future<Output = Attempt<T, E>>>(
        &self,
        key: &str,
        primary: Attempt<T, E>,
        inner: &InnerOutcome,
        alternative: impl Fn(Service) -> F,
    ) -> Result<Answer<T>, CallError<E>> {
        let is_negative = self.update_caches(key, &primary, inner);
        if !primary.has_failed() {
            return primary.result.map(Answer::Fresh);
        }
        let is_drill = matches!(&primary.result, Err(CallError::Rejected(rejected)) if rejected.is_drill());
        for source in &self.instead {
            let Some(strategy) = source.strategy() else { continue };
            let answer = match &*strategy {
                // A concurrent call may have stored a new response since the eviction.
                Strategy::Cached(_) if is_negative => None,
                Strategy::Cached(cache) => cache.find(key).map(|(answer, age)| Answer::Cached(answer, age)),
                Strategy::Default(value) => Some(Answer::Default(value.clone())),
                Strategy::Degraded(make) => make().await.map(Answer::Degraded),
                Strategy::Alternatives(services, ranking) => {
                    ask_others(services, ranking.as_deref(), &alternative).await
                }
                Strategy::Off => Some(Answer::Off),
            };
            self.counts.add(strategy.kind(), answer.is_some());
            // The agent's history is of real outages.
            if !is_drill {
                counts::report(&self.service, strategy.kind(), answer.is_some());
            }
            if let Some(answer) = answer {
                return Ok(answer);
            }
        }
        primary.result.map(Answer::Fresh)
    }

    /// Returns whether the call may have been denied.
    fn update_caches<E>(&self, key: &str, attempt: &Attempt<T, E>, inner: &InnerOutcome) -> bool {
        let has_succeeded = attempt.report.as_ref().is_some_and(|report| report.outcome == Outcome::Success);
        // An error that `classify` counts as a success is an answer too.
        let is_negative = has_succeeded && attempt.result.is_err()
            || attempt.report.as_ref().is_some_and(|report| report.is_negative() || !inner.is_attributed(report))
            || inner.has_negative_answer();
        for strategy in self.instead.iter().filter_map(Source::strategy) {
            let Strategy::Cached(cache) = &*strategy else { continue };
            match &attempt.result {
                Ok(answer) if has_succeeded && inner.allows_caching() => cache.insert(key, answer, inner.began),
                _ if is_negative => cache.invalidate(key),
                _ => {}
            }
        }
        is_negative
    }

    fn then(mut self, instead: Strategy<T>) -> Self {
        self.instead.push(Source::Code(Arc::new(instead)));
        self
    }
}

impl<T: Clone> Source<T> {
    fn strategy(&self) -> Option<Arc<Strategy<T>>> {
        match self {
            Self::Code(strategy) => Some(Arc::clone(strategy)),
            Self::Policy(policy) => policy.strategy(),
        }
    }
}

/// Tries the services until one succeeds: by their ranking, or else in order.
async fn ask_others<T, E, F: Future<Output = Attempt<T, E>>>(
    services: &[Service],
    ranking: Option<&Ranking>,
    call: impl Fn(Service) -> F,
) -> Option<Answer<T>> {
    let order = ranking.map_or_else(|| (0..services.len()).collect(), |ranking| ranking.order(Instant::now()));
    for index in order {
        let began = Instant::now();
        let attempt = call(services[index].clone()).await;
        let is_good = !attempt.has_failed();
        let is_made = !matches!(attempt.result, Err(CallError::Rejected(_) | CallError::Timeout(Duration::ZERO)));
        if let Some(ranking) = ranking.filter(|_| is_made) {
            ranking.note(index, Instant::now(), began.elapsed(), is_good);
        }
        if let (Ok(answer), true) = (attempt.result, is_good) {
            return Some(Answer::Alternative(answer, services[index].path().to_owned()));
        }
    }
    None
}
