//! Follows the fallback in the agent's policy. The page does not show a reload, so one call a second asks again.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::cache::{Limits, ResponseCache};
use super::strategy::Strategy;
use crate::call::service::Service;
use crate::deadline;
use crate::error::AskError;
use crate::wire::{FallbackRule, Request, Response};

pub(super) struct PolicyFallback<T> {
    measure: fn(&T) -> usize,
    decode: fn(&str) -> serde_json::Result<T>,
    /// `None` until the agent has answered once.
    current: Mutex<Option<Current<T>>>,
}

struct Current<T> {
    rule: FallbackRule,
    strategy: Option<Arc<Strategy<T>>>,
    asked_at: Instant,
}

impl<T: Clone> PolicyFallback<T> {
    pub(super) fn new(measure: fn(&T) -> usize) -> Self
    where
        T: DeserializeOwned,
    {
        Self { measure, decode: |json| serde_json::from_str(json), current: Mutex::default() }
    }

    pub(super) fn strategy(&self) -> Option<Arc<Strategy<T>>> {
        self.current().as_ref()?.strategy.clone()
    }

    /// Asks for the rule if that is due. Without an answer, the last one stays. A default value of the wrong type is
    /// [`AskError::TooLarge`], once for each rule.
    pub(super) async fn refresh(&self, service: &Service) -> Result<(), AskError> {
        let is_first = match &mut *self.current() {
            Some(current) if current.asked_at.elapsed() < REFRESH_INTERVAL => return Ok(()),
            Some(current) => {
                current.asked_at = Instant::now();
                false
            }
            None => true,
        };
        let (client, request) = (service.client(), Request::Fallback { service: service.path().to_owned() });
        let answer = if is_first {
            client.exchange_patiently(service.entry(), request).await?
        } else {
            let wait = deadline::remaining().map_or(REFRESH_WAIT, |left| REFRESH_WAIT.min(left / 10));
            client.exchange(request, None, wait).await?
        };
        let Response::Fallback(rule) = answer.response else { return Err(AskError::not_an_answer()) };
        self.follow(service, rule).map_err(|why| {
            let text = format!("the configured default_value of {} has the wrong type: {why}", service.path());
            AskError::TooLarge(text.into())
        })
    }

    fn follow(&self, service: &Service, rule: FallbackRule) -> serde_json::Result<()> {
        let mut current = self.current();
        if current.as_ref().is_some_and(|current| current.rule == rule) {
            return Ok(());
        }
        let earlier = current.take().and_then(|current| current.strategy);
        let current = current.insert(Current { rule, strategy: None, asked_at: Instant::now() });
        let strategy = match &current.rule {
            FallbackRule::Off | FallbackRule::DegradedFunction => return Ok(()),
            FallbackRule::CachedResponse { max_age_ms, max_entries, max_bytes } => {
                let limits = Limits {
                    age: Duration::from_millis(*max_age_ms),
                    entries: max_entries.unwrap_or(FallbackRule::DEFAULT_ENTRIES),
                    bytes: max_bytes.unwrap_or(FallbackRule::DEFAULT_BYTES),
                };
                // An operator who raises the age during an outage wants to keep the responses.
                if let Some(Strategy::Cached(cache)) = earlier.as_deref() {
                    cache.resize(limits);
                    current.strategy = earlier;
                    return Ok(());
                }
                Strategy::Cached(ResponseCache::new(limits, self.measure))
            }
            FallbackRule::DefaultValue { json } => Strategy::Default((self.decode)(json)?),
            FallbackRule::AlternativeServices { services } => Strategy::in_order(service.client(), services),
            FallbackRule::BestService { services } => Strategy::best_of(service.client(), services),
            FallbackRule::FeatureOff => Strategy::Off,
        };
        current.strategy = Some(Arc::new(strategy));
        Ok(())
    }

    fn current(&self) -> MutexGuard<'_, Option<Current<T>>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How long a reload may take to reach the calls.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// The longest that a frozen agent delays the call that asks. A busy one answers sooner.
const REFRESH_WAIT: Duration = Duration::from_millis(25);
