//! Fallbacks for calls that are refused or fail.
//!
//! There are five kinds: a cached response, a default value, a degraded function, an alternative service, and turning
//! the feature off. They are tried in the order they were added. Each answer names its source, so that the caller can
//! tell a stale price from a fresh one. Attempts and successes are counted.
//!
//! The agent's configuration can choose a service's fallback ([`Service::configured`]). A degraded function must be
//! added in code.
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
//! match prices.call("article-7", |service| fetch_price(service.path().to_owned()), classify).await? {
//!     Answer::Fresh(price) => println!("{price}"),
//!     Answer::Cached(price, age) => println!("{price}, as of {age:?} ago"),
//!     _ => println!("no price is available"),
//! }
//! # Ok(())
//! # }
//! ```

mod choice;
mod counts;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use self::choice::Ranking;
use self::counts::FallbackCounters;
use super::service::Service;
use crate::error::{AskError, CallError};
pub use crate::wire::FallbackKind;
use crate::wire::{CallReport, FallbackRule, Outcome, Request, Response};

/// A service with fallbacks. Clones share the cache and the counts.
#[derive(Clone)]
pub struct WithFallback<T> {
    service: Service,
    instead: Vec<Strategy<T>>,
    cache: Option<Arc<ResponseCache<T>>>,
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

#[derive(Clone)]
enum Strategy<T> {
    Cached,
    Default(T),
    Degraded(Arc<dyn Fn() -> BoxFuture<'static, Option<T>> + Send + Sync>),
    Alternatives(Vec<Service>),
    Best(Vec<Service>, Arc<Ranking>),
    Off,
}

/// Successful responses by cache key.
struct ResponseCache<T> {
    answers: Cache<String, (Instant, T), ResponseWeighter<T>>,
    max_age: Duration,
}

/// Weighs a response by its bytes. A minimum weight enforces the limit on entries.
#[derive(Clone)]
struct ResponseWeighter<T> {
    bytes: fn(&T) -> usize,
    least: u64,
}

impl Service {
    /// Wraps this service so that fallbacks can be added.
    #[must_use]
    pub fn with_fallback<T: Clone>(&self) -> WithFallback<T> {
        WithFallback {
            service: self.clone(),
            instead: Vec::new(),
            cache: None,
            counts: Arc::new(FallbackCounters::of(self.clone())),
        }
    }

    /// Wraps this service with the fallback from the agent's configuration. The application must add a
    /// `degraded_function` itself. `bytes` returns an answer's size in memory, for the cache.
    ///
    /// # Errors
    /// [`AskError`] if the agent does not answer, or the configured default is not a `T`.
    pub async fn configured<T: Clone + DeserializeOwned>(
        &self,
        bytes: fn(&T) -> usize,
    ) -> Result<WithFallback<T>, AskError> {
        let plain = self.with_fallback();
        let rule = match self.client().ask(Request::Fallback { service: self.path().to_owned() }).await? {
            Response::Fallback(rule) => rule,
            _ => return Err(AskError::protocol("unexpected response to a fallback request")),
        };
        Ok(match rule {
            FallbackRule::Off | FallbackRule::DegradedFunction => plain,
            FallbackRule::CachedResponse { max_age_ms, max_entries, max_bytes } => plain.or_cached(
                Duration::from_millis(max_age_ms),
                max_entries.unwrap_or(ENTRIES),
                (max_bytes.unwrap_or(BYTES), bytes),
            ),
            FallbackRule::DefaultValue { json } => {
                let value = serde_json::from_str(&json);
                plain.or_default(value.map_err(|why| {
                    AskError::TooLarge(
                        format!("the configured default_value of {} has the wrong type: {why}", self.path()).into(),
                    )
                })?)
            }
            FallbackRule::AlternativeServices { services } => plain.or_services(&services),
            FallbackRule::BestService { services } => plain.or_best_of(&services),
            FallbackRule::FeatureOff => plain.or_off(),
        })
    }
}

impl<T: Clone> WithFallback<T> {
    /// Falls back to the last good answer to the same question, if it is no older than `max_age`. The cache holds at
    /// most `entries` answers and `bytes` bytes, as counted by `measure`.
    #[must_use]
    pub fn or_cached(mut self, max_age: Duration, entries: u64, (bytes, measure): (u64, fn(&T) -> usize)) -> Self {
        let (entries, bytes) = (entries.max(1), bytes.max(1));
        // The cache rejects an item that would fill it alone.
        let least = (bytes / entries).min(bytes - bytes / 8).max(1);
        let weigh = ResponseWeighter { bytes: measure, least };
        let estimated = usize::try_from(entries).unwrap_or(usize::MAX).min(ESTIMATED_MAX);
        self.cache = Some(Arc::new(ResponseCache { answers: Cache::with_weighter(estimated, bytes, weigh), max_age }));
        self.then(Strategy::Cached)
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
        self.then(Strategy::Degraded(Arc::new(move || Box::pin(make()))))
    }

    /// Falls back to other services, in this order, each behind its own breaker.
    #[must_use]
    pub fn or_services<S: AsRef<str>>(self, paths: &[S]) -> Self {
        let services = paths.iter().map(|path| self.service.client().service(path)).collect();
        self.then(Strategy::Alternatives(services))
    }

