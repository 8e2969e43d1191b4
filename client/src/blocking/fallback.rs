//! Fallbacks for the blocking client. They are the async ones, given only futures that are ready at once.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use serde::de::DeserializeOwned;

use super::Service;
use crate::call::fallback::{self, Answer, FallbackCount, FallbackKind};
use crate::call::inner_outcome::InnerOutcome;
use crate::error::CallError;
use crate::wire::CallReport;

/// A service with fallbacks, like [`fallback::WithFallback`]. Clones share the cache and the counts.
#[derive(Clone)]
pub struct WithFallback<T> {
    // Dropped before `service`, whose thread ends only when no client is left.
    fallbacks: fallback::WithFallback<T>,
    service: Service,
}

impl Service {
    /// Wraps this service so that fallbacks can be added.
    #[must_use]
    pub fn with_fallback<T: Clone>(&self) -> WithFallback<T> {
        WithFallback { fallbacks: self.service.with_fallback(), service: self.clone() }
    }
}

impl<T: Clone> WithFallback<T> {
    /// See [`fallback::WithFallback::or_policy`].
    #[must_use]
    pub fn or_policy(self, bytes: fn(&T) -> usize) -> Self
    where
        T: DeserializeOwned,
    {
        Self { fallbacks: self.fallbacks.or_policy(bytes), ..self }
    }

    /// See [`fallback::WithFallback::or_cached`].
    #[must_use]
    pub fn or_cached(self, max_age: Duration, entries: u64, bytes: (u64, fn(&T) -> usize)) -> Self {
        Self { fallbacks: self.fallbacks.or_cached(max_age, entries, bytes), ..self }
    }

    /// See [`fallback::WithFallback::or_default`].
    #[must_use]
    pub fn or_default(self, value: T) -> Self {
        Self { fallbacks: self.fallbacks.or_default(value), ..self }
    }

    /// See [`fallback::WithFallback::or_degraded`].
    #[must_use]
    pub fn or_degraded(self, make: impl Fn() -> Option<T> + Send + Sync + 'static) -> Self
    where
        T: Send + 'static,
    {
        Self { fallbacks: self.fallbacks.or_degraded(move || ready(make())), ..self }
    }

    /// See [`fallback::WithFallback::or_services`].
    #[must_use]
    pub fn or_services<S: AsRef<str>>(self, paths: &[S]) -> Self {
        Self { fallbacks: self.fallbacks.or_services(paths), ..self }
    }

    /// See [`fallback::WithFallback::or_best_of`].
    #[must_use]
    pub fn or_best_of<S: AsRef<str>>(self, paths: &[S]) -> Self {
        Self { fallbacks: self.fallbacks.or_best_of(paths), ..self }
    }

    /// See [`fallback::WithFallback::or_off`].
    #[must_use]
    pub fn or_off(self) -> Self {
        Self { fallbacks: self.fallbacks.or_off(), ..self }
    }

    /// Calls the service, and tries the fallbacks if the call is rejected, or fails according to `classify`. `call`
    /// calls the service that it is given. `key` identifies the response in the cache, as in
    /// [`fallback::WithFallback::call`].
    ///
    /// # Errors
    /// The primary service's [`CallError`], if no fallback has an answer.
    pub fn call<E>(
        &self,
        key: &str,
        call: impl Fn(&Service) -> Result<T, E>,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<Answer<T>, CallError<E>> {
        self.service.thread.wait_for(self.fallbacks.refresh());
        let inner = InnerOutcome::begin();
        let classify = |result: &Result<T, E>| inner.observe_blocking(|| classify(result));
        let attempt = |service: &Service| service.attempt(|| inner.observe_blocking(|| call(service)), classify);
        let alternative = |service| ready(attempt(&Service { service, thread: Arc::clone(&self.service.thread) }));
        let answer = self.fallbacks.answer(key, attempt(&self.service), &inner, alternative);
        answer.now_or_never().expect("invariant: it awaits only the futures that it is given")
    }

    /// Returns how often a kind of fallback was tried, and how often it succeeded.
    #[must_use]
    pub fn count(&self, kind: FallbackKind) -> FallbackCount {
        self.fallbacks.count(kind)
    }
}
