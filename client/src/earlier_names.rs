//! Methods under the names of earlier releases. Each forwards to its current name.

use std::time::Duration;

use crate::call::bulkhead::Bulkhead;
use crate::call::retry::RetryPolicy;
use crate::call::service::Service;
use crate::client::Client;
use crate::connection::socket_path::Environment;
use crate::connection::transport::Connector;
use crate::error::{AskError, CallError};
use crate::operators::admin::Reach;
use crate::operators::display::documents::{AnswerDocument, StatusDocument};
use crate::wire::{CallReport, FallbackUse, HistoryPage, Rejection, ServiceBaseline, ServiceDetails};

impl Service {
    /// The earlier name of [`Service::bulkhead`].
    #[must_use]
    pub fn at_most(&self, most: u32, wait: Duration) -> Bulkhead {
        self.bulkhead(most, wait)
    }

    /// The earlier name of [`Service::call_with_retry`].
    pub async fn call_again<T, E, F>(
        &self,
        attempts: RetryPolicy,
        make: impl FnMut() -> F,
        classify: impl Fn(&Result<T, E>) -> CallReport,
    ) -> Result<T, CallError<E>>
    where
        F: Future<Output = Result<T, E>>,
    {
        self.call_with_retry(attempts, make, classify).await
    }
}

impl Client {
    /// The earlier name of [`Client::baseline`].
    pub async fn usual(&self, service: Option<&str>) -> Result<Vec<ServiceBaseline>, AskError> {
        self.baseline(service).await
    }

    /// The earlier name of [`Client::history`].
    pub async fn past(&self, service: Option<&str>, reach: Reach) -> Result<HistoryPage, AskError> {
        self.history(service, reach).await
    }

    /// The earlier name of [`Client::report_fallbacks`].
    pub async fn tell_fallbacks(&self, uses: Vec<FallbackUse>) -> Result<(), AskError> {
        self.report_fallbacks(uses).await
    }
}

impl Connector {
    /// The earlier name of [`Connector::default_locations`].
    #[must_use]
    pub fn default_places(environment: &Environment) -> Self {
        Self::default_locations(environment)
    }
}

impl<'a> StatusDocument<'a> {
    /// The earlier name of [`StatusDocument::with_baselines`].
    #[must_use]
    pub fn with_usual(self, usual: &'a [ServiceBaseline]) -> Self {
        self.with_baselines(usual)
    }
}

impl<'a> AnswerDocument<'a> {
    /// The earlier name of [`AnswerDocument::rejected`].
    #[must_use]
    pub fn refused(service: &'a str, rejection: &'a Rejection, details: Option<&'a ServiceDetails>) -> Self {
        Self::rejected(service, rejection, details)
    }
}