    /// Falls back to other services, each behind its own breaker. The one likely to answer soonest, judging by recent
    /// calls, is tried first. Clones share these statistics.
    #[must_use]
    pub fn or_best_of<S: AsRef<str>>(self, paths: &[S]) -> Self {
        let client = self.service.client();
        let services: Vec<Service> = paths.iter().map(|path| client.service(path)).collect();
        let choice = Ranking::among(services.len(), client.random().into());
        self.then(Strategy::Best(services, Arc::new(choice)))
    }

    /// Falls back to [`Answer::Off`].
    #[must_use]
    pub fn or_off(self) -> Self {
        self.then(Strategy::Off)
    }

    /// Calls the service, and tries the fallbacks if the call is refused, times out or fails according to `classify`.
    /// `make` builds the call for the service it is given. `question` is the cache key.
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
        let (ended, is_good) = judged(&self.service, &make, &classify).await;
        if is_good {
            if let (Ok(answer), Some(cache)) = (&ended, &self.cache) {
                cache.answers.insert(question.to_owned(), (Instant::now(), answer.clone()));
            }
            return ended.map(Answer::Fresh);
        }
        let is_drill = matches!(&ended, Err(CallError::Rejected(rejected)) if rejected.is_drill());
        for instead in &self.instead {
            let answer = match instead {
                Strategy::Cached => self.cache.as_ref().and_then(|cache| cache.find(question)),
                Strategy::Default(value) => Some(Answer::Default(value.clone())),
                Strategy::Degraded(make) => make().await.map(Answer::Degraded),
                Strategy::Alternatives(services) => ask_others(services.iter(), &make, &classify, |_, _, _| {}).await,
                Strategy::Best(services, choice) => {
                    let order = choice.order(Instant::now());
                    let note = |index: usize, took, is_good| choice.note(order[index], Instant::now(), took, is_good);
                    let in_order = order.iter().filter_map(|index| services.get(*index));
                    ask_others(in_order, &make, &classify, note).await
                }
                Strategy::Off => Some(Answer::Off),
            };
            if is_drill {
                self.counts.note_unreported(instead.kind(), answer.is_some());
            } else {
                self.counts.note(instead.kind(), answer.is_some());
            }
            if let Some(answer) = answer {
                return Ok(answer);
            }
        }
        ended.map(Answer::Fresh)
    }

    /// How often a kind of fallback was tried.
    #[must_use]
    pub fn count(&self, kind: FallbackKind) -> FallbackCount {
        self.counts.count(kind)
    }

    fn then(mut self, instead: Strategy<T>) -> Self {
        self.instead.push(instead);
        self
    }
}

/// Calls a service, and also returns whether `classify` accepts the result. An error such as a declined card can be
/// acceptable, and then needs no fallback.
async fn judged<T, E, F: Future<Output = Result<T, E>>>(
    service: &Service,
    make: &impl Fn(&Service) -> F,
    classify: &impl Fn(&Result<T, E>) -> CallReport,
) -> (Result<T, CallError<E>>, bool) {
    let mut is_good = false;
    let judge = |ended: &Result<T, E>| {
        let report = classify(ended);
        is_good = !matches!(report.outcome, Outcome::Failure | Outcome::Timeout | Outcome::Throttled);
        report
    };
    let ended = service.call(make(service), judge).await;
    (ended, is_good)
}

/// Tries the services in order until one succeeds. `note` gets the index, latency and success of each call made.
async fn ask_others<'a, T, E, F: Future<Output = Result<T, E>>>(
    services: impl Iterator<Item = &'a Service>,
    make: &impl Fn(&Service) -> F,
    classify: &impl Fn(&Result<T, E>) -> CallReport,
    note: impl Fn(usize, Duration, bool),
) -> Option<Answer<T>> {
    for (index, service) in services.enumerate() {
        let began = Instant::now();
        let (ended, is_good) = judged(service, make, classify).await;
        // No call was made if it was refused or no time was left.
        if !matches!(ended, Err(CallError::Rejected(_) | CallError::Timeout(Duration::ZERO))) {
            note(index, began.elapsed(), is_good);
        }
        if let (Ok(answer), true) = (ended, is_good) {
            return Some(Answer::Alternative(answer, service.path().to_owned()));
        }
    }
    None
}

impl<T: Clone> ResponseCache<T> {
    fn find(&self, question: &str) -> Option<Answer<T>> {
        let (at, answer) = self.answers.get(question)?;
        let age = at.elapsed();
        (age <= self.max_age).then_some(Answer::Cached(answer, age))
    }
}

impl<T> Weighter<String, (Instant, T)> for ResponseWeighter<T> {
    fn weight(&self, question: &String, (_, answer): &(Instant, T)) -> u64 {
        let bytes = question.len().saturating_add((self.bytes)(answer)) as u64;
        bytes.max(self.least)
    }
}

impl<T> Strategy<T> {
    fn kind(&self) -> FallbackKind {
        match self {
            Self::Cached => FallbackKind::Cached,
            Self::Default(_) => FallbackKind::Default,
            Self::Degraded(_) => FallbackKind::Degraded,
            Self::Alternatives(_) | Self::Best(..) => FallbackKind::Alternative,
            Self::Off => FallbackKind::Off,
        }
    }
}

/// The default limit on cached answers.
const ENTRIES: u64 = 1_000;

/// The default limit on cached bytes.
const BYTES: u64 = 16 << 20;

/// The most cache entries to preallocate.
const ESTIMATED_MAX: usize = 10_000;
