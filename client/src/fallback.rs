//! What to do instead of a call that is refused or fails.
//!
//! Five things are usual: the last good answer, a fixed one, doing with less, asking somebody else, or leaving the feature
//! out. They are tried in the order in which they were added; an answer says where it comes from, because a stale price is
//! another thing than a price. Every attempt is counted with its success.
//!
//! The agent's configuration can say which holds for a service ([`Service::configured`]); what it cannot hold, a function of
//! the application, is added in code.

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
use crate::error::{AskError, CallError};
use crate::service::Service;
pub use crate::wire::FallbackKind;
use crate::wire::{CallReport, FallbackRule, Outcome, Request, Response};

/// A service with something to do instead of its calls. Clones share answers and counts.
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
    /// From the service, so long ago.
    Cached(T, Duration),
    /// One that was fixed beforehand.
    Default(T),
    /// From a function that does with less.
    Degraded(T),
    /// From another service, of this path.
    Alternative(T, String),
    /// None: the feature is to be left out.
    Off,
}

/// How often a kind of fallback was tried, and had an answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FallbackCount {
    /// Attempts.
    pub tried: u64,
    /// Of these, with an answer.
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

/// Good answers by the question they were given to.
struct ResponseCache<T> {
    answers: Cache<String, (Instant, T), ResponseWeighter<T>>,
    max_age: Duration,
}

/// What an answer weighs: its bytes, and at least its part of all, so that there are never more than so many.
#[derive(Clone)]
struct ResponseWeighter<T> {
    bytes: fn(&T) -> usize,
    least: u64,
}

impl Service {
    /// The same service, to which fallbacks can be added.
    #[must_use]
    pub fn with_fallback<T: Clone>(&self) -> WithFallback<T> {
        WithFallback {
            service: self.clone(),
            instead: Vec::new(),
            cache: None,
            counts: Arc::new(FallbackCounters::of(self.clone())),
        }
    }

    /// The same service with the fallback that the agent's configuration names for it. A `degraded_function` is the
    /// application's to add. `bytes` says how large an answer is in memory, for the cache.
    ///
    /// # Errors
    /// [`AskError`] if the agent does not say, or names a default that is no `T`.
    pub async fn configured<T: Clone + DeserializeOwned>(
        &self,
        bytes: fn(&T) -> usize,
    ) -> Result<WithFallback<T>, AskError> {
        let plain = self.with_fallback();
        let rule = match self.client().ask(Request::Fallback { service: self.path().to_owned() }).await? {
            Response::Fallback(rule) => rule,
            _ => return Err(AskError::protocol("a question for a fallback was answered by something else")),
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
                        format!("the configured default_value of {} does not fit: {why}", self.path()).into(),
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
    /// Then the last good answer to the same question, if it is no older than `max_age`. At most so many answers are
    /// kept, and so many bytes by the measure given.
    #[must_use]
    pub fn or_cached(mut self, max_age: Duration, entries: u64, (bytes, measure): (u64, fn(&T) -> usize)) -> Self {
        let (entries, bytes) = (entries.max(1), bytes.max(1));
        // The cache takes nothing that would fill it.
        let least = (bytes / entries).min(bytes - bytes / 8).max(1);
        let weigh = ResponseWeighter { bytes: measure, least };
        let estimated = usize::try_from(entries).unwrap_or(usize::MAX).min(ESTIMATED_MAX);
        self.cache = Some(Arc::new(ResponseCache { answers: Cache::with_weighter(estimated, bytes, weigh), max_age }));
        self.then(Strategy::Cached)
    }

    /// Then this answer.
    #[must_use]
    pub fn or_default(self, value: T) -> Self {
        self.then(Strategy::Default(value))
    }

    /// Then what this function makes, if it makes something.
    #[must_use]
    pub fn or_degraded<F: Future<Output = Option<T>> + Send + 'static>(
        self,
        make: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self {
        self.then(Strategy::Degraded(Arc::new(move || Box::pin(make()))))
    }

    /// Then the same call to other services, in this order, each behind its own breaker.
    #[must_use]
    pub fn or_services<S: AsRef<str>>(self, paths: &[S]) -> Self {
        let services = paths.iter().map(|path| self.service.client().service(path)).collect();
        self.then(Strategy::Alternatives(services))
    }

    /// Then the same call to other services, each behind its own breaker: first to the one that is likely to have an answer soonest,
    /// by how it fared lately. Clones share what they learn.
    #[must_use]
    pub fn or_best_of<S: AsRef<str>>(self, paths: &[S]) -> Self {
        let client = self.service.client();
        let services: Vec<Service> = paths.iter().map(|path| client.service(path)).collect();
        let choice = Ranking::among(services.len(), client.random().into());
        self.then(Strategy::Best(services, Arc::new(choice)))
    }

    /// Then the word that the feature is to be left out.
    #[must_use]
    pub fn or_off(self) -> Self {
        self.then(Strategy::Off)
    }

    /// Calls, and does what was added if that is refused, takes too long or fails by the word of `classify`. `make`
    /// makes the call to the service it is given; `question` tells apart calls whose answers must not stand in for each
    /// other.
    ///
    /// # Errors
    /// [`CallError`] of the service itself, if nothing has an answer. An answer that is a failure is given where there is no
    /// better one.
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
            self.counts.note(instead.kind(), answer.is_some());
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

/// Calls a service; with the answer, whether it is good by the word of `classify`: an error may be, such as a card that is
/// declined, and need not be asked for again elsewhere.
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

/// Asks one after the other until one has a good answer; `note` is told how each that was called fared, by its place.
async fn ask_others<'a, T, E, F: Future<Output = Result<T, E>>>(
    services: impl Iterator<Item = &'a Service>,
    make: &impl Fn(&Service) -> F,
    classify: &impl Fn(&Result<T, E>) -> CallReport,
    note: impl Fn(usize, Duration, bool),
) -> Option<Answer<T>> {
    for (index, service) in services.enumerate() {
        let began = Instant::now();
        let (ended, is_good) = judged(service, make, classify).await;
        // What was refused did not happen, nor did what there was no time left for.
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

/// Answers kept where the configuration does not say.
const ENTRIES: u64 = 1_000;

/// Bytes kept where the configuration does not say.
const BYTES: u64 = 16 << 20;

/// Most answers that room is made for beforehand.
const ESTIMATED_MAX: usize = 10_000;
